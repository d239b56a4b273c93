//! What is waited for, as people read it.

use super::{Role, Signal, WaitingOn};
use crate::model::node::Skill;
use std::fmt;

impl fmt::Display for WaitingOn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use WaitingOn::*;
        match self {
            NotEnrolled(node) => write!(f, "{node} is not enrolled"),
            Offline(node) => write!(f, "{node}'s agent is not connected"),
            MayHoldData(node) => write!(
                f,
                "{node} may hold the cluster and cannot be reached, so nobody forms it anew; if it will not come back: quorate cluster forget NAME --reset, then apply a file without it"
            ),
            BootstrapDataLost(node) => write!(
                f,
                "{node} has lost the cluster; others may have joined it since the coordinator's backup, so nobody forms it anew: apply the newest file, or, if nobody holds it: quorate cluster forget NAME --reset, then apply again"
            ),
            MemberListUnknown => write!(f, "no etcd member gives a linearizable member list"),
            MemberListConflict(detail) => write!(f, "etcd members disagree: {detail}"),
            MemberNotStarted { peer_url } => write!(f, "etcd member {peer_url} has not started"),
            LearnerPresent { peer_url } => write!(f, "a learner is present: {peer_url}"),
            MemberHealthUnknown { name } => write!(f, "health of etcd member {name} is unknown"),
            MemberNotServing { name } => write!(f, "etcd member {name} does not serve"),
            NoLeader { name } => write!(f, "etcd member {name} sees no leader"),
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
                    "etcd has to be stable for another {:.1} s",
                    *remaining_ms as f64 / 1000.0
                )
            }
            AddingRisksQuorum {
                voters,
                healthy,
                needed,
            } => write!(
                f,
                "with {voters} voters {needed} must be healthy even if the newcomer dies; {healthy} are"
            ),
            AlreadyVoter { peer_url } => write!(f, "{peer_url} is a voter already"),
            NotPrepared(node) => write!(f, "{node} is not prepared yet"),
            ApiNotReady(node) => write!(f, "the API server of {node} is not ready"),
            CertificatesEnded(node) => write!(
                f,
                "the certificates of {node} have ended, and nobody can connect to it: quorate certificates renew"
            ),
            NoHealthyMember => write!(f, "no healthy etcd member has a connected agent"),
            VoterUnhealthy { node } => write!(f, "{node} became a voter but is not healthy"),
            RetryLater {
                node,
                remaining_ms: 0,
                last_error,
            } => write!(f, "{node} is not tried again by itself after: {last_error}"),
            RetryLater {
                node,
                remaining_ms,
                last_error,
            } => write!(
                f,
                "{node} is tried again in {:.0} s after: {last_error}",
                *remaining_ms as f64 / 1000.0
            ),
            BalancerNotReady => write!(f, "no load balancer forwards to a ready member"),

            RotationInProgress => write!(f, "the endpoint is being moved; joins go on after it"),
            TooFewControlPlanes { present, needed } => write!(
                f,
                "{present} members can be reached; {needed} are needed before anything moves"
            ),
            BalancerOutdated(node) => {
                write!(
                    f,
                    "the load balancer on {node} has not the wanted configuration yet"
                )
            }
            StateUnknown(node) => write!(f, "what {node} serves and holds is not known now"),
            ObjectsUnknown => write!(f, "no API server tells what the cluster's objects hold"),
            OneAtATime(node) => write!(f, "{node} is being changed; one member at a time"),
            Unreachable(node) => write!(
                f,
                "{node} cannot be reached; it is brought along when it returns, or left out by: quorate endpoint drop --without-absent"
            ),
            Reconnecting(node) => write!(
                f,
                "{node} has not been heard of for a moment; it has to come back, or to be away for longer"
            ),
            OldEndpointInUse { address, by } if by.is_empty() => {
                write!(f, "it is not known yet that nobody dials {address}")
            }
            OldEndpointInUse { address, by } => {
                write!(f, "{address} is still dialed: {}", by.join(", "))
            }
            WouldLoseQuorum {
                voters,
                healthy,
                needed,
            } => write!(
                f,
                "of the {voters} voters that would stay {needed} must be healthy; {healthy} are"
            ),
            LastVoter => write!(
                f,
                "it is the last voter; without it the cluster's data is gone"
            ),
            LeaderGone => write!(f, "the other members have not elected a new leader yet"),
            NodeLost(node) => write!(
                f,
                "{node} cannot be reached; if it will not come back: quorate node remove {node} --dead"
            ),
            ConnectionsDraining { node, remaining_ms } => write!(
                f,
                "connections through the load balancers to {node} have another {:.0} s to end",
                *remaining_ms as f64 / 1000.0
            ),
            ReplacementPending(node) => write!(f, "{node} joins first"),
            SignalUnknown { node, signal } => write!(
                f,
                "{node} has fallen silent; whether it is dead is not known: {}",
                signal.unknown()
            ),
            SignalAlive { node, signal } => {
                write!(
                    f,
                    "{node}'s agent is silent, but the node is not dead: {}",
                    signal.against()
                )
            }
            FencingNotArmed(node) => write!(
                f,
                "{node} has not said yet that it stops its pods when nobody can see it"
            ),
            NotFenced(node) => write!(
                f,
                "{node} is silent, and never said that it stops its pods by itself (deadNodes.policy): its pods are not moved; once it is certain to be without power: quorate node remove {node} --dead"
            ),
            NotDeadYet { node, remaining_ms } => write!(
                f,
                "{node} counts as dead in {:.0} s if nothing is seen of it",
                (*remaining_ms as f64 / 1000.0).ceil()
            ),
            TooManySilent { silent, nodes } => write!(
                f,
                "{silent} of {nodes} nodes are silent: no minority, so nothing is done about dead nodes"
            ),
            TooFewHealthy {
                role,
                healthy,
                needed,
            } => write!(
                f,
                "nothing is done about dead nodes: {healthy} healthy {}, {needed} are needed",
                role.word()
            ),
            PodsTerminating { node, pods } => write!(
                f,
                "{node} is back; {pods} pods of before have to end there first"
            ),
            StorageUnhealthy { node, detail } => {
                write!(f, "storage cannot do without {node}: {detail}")
            }
            StorageUnanswered { node, detail } => write!(
                f,
                "storage does not say whether it can do without {node}: {detail}"
            ),
            StorageCheckPending(node) => {
                write!(f, "storage is asked whether it can do without {node}")
            }
            DownCostsQuorum {
                node,
                voters,
                healthy,
                needed,
            } => write!(
                f,
                "without {node} {healthy} of {voters} voters would be healthy; {needed} are needed"
            ),
            EndpointIs(node) => write!(
                f,
                "the cluster's endpoint is {node}'s own address: clients have no other way"
            ),
            LastBalancer(node) => {
                write!(f, "no other load balancer than {node} forwards to a member")
            }
            StoppedOnReturn(node) => write!(
                f,
                "{node} cannot be reached; if it runs, it is stopped when it can be"
            ),
            NodeNotReady(node) => write!(f, "the Node {node} is not Ready"),
            StepRunning(node) => write!(f, "{node} is at work"),
            AgentTooOld {
                node,
                version,
                skill,
            } => {
                let what = match skill {
                    Skill::HandOver => "hand etcd's leadership over",
                    Skill::Unstarted => "remove only what has never started",
                    Skill::UploadConfig => "update kubeadm's ConfigMaps",
                    Skill::Drill => "take part in a drill",
                    Skill::Images => "update images",
                };
                write!(
                    f,
                    "the agent on {node} ({version}) is older than this coordinator and cannot {what}: upgrade the package quorate-agent there"
                )
            }
            RemovalInProgress(node) => write!(f, "{node} is being removed; joins go on after it"),
            Soaking { remaining_ms } => write!(
                f,
                "nobody may dial the old address for another {:.0} s",
                *remaining_ms as f64 / 1000.0
            ),
        }
    }
}

impl Signal {
    fn unknown(self) -> &'static str {
        match self {
            Signal::Agent => "its agent is not enrolled",
            Signal::Kubelet => "no control plane tells of its lease",
            Signal::Etcd => "no etcd member tells of its connection to it",
        }
    }

    fn against(self) -> &'static str {
        match self {
            Signal::Agent => "its agent answers",
            Signal::Kubelet => "its kubelet renews its lease",
            Signal::Etcd => "its etcd member answers the leader",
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
    fn what_is_given_up_is_not_said_to_be_tried_again() {
        let said = |remaining_ms| {
            let wait = WaitingOn::RetryLater {
                node: NodeName("n1".to_owned()),
                remaining_ms,
                last_error: "no".to_owned(),
            };
            wait.to_string()
        };
        assert_eq!(said(2_000), "n1 is tried again in 2 s after: no");
        assert_eq!(said(0), "n1 is not tried again by itself after: no");
    }
}
