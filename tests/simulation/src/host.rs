//! The part of a node that only the simulation knows: its agent, its boots and its link to the coordinators. Also the faults of a node.

use super::World;
use super::fence::Fence;
use super::site::SITES;
use quorate_agent::link::outbox::Outbox;
use quorate_model::{Node, RESTART_MS};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// The time that a member has after a fault to restart, reconnect and take part in an election.
const GRACE_MS: u64 = 15_000;

pub type Machine = Node<Host>;

#[derive(Default)]
pub struct Host {
    /// The machine is lost permanently: nothing powers it on again.
    pub gone: bool,
    /// Its agent is of the release before the coordinator's.
    pub is_outdated: bool,

    // Lost with the power
    /// Counts boots. Work that began in an earlier boot has ended.
    pub boot: u64,
    /// The names of the running transient units.
    pub units: BTreeSet<String>,
    pub units_changed: Arc<Notify>,
    /// The orders that the coordinator has cancelled. Only one that installs a chart heeds that.
    pub cancelled: BTreeSet<String>,
    /// When the kubelet next renews its Lease.
    pub lease_renews_ms: u64,
    /// When the containers of the pod will have exited.
    pub pod_ends_ms: Option<u64>,

    // Lost with the agent
    /// Counts the agent's processes.
    pub incarnation: u64,
    pub agent: Option<AbortHandle>,
    pub outbox: Arc<Outbox>,

    // Lost with the disk
    /// Counts disks. Each disk enrolls with an identity of its own.
    pub disk: u64,
    /// When each order was accepted.
    pub accepted: BTreeMap<String, u64>,
    /// The highest epoch of a coordinator that the agent has accepted.
    pub epoch: u64,
    pub fence: Fence,

    /// For each coordinator, the disk whose identity it has revoked or has never known.
    pub revoked: [Option<u64>; SITES],
    /// For each coordinator, since when the link to it has been cut.
    pub cut_since: [Option<u64>; SITES],
    /// When its API server last served.
    pub served_ms: u64,
    /// When a fault last kept its API server from serving.
    pub failed_ms: u64,
    /// When its API server last did not serve, for any reason.
    pub down_ms: u64,
    /// The end of the grace period after the last fault.
    pub excused_until: u64,
    /// The node was a voter and has lost its disk, so it does not come back by itself.
    pub lost_voter: bool,
}

impl Host {
    /// Whether this coordinator rejects the node's current identity.
    pub fn is_revoked(&self, site: usize) -> bool {
        self.revoked[site] == Some(self.disk)
    }

    /// Kills the agent's process. Transient units keep running.
    pub fn kill_agent(&mut self) {
        self.incarnation += 1;
        if let Some(task) = self.agent.take() {
            task.abort();
        }
    }

    pub fn excuse(&mut self, now: u64) {
        self.excused_until = now + GRACE_MS;
    }
}

/// The node's identity, as the coordinator knows it.
pub fn node_id(machine: &Machine) -> String {
    format!("{}-{}", machine.name, machine.disk)
}

/// Whether the member may be down without that being quorate's fault: because of a recent fault, or of a stop that was checked then.
pub fn is_excused(machine: &Machine, now: u64) -> bool {
    let is_kept_down = !machine.alive || machine.partition != 0 || machine.etcd.stopped;
    is_kept_down || machine.lost_voter || now < machine.excused_until
}

impl World {
    /// Changes a machine, which gets the current time, and lets etcd react.
    pub fn change(&self, name: &str, change: impl FnOnce(&mut Machine, u64)) {
        let now = self.now_ms();
        self.machine(name, |machine| change(machine, now));
        self.settle();
    }

    /// Ends all processes. The disk stays as it is.
    pub fn power_off(&self, name: &str) {
        self.lock().checks.node_died(name);
        self.change(name, |machine, _| {
            machine.alive = false;
            machine.boot += 1;
            machine.etcd.process = None;
            machine.kubeadm.runs_pods = false;
            machine.lease_renews_ms = 0;
            machine.units.clear();
            machine.cancelled.clear();
            machine.units_changed.notify_waiters();
            machine.kill_agent();
        });
    }

    /// Does nothing to a running machine. Booting it again would restart an etcd that a running order has stopped.
    pub fn power_on(&self, name: &str) {
        if self.machine(name, |it| it.gone || it.alive) {
            return;
        }
        let _ = std::fs::remove_dir_all(self.paths(name).runtime());
        self.change(name, |machine, now| {
            machine.boot(now);
            machine.fence.boot(now);
            machine.excuse(now);
        });
    }

    /// Gives the machine an empty disk. It enrolls with the active coordinator, so a superseded one does not know its identity.
    pub fn reinstall(&self, name: &str) {
        let was_restored = self.was_restored();
        self.machine(name, |machine| {
            machine.wipe();
            machine.accepted.clear();
            machine.epoch = 0;
            machine.fence = Fence::default();
            machine.disk += 1;
            if was_restored {
                machine.revoked[0] = Some(machine.disk);
            }
        });
    }

    /// Puts the machine into a network partition of its own.
    pub fn isolate(&self, name: &str) {
        let at = self.names().iter().position(|it| it == name);
        let own = at.and_then(|at| u8::try_from(at + 1).ok());
        self.set_partition(name, own.unwrap_or(u8::MAX));
    }

    pub fn set_partition(&self, name: &str, partition: u8) {
        self.change(name, |machine, now| {
            machine.partition = partition;
            machine.excuse(now);
            if let Some(process) = &mut machine.etcd.process {
                process.connected_since_ms = now;
            }
        });
    }

    /// Kills etcd. systemd restarts it.
    pub fn kill_etcd(&self, name: &str) {
        self.change(name, |machine, now| {
            if machine.etcd.process.take().is_some() {
                machine.etcd.next_start_ms = now + RESTART_MS;
                machine.excuse(now);
            }
        });
    }
}
