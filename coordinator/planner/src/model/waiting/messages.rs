//! The message for each reason to wait.

use super::{Role, Signal, WaitReason};
use crate::model::node::Capability;
use std::fmt;

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use WaitReason::*;
        match self {
            NotEnrolled(node) => write!(f, "{node} is not enrolled"),
            Offline(node) => write!(f, "{node}'s agent is not connected"),
            MayHoldData(node) => write!(
                f,
                "{node} is unreachable and may hold the cluster's data, so the cluster is not bootstrapped again; if it will not come back: quorate cluster forget NAME --reset, then apply a file without it"
            ),
            BootstrapDataLost(node) => write!(
                f,
                "{node} has lost the cluster's data, and other nodes may have joined since the coordinator's backup, so the cluster is not bootstrapped again; apply the newest cluster file, or, if no node holds the data: quorate cluster forget NAME --reset, then apply again"
            ),
            MemberListUnknown => write!(f, "no etcd member returns a linearizable member list"),
            MemberListConflict(detail) => write!(f, "etcd members disagree: {detail}"),
            MemberNotStarted { peer_url } => write!(f, "etcd member {peer_url} has not started"),
            LearnerPresent { peer_url } => write!(f, "a learner is present: {peer_url}"),
            MemberHealthUnknown { name } => write!(f, "health of etcd member {name} is unknown"),
            MemberNotServing { name } => write!(f, "etcd member {name} is not serving"),
            NoLeader { name } => write!(f, "etcd member {name} sees no leader"),
            UpdateInProgress => write!(f, "the control planes are updated first"),
            LeadersDisagree => write!(f, "etcd members see different leaders"),
            TermsDisagree => write!(f, "etcd members are in different terms"),
            Alarm { alarm } => write!(f, "etcd raised an alarm: {alarm}"),
            Lagging { name, entries } => write!(f, "etcd member {name} lags {entries} entries"),
            DatabaseNearQuota { name, bytes, quota } => write!(
                f,
                "the database of {name} is near its quota ({bytes} of {quota} bytes)"
            ),
            NotStableYet { remaining_ms } => {
                write!(
                    f,
                    "etcd must stay stable for another {:.1} s",
                    seconds(*remaining_ms)
                )
            }
            AddingRisksQuorum {
                voters,
                healthy,
                needed,
            } => write!(
                f,
                "{voters} voters need {needed} healthy ones even if the new member fails, and there are {healthy}"
            ),
            AlreadyVoter { peer_url } => write!(f, "{peer_url} is already a voter"),
            NotPrepared(node) => write!(f, "{node} is not prepared yet"),
            ApiNotReady(node) => write!(f, "kube-apiserver on {node} is not ready"),
            CertificatesExpired(node) => write!(
                f,
                "the certificates of {node} have expired, so clients cannot connect to it: quorate certificates renew"
            ),
            NoHealthyMember => write!(f, "no healthy etcd member has a connected agent"),
            VoterUnhealthy { node } => write!(f, "{node} became a voter but is not healthy"),
            RetryLater {
                node,
                remaining_ms: 0,
                last_error,
            } => write!(
                f,
                "{node} will not be retried automatically after: {last_error}"
            ),
            RetryLater {
                node,
                remaining_ms,
                last_error,
            } => write!(
                f,
                "{node} will be retried in {:.0} s after: {last_error}",
                seconds(*remaining_ms)
            ),
            BalancerNotReady => write!(f, "no load balancer forwards to a ready control plane"),

            EndpointRotationInProgress => {
                write!(f, "joins wait until the endpoint rotation has finished")
            }
            TooFewControlPlanes { present, needed } => write!(
                f,
                "{present} control planes are reachable, and the rotation needs {needed}"
            ),
            LocalProxyNotReady(node) => write!(f, "the node-local proxy on {node} is not ready"),
            BalancerOutdated(node) => {
                write!(
                    f,
                    "the load balancer on {node} does not have the desired configuration yet"
                )
            }
            StateUnknown(node) => write!(f, "the state of {node} is unknown"),
            ObjectsUnknown => write!(
                f,
                "no API server has reported the objects that refer to the endpoint"
            ),
            OneAtATime(node) => write!(
                f,
                "{node} is being updated, and control planes are updated one at a time"
            ),
            Unreachable(node) => write!(
                f,
                "{node} cannot be reached and is updated when it returns; to go on without it: quorate endpoint drop --without-absent"
            ),
            Reconnecting(node) => write!(
                f,
                "{node} has not reported recently; waiting until it reconnects or counts as unreachable"
            ),
            OldEndpointInUse { address, by } if by.is_empty() => {
                write!(f, "it is not yet known whether clients still use {address}")
            }
            OldEndpointInUse { address, by } => {
                write!(f, "{address} is still in use: {}", by.join(", "))
            }
            WouldLoseQuorum {
                voters,
                healthy,
                needed,
            } => write!(
                f,
                "the remaining {voters} voters would need {needed} healthy ones, and there are {healthy}"
            ),
            LastVoter => write!(
                f,
                "the member is the last voter, and removing it would destroy the cluster's data"
            ),
            LeaderGone => write!(f, "the other members have not elected a new leader yet"),
            NodeLost(node) => write!(
                f,
                "{node} cannot be reached; if it will not come back: quorate node remove {node} --dead"
            ),
            ConnectionsDraining { node, remaining_ms } => write!(
                f,
                "connections through the load balancers to {node} are draining for another {:.0} s",
                seconds(*remaining_ms)
            ),
            ReplacementPending(node) => write!(f, "the replacement {node} joins first"),
            SignalUnknown { node, signal } => write!(
                f,
                "{node} is silent, and it is unknown whether it is dead: {}",
                signal.unknown()
            ),
            SignalAlive { node, signal } => {
                write!(
                    f,
                    "{node}'s agent is silent, but the node is not dead: {}",
                    signal.alive()
                )
            }
            FencingNotArmed(node) => write!(
                f,
                "{node} has not yet confirmed that it stops its pods when it is isolated"
            ),
            NotFenced(node) => write!(
                f,
                "{node} is silent and never confirmed that it fences itself (deadNodes.policy), so its pods are not moved; once you are sure that it is powered off: quorate node remove {node} --dead"
            ),
            NotDeadYet { node, remaining_ms } => write!(
                f,
                "{node} counts as dead in {:.0} s unless it shows a sign of life",
                seconds(*remaining_ms).ceil()
            ),
            TooManySilent { silent, nodes } => write!(
                f,
                "{silent} of {nodes} nodes are silent, which is not a minority, so the dead node policy is paused"
            ),
            TooFewHealthy {
                role,
                healthy,
                needed,
            } => write!(
                f,
                "the dead node policy is paused: {healthy} healthy {}, {needed} are needed",
                role.word()
            ),
            PodsTerminating { node, pods } => write!(
                f,
                "{node} has returned, and {pods} of its old pods are still terminating"
            ),
            StorageUnhealthy { node, detail } => {
                write!(f, "the storage check refuses to take {node} down: {detail}")
            }
            StorageUnanswered { node, detail } => {
                write!(f, "the storage check for {node} gave no answer: {detail}")
            }
            StorageCheckPending(node) => {
                write!(f, "waiting for the storage check for {node}")
            }
            DownCostsQuorum {
                node,
                voters,
                healthy,
                needed,
            } => write!(
                f,
                "without {node}, {healthy} of {voters} voters would be healthy, and the quorum is {needed}"
            ),
            NodeIsEndpoint(node) => write!(
                f,
                "the cluster's endpoint is {node}'s own address, so clients cannot fail over"
            ),
            LastBalancer(node) => {
                write!(
                    f,
                    "{node} is the only load balancer that forwards to a control plane"
                )
            }
            StoppedOnReturn(node) => write!(
                f,
                "{node} cannot be reached and is stopped when it reconnects"
            ),
            Rebooting(node) => write!(
                f,
                "{node} was told to reboot, and has not reported from a new boot yet"
            ),
            AgentRestarting(node) => write!(
                f,
                "the agent on {node} has not reported its new version yet"
            ),
            NodeNotReady(node) => write!(f, "the Node {node} is not Ready"),
            EtcdServersOutdated(node) => write!(
                f,
                "the API server on {node} does not use the current etcd members yet"
            ),
            LastControlPlane(node) => write!(f, "{node} is the only control plane"),
            NoCaSource => write!(
                f,
                "no control plane that has the Kubernetes CAs can be reached"
            ),
            EtcdForming => write!(f, "the etcd nodes are still joining"),
            StepRunning(node) => write!(f, "a step is running on {node}"),
            AgentTooOld {
                node,
                version,
                skill,
            } => {
                let what = match skill {
                    Capability::TransferLeadership => "transfer etcd's leadership",
                    Capability::RemoveUnstarted => "remove orphans safely",
                    Capability::UploadConfig => "update kubeadm's ConfigMaps",
                    Capability::WithheldParts => "receive add-ons separately from their order",
                    Capability::Drill => "take part in a drill",
                    Capability::NetworkDrill => "take part in a network drill",
                    Capability::Update => "update or reboot a running node",
                    Capability::Images => "update images",
                    Capability::HighAvailability => {
                        "run a virtual IP or a node-local proxy, or add packages"
                    }
                    Capability::ExternalEtcd => "use an external etcd",
                    Capability::NetworkAccess => "use a proxy or registries",
                    Capability::StagedAddons => "install charts or wait between add-ons",
                    Capability::Adoption => "adopt a running node",
                    Capability::DualStack => "give a node an address of each IP family",
                    Capability::ProbeNetwork => "test the pod network",
                    Capability::UpdateEtcd => "update etcd ahead of the control plane",
                };
                write!(
                    f,
                    "the agent on {node} ({version}) is older than this coordinator and cannot {what}: upgrade the package quorate-agent there"
                )
            }
            RemovalInProgress(node) => {
                write!(f, "joins wait until the removal of {node} has finished")
            }
            Soaking { remaining_ms } => write!(
                f,
                "the old address must stay unused for another {:.0} s",
                seconds(*remaining_ms)
            ),
        }
    }
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

impl Signal {
    fn unknown(self) -> &'static str {
        match self {
            Signal::Agent => "its agent is not enrolled",
            Signal::Kubelet => "no control plane reports its lease",
            Signal::Etcd => "no etcd member reports on its peer connection",
        }
    }

    fn alive(self) -> &'static str {
        match self {
            Signal::Agent => "its agent responds",
            Signal::Kubelet => "its kubelet renews its lease",
            Signal::Etcd => "its etcd member responds to the leader",
        }
    }
}

impl Role {
    fn word(self) -> &'static str {
        match self {
            Role::ControlPlane => "control planes",
            Role::Worker => "workers",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::NodeName;

    #[test]
    fn a_permanent_failure_promises_no_retry() {
        let message = |remaining_ms| {
            let wait = WaitReason::RetryLater {
                node: NodeName("n1".to_owned()),
                remaining_ms,
                last_error: "no".to_owned(),
            };
            wait.to_string()
        };
        assert_eq!(message(2_000), "n1 will be retried in 2 s after: no");
        assert_eq!(message(0), "n1 will not be retried automatically after: no");
    }
}
