//! The operations that faults are injected into, and the machines that they involve.

use super::distribution::Distribution;
use super::names::{JOINER, MEMBERS, SUCCESSOR};
use Moment::Order;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Form,
    Join,
    Rotate,
    Replace,
    Remove,
    /// Rolls out new settings of the API server and the kubelet. Unlike an upgrade, it can be repeated on one cluster.
    Update,
}

impl Operation {
    pub const ALL: [Operation; 6] = [
        Operation::Form,
        Operation::Join,
        Operation::Rotate,
        Operation::Replace,
        Operation::Remove,
        Operation::Update,
    ];
    /// A cycle: each operation starts from the state that the previous one leaves. The first can also follow `Form`.
    pub const ROUND: [Operation; 4] = [
        Operation::Join,
        Operation::Rotate,
        Operation::Replace,
        Operation::Remove,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Operation::Form => "form",
            Operation::Join => "join",
            Operation::Rotate => "rotate",
            Operation::Replace => "replace",
            Operation::Remove => "remove",
            Operation::Update => "update",
        }
    }

    /// The orders that change a machine or the cluster, with the riskiest first. There are none if the distribution
    /// lacks the operation.
    pub fn steps(self, distribution: Distribution) -> Vec<Moment> {
        match distribution {
            Distribution::Etcd => self.common_steps().to_vec(),
            Distribution::Kubeadm => [self.common_steps(), self.kubernetes_steps()].concat(),
        }
    }

    fn kubernetes_steps(self) -> &'static [Moment] {
        match self {
            Operation::Form => &[Order("finish-member", 1), Order("apply-manifests", 1)],
            Operation::Join => &[Order("configure-node", 1)],
            Operation::Rotate => &[
                Order("set-cluster-endpoint", 1),
                Order("set-node-endpoint", 2),
                Order("restart-kube-proxy", 1),
            ],
            Operation::Replace | Operation::Remove => {
                &[Order("drain-node", 1), Order("delete-node", 1)]
            }
            Operation::Update => &[
                Order("update-control-plane", 1),
                Order("update-node", 1),
                Order("update-control-plane", 3),
                Order("update-cluster", 1),
                Order("prepare-update", 1),
                Order("configure-load-balancer", 1),
            ],
        }
    }

    fn common_steps(self) -> &'static [Moment] {
        match self {
            // The third member joins in the same way as in `Join`.
            Operation::Form => &[
                Order("start-member", 1),
                Order("promote-member", 1),
                Order("init", 1),
                Order("add-member", 1),
                Order("create-authority", 1),
                Order("prepare-member", 1),
                Order("install", 1),
                Order("preflight", 1),
            ],
            Operation::Join => &[
                Order("start-member", 1),
                Order("promote-member", 1),
                Order("add-member", 1),
                Order("prepare-member", 1),
                Order("finish-member", 1),
                Order("configure-load-balancer", 1),
            ],
            // Four members add the new SAN, and later drop the old one.
            Operation::Rotate => &[
                Order("set-serving-names", 2),
                Order("probe-endpoint", 1),
                Order("set-serving-names", 6),
                Order("configure-load-balancer", 1),
            ],
            Operation::Replace => &[
                Order("promote-member", 1),
                Order("remove-member", 1),
                Order("stop-serving", 1),
                Order("start-member", 1),
                Order("add-member", 1),
                Order("reset", 1),
            ],
            Operation::Remove => &[
                Order("stop-serving", 1),
                Order("remove-member", 1),
                Order("hand-over", 1),
                Order("reset", 1),
                Order("configure-load-balancer", 1),
            ],
            Operation::Update => &[],
        }
    }

    /// The target node for faults that are not tied to an order.
    pub fn subject(self) -> &'static str {
        match self {
            Operation::Form | Operation::Rotate | Operation::Update => MEMBERS[1],
            Operation::Join => JOINER,
            Operation::Replace | Operation::Remove => SUCCESSOR,
        }
    }

    /// The fourth member that exists before the operation, if any.
    pub fn extra_before(self) -> Option<&'static str> {
        match self {
            Operation::Form | Operation::Join | Operation::Update => None,
            Operation::Rotate | Operation::Replace => Some(JOINER),
            Operation::Remove => Some(SUCCESSOR),
        }
    }

    pub fn extra_after(self) -> Option<&'static str> {
        match self {
            Operation::Form | Operation::Remove | Operation::Update => None,
            Operation::Join | Operation::Rotate => Some(JOINER),
            Operation::Replace => Some(SUCCESSOR),
        }
    }

    pub fn voters_after(self) -> Vec<&'static str> {
        MEMBERS.into_iter().chain(self.extra_after()).collect()
    }

    /// The node that the operation removes, which must be enrolled again afterwards.
    pub fn leaves(self) -> Option<&'static str> {
        match self {
            Operation::Form | Operation::Join | Operation::Rotate | Operation::Update => None,
            Operation::Replace => Some(JOINER),
            Operation::Remove => Some(SUCCESSOR),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// When an agent has journaled the operation's n-th order of this kind. That node is the fault's target.
    Order(&'static str, usize),
    /// At a daemon's n-th write, counted from 1, and repeatedly after that.
    Write(usize),
    Throughout,
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Moment::Order(kind, 1) => f.write_str(kind),
            Moment::Order(kind, number) => write!(f, "{kind} {number}"),
            Moment::Write(number) => write!(f, "from write {number}"),
            Moment::Throughout => f.write_str("throughout"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operation_begins_where_the_one_before_has_ended() {
        let round = Operation::ROUND;
        for (before, after) in round.iter().zip(round.iter().cycle().skip(1)) {
            assert_eq!(before.extra_after(), after.extra_before(), "{after:?}");
        }
        assert_eq!(Operation::Form.extra_after(), round[0].extra_before());
    }
}
