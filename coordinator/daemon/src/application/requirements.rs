//! Compares a machine with what the vendor requires, and with the disk space that an update needs.

use super::{Application, refused, remedy};
use quorate_proto::kubeadm::eviction;
use quorate_proto::v1::*;
use quorate_text::units;

/// An image is with the coordinator, in the agent's cache, in containerd's content store, and unpacked at about twice its size.
const COPIES: u64 = 5;
/// The share of the disk that is left for what the pods write meanwhile.
const MARGIN_PERCENT: u64 = 5;

impl Application {
    pub(super) fn requirements(
        &self,
        node: &str,
        release: &ApplicationRelease,
        is_ignored: bool,
    ) -> Vec<CheckLine> {
        let agent = self.engine.agent(node).unwrap_or_default();
        let host = agent.host().cloned().unwrap_or_default();
        let needs = release.requirements.unwrap_or_default();
        let is_new = |artifact: &&ArtifactRef| {
            agent.platform().supports(artifact)
                && matches!(self.artifacts.get(&artifact.digest), Ok(None))
        };
        let added: u64 = release
            .artifacts
            .iter()
            .filter(is_new)
            .map(|artifact| artifact.size)
            .sum();
        // On a node, the application has its share of the disk already.
        let disk = if let Ok(Some(cluster)) = self.engine.shared.record_of(node) {
            let reserve = host.disk_bytes / 100
                * (eviction::disk_percent(&cluster.spec.cluster.kubeadm_documents)
                    + MARGIN_PERCENT);
            if added > 0 && agent.host().is_some() {
                added * COPIES + reserve
            } else {
                0
            }
        } else {
            needs.disk_free_bytes
        };
        let all = [
            (
                CheckName::NumCPU,
                "CPUs",
                u64::from(host.cpus),
                u64::from(needs.cpus),
                0,
            ),
            // The firmware and the kernel keep a part of the memory that a machine was given.
            (
                CheckName::Mem,
                "of memory",
                host.memory_bytes,
                needs.memory_bytes,
                needs.memory_bytes / 10,
            ),
            (
                CheckName::DiskSpace,
                "of free disk space",
                host.disk_free_bytes,
                disk,
                0,
            ),
        ];
        let line = |(check, unit, has, needs, margin): (CheckName, &str, u64, u64, u64)| {
            let amount = |count: u64| {
                if check == CheckName::NumCPU {
                    count.to_string()
                } else {
                    units::bytes(count)
                }
            };
            let (severity, next) = match (has >= needs - margin, is_ignored) {
                (true, _) => (Severity::Ok, ""),
                (false, true) => (Severity::Ignored, ""),
                (false, false) => (Severity::Fatal, remedy::REQUIREMENTS),
            };
            let found = agent
                .host()
                .map_or("not reported".to_owned(), |_| amount(has));
            let problem = refused(
                format!(
                    "{} needs {} {unit}, and the machine has {found}",
                    release.name,
                    amount(needs)
                ),
                next,
            );
            let finding = Some(Finding::new(
                check.of(&release.name),
                severity,
                Some(problem),
            ));
            (needs > 0).then(|| CheckLine {
                category: Category::Node.to_string(),
                node: node.to_owned(),
                finding,
                ..CheckLine::default()
            })
        };
        all.into_iter().filter_map(line).collect()
    }
}
