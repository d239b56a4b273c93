//! What goes wrong on a node as time passes, until a repair or a patch mends it.

use quorate_proto::check::warning;
use quorate_proto::v1::*;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Wear {
    pub fragmented: bool,
    /// Its member has raised the NOSPACE alarm, because of history that a compaction discards.
    pub full: bool,
    pub kubelet_expired: bool,
    /// What its checks find besides.
    pub findings: Vec<Finding>,
    /// The deleted objects that this control plane knows of. `None`: it keeps no inventory.
    pub inventory: Option<Inventory>,
    /// The operating system has updates, and whether they need a reboot.
    pub updates: Option<bool>,
    /// The boot that has to end for the installed updates to take effect.
    pub outdated_boot: Option<u32>,
}

impl Wear {
    pub fn add_finding(&mut self, name: CheckName, repair: RepairKind) {
        self.findings
            .push(warning(name, Problem::new(Code::FileDrift, "simulated")).with_repair(repair));
    }

    pub fn needs_repair(&self) -> bool {
        !self.findings().is_empty()
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut all = self.clone();
        if self.fragmented {
            all.add_finding(CheckName::EtcdDatabase, RepairKind::Defragment);
        }
        if self.kubelet_expired {
            all.add_finding(CheckName::Certificate, RepairKind::RenewKubeletCertificates);
        }
        all.findings
    }

    pub(crate) fn kubelet_certificate(&self) -> Option<CertificateInfo> {
        self.kubelet_expired.then(|| CertificateInfo {
            kind: "kubelet-client".to_owned(),
            not_after_unix: 1,
            ..CertificateInfo::default()
        })
    }

    pub(crate) fn patch(&mut self, order: &PatchNode, boot: u32) -> PatchState {
        if self.updates.take_if(|_| !order.download_only) == Some(true) {
            self.outdated_boot = Some(boot);
        }
        match self.updates {
            Some(_) => PatchState::UpdatesPending,
            None if self.outdated_boot == Some(boot) => PatchState::RebootPending,
            None => PatchState::Unspecified,
        }
    }
}
