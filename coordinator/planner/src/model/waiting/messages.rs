//! The parts of the messages that depend on a reason's values.

use super::{Role, Signal};

pub(super) fn retry(remaining_ms: u64) -> String {
    match remaining_ms {
        0 => "will not be retried automatically".to_owned(),
        ms => format!("will be retried in {} s", ms.div_ceil(1_000)),
    }
}

pub(super) fn in_use(address: &str, by: &[String]) -> String {
    match by {
        [] => format!("it is not yet known whether clients still use {address}"),
        _ => format!("{address} is still in use: {}", by.join(", ")),
    }
}

pub(super) fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

impl Signal {
    pub(super) fn unknown(self) -> &'static str {
        match self {
            Signal::Agent => "its agent is not enrolled",
            Signal::Kubelet => "no control plane reports its lease",
            Signal::Etcd => "no etcd member reports on its peer connection",
            Signal::Witnesses => "too few control planes report on it",
        }
    }

    pub(super) fn alive(self) -> &'static str {
        match self {
            Signal::Agent => "its agent responds",
            Signal::Kubelet => "its kubelet renews its lease",
            Signal::Etcd => "its etcd member responds to the leader",
            Signal::Witnesses => "it calls the control planes",
        }
    }
}

impl Role {
    pub(super) fn word(self) -> &'static str {
        match self {
            Role::ControlPlane => "control planes",
            Role::Worker => "workers",
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::model::{NodeName, WaitReason};

    #[test]
    fn a_permanent_failure_promises_no_retry() {
        let message = |remaining_ms| {
            let wait = WaitReason::RetryLater {
                node: NodeName("n1".to_owned()),
                step: "rebooting",
                remaining_ms,
                last_error: "no".to_owned(),
            };
            wait.to_string()
        };
        assert_eq!(
            message(400),
            "n1: rebooting will be retried in 1 s after: no"
        );
        assert_eq!(
            message(0),
            "n1: rebooting will not be retried automatically after: no"
        );
    }
}
