//! The parts of the messages that depend on a reason's values.

use super::{Role, Signal};
use crate::model::node::Capability;

pub(super) fn retry(remaining_ms: u64) -> String {
    match remaining_ms {
        0 => "will not be retried automatically".to_owned(),
        ms => format!("will be retried in {:.0} s", seconds(ms)),
    }
}

pub(super) fn in_use(address: &str, by: &[String]) -> String {
    match by {
        [] => format!("it is not yet known whether clients still use {address}"),
        _ => format!("{address} is still in use: {}", by.join(", ")),
    }
}

pub(super) fn ability(skill: Capability) -> &'static str {
    match skill {
        Capability::TransferLeadership => "transfer etcd's leadership",
        Capability::RemoveUnstarted => "remove orphans safely",
        Capability::UploadConfig => "update kubeadm's ConfigMaps",
        Capability::WithheldParts => "receive add-ons separately from their order",
        Capability::SelectiveDrain => "drain a node for a key rotation",
        Capability::Drill => "take part in a drill",
        Capability::NetworkDrill => "take part in a network drill",
        Capability::Update => "update or reboot a running node",
        Capability::Images => "update images",
        Capability::HighAvailability => "run a virtual IP or a node-local proxy, or add packages",
        Capability::ExternalEtcd => "use an external etcd",
        Capability::NetworkAccess => "use a proxy or registries",
        Capability::ShutdownDelay => "wait for an API server's shutdown delay",
        Capability::ProviderId => "give a Node its provider ID",
        Capability::AddonSecurity => "give an add-on its Pod Security level",
        Capability::StagedAddons => "install charts or wait between add-ons",
        Capability::Adoption => "adopt a running node",
        Capability::DualStack => "give a node an address of each IP family",
        Capability::ProbeNetwork => "test the pod network",
        Capability::Repair => "repair or patch a node",
        Capability::Rejoin => "keep its pods through a recovery",
        Capability::ClearNoout => "clear noout during an operation",
        Capability::Storage => "measure a volume drill",
        Capability::Security => "apply the security section or rotate keys",
        Capability::UpdateEtcd => "update etcd ahead of the control plane",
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
                remaining_ms,
                last_error: "no".to_owned(),
            };
            wait.to_string()
        };
        assert_eq!(message(2_000), "n1 will be retried in 2 s after: no");
        assert_eq!(message(0), "n1 will not be retried automatically after: no");
    }
}
