//! The operator's goals, and how each changes the cluster that the operator wants.

use super::cluster::{BALANCER, Cluster};
use quorate_proto::v1::{ClusterKey, DrillPart, RotationIntent};

/// A new operation of quorate is a new variant. `scenario` draws it, `requests` asks for it, and `outcome` checks its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Apply the cluster file as it is.
    Apply,
    /// Add these nodes to the file.
    Grow(Vec<String>),
    /// Change the file's version.
    Upgrade(&'static str),
    /// Give a flag of the API server this value.
    Reconfigure(String),
    /// Apply a flag with which this control plane's API server crashes, so that the apply fails.
    Misconfigure(String),
    /// Apply the file from before that.
    RollBack,
    /// Move the endpoint to the dedicated load balancer.
    EndpointRotation,
    /// Remove a node, or replace it. A successor with the same name is a new machine.
    Leave {
        node: String,
        state: NodeState,
        successor: Option<String>,
    },
    Renewal,
    /// Add the `security` section, and wait until the Secrets are encrypted.
    Secure,
    /// Begin, complete or roll back a rotation of these keys.
    Keys(RotationIntent, Vec<ClusterKey>),
    Drill(DrillPart, String),
    Reboot(Vec<String>),
    /// These nodes have updates, of which those of the first need no reboot.
    Patch(Vec<String>),
    /// etcd is fragmented, or even full, and the kubelets' certificates have expired. The coordinator may be faster than the operator.
    Repair {
        full: bool,
    },
    /// This node's etcd member differs from the others.
    Rebuild(String),
    Drain(String),
    Uncordon(String),
    /// Take a snapshot of etcd.
    Snapshot,
    /// Recover from one member: either the `gone` nodes are lost together with the quorum, or none is and the data is bad.
    Recovery {
        gone: Vec<String>,
        /// Restore the newest snapshot, if one is left.
        back: bool,
    },
    /// Shut the cluster down, or start it again.
    Power {
        on: bool,
    },
    /// Make the coordinator forget the cluster, which keeps running.
    Forget,
    /// Adopt the cluster, as if kubeadm alone had formed it.
    Adoption,
    /// Leave it to `deadNodes.policy` while faults hit the node of the pod. A calm outage is one fault in a healthy cluster.
    Outage {
        calm: bool,
    },
}

/// The state of the node that is to be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    Living,
    /// Permanently lost, and declared dead by the operator.
    Dead,
    /// Running again, with an empty disk and a new identity.
    Reinstalled,
}

/// The rows of the coverage report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Form,
    Grow,
    Remove,
    Replace,
    Rotate,
    Renew,
    Drill,
    Reboot,
    Drain,
    Upgrade,
    Reconfigure,
    RollBack,
    Recover,
    Restore,
    Shutdown,
    Adopt,
    Outage,
    Patch,
    Repair,
    Rebuild,
    RotateKeys,
}

impl Operation {
    /// Those that can follow [`Operation::Form`].
    #[rustfmt::skip]
    pub const LATER: [Operation; 16] = {
        use Operation::*;
        [Grow, Remove, Replace, Rotate, Renew, Drill, Reboot, Drain, Upgrade, Reconfigure, RollBack, Recover, Restore, Shutdown, Adopt, Outage]
    };
    /// Those that end some scenarios.
    pub const UPKEEP: [Operation; 3] = [Operation::Patch, Operation::Repair, Operation::Rebuild];
}

impl Goal {
    pub fn change(&self, cluster: &mut Cluster) {
        match self {
            Goal::Grow(nodes) => cluster.nodes.extend_from_slice(nodes),
            Goal::Upgrade(version) => cluster.version = version,
            Goal::Reconfigure(flag) => cluster.flag = Some(flag.clone()),
            Goal::Misconfigure(_) => cluster.broken = true,
            Goal::RollBack => cluster.broken = false,
            Goal::EndpointRotation => BALANCER.clone_into(&mut cluster.endpoint),
            Goal::Leave {
                node, successor, ..
            } if successor.as_ref() != Some(node) => {
                cluster.nodes.retain(|it| it != node);
                cluster.nodes.extend(successor.clone());
                cluster.removed.push(node.clone());
            }
            Goal::Recovery { gone, .. } => cluster.nodes.retain(|it| !gone.contains(it)),
            Goal::Secure => cluster.secured = true,
            Goal::Keys(intent, keys) => cluster.rotated = (*intent, keys.clone()),
            Goal::Drain(node) => cluster.drained = Some(node.clone()),
            Goal::Uncordon(_) => cluster.drained = None,
            Goal::Power { on } => cluster.stopped = !on,
            Goal::Apply
            | Goal::Leave { .. }
            | Goal::Renewal
            | Goal::Drill(..)
            | Goal::Reboot(_)
            | Goal::Patch(_)
            | Goal::Repair { .. }
            | Goal::Rebuild(_)
            | Goal::Snapshot
            | Goal::Forget
            | Goal::Adoption
            | Goal::Outage { .. } => {}
        }
    }
}
