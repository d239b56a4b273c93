//! Checks that the files which quorate has written, and the control plane's manifests, are still in effect.

use crate::findings::{fatal, is_ignored, ok, warning};
use crate::kubeadm::{duplicate_pods, lost_manifests};
use crate::orders::kubeadm::control_plane::stop;
use crate::orders::owned_files::{self, Drift};
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, Finding, Problem, RepairKind, Severity};

/// A change is allowed by ignoring its finding.
pub fn owned_files(paths: &Paths, ignored: &[String]) -> Vec<Finding> {
    let all = match owned_files::drift(paths) {
        Ok(all) => all,
        Err(problem) => return vec![warning(CheckName::OwnedFiles, problem)],
    };
    let finding = |(path, drift): (&String, &Option<Drift>)| {
        let name = CheckName::OwnedFile.of(path);
        let what = match (*drift)? {
            Drift::Changed => "differs from what quorate wrote",
            Drift::Deleted => "was deleted",
        };
        let problem = Problem::new(Code::FileDrift, format!("{path} {what}"))
            .at(path)
            .because("a person, a package or a configuration tool changed it; that may take effect only at the next restart");
        Some(match is_ignored(ignored, &name) {
            true => Finding::new(name, Severity::Ignored, Some(problem)),
            false => warning(name, problem).with_repair(RepairKind::RestoreFiles),
        })
    };
    let mut findings = Vec::from_iter(all.iter().filter_map(finding));
    if findings.is_empty() && !all.is_empty() {
        findings.push(ok(
            CheckName::OwnedFiles,
            format!("{} unchanged", all.len()),
        ));
    }
    findings
}

pub fn static_pods(paths: &Paths) -> Finding {
    const NAME: CheckName = CheckName::StaticPods;
    let live = paths.manifest(stop::MANIFEST);
    let parked = stop::parked_path(paths, stop::MANIFEST);
    if !live.exists() && parked.exists() {
        let problem = Problem::new(Code::Manifest, "the API server's manifest is set aside")
            .at(paths.on_host(&parked))
            .because("an update or a removal is in progress, or has failed");
        return fatal(NAME, problem).with_repair(RepairKind::RestoreStaticPods);
    }
    let lost = lost_manifests::find(paths, |name| stop::parked_path(paths, name).exists())
        .unwrap_or_default();
    if let Some((name, _)) = lost.first() {
        let problem = Problem::new(Code::Manifest, format!("the manifest {name} is missing"))
            .at("/etc/kubernetes/manifests")
            .because("it was deleted or moved");
        return fatal(NAME, problem).with_repair(RepairKind::RestoreStaticPods);
    }
    match duplicate_pods::problem(paths) {
        Some(problem) => warning(NAME, problem).with_repair(RepairKind::RestoreStaticPods),
        None => ok(NAME, "each pod is defined once"),
    }
}
