//! Updates nodes whose Kubernetes comes as Debian packages: a patch release and back, and containerd.

use crate::formation::says_nothing_to_do;
use crate::kubernetes::{FORM, all_ready};
use crate::lifecycle::{Step, run_steps};
use crate::rollout::{Processes, edit, runs};
use crate::rotation::CLUSTER;
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::lab::apt::{self, Debian};
use quorate_tests::product::apt_source::AptSource;
use quorate_tests::product::{Fleet, budget, kubernetes, kubernetes_debs, workload};

const NODES: [&str; 2] = ["n1", "w1"];
/// A configuration file of the kubelet's package, as an administrator has edited it.
const EDITED: (&str, &str) = ("/etc/default/kubelet", "KUBELET_EXTRA_ARGS=--v=1\n");
const KUBELET: &str = "kind: KubeletConfiguration";

const STEPS: [Step; 5] = [
    ("form from an apt source", form),
    ("a patch release, after a rollback", upgrade_after_rollback),
    ("back, from artifacts", downgrade),
    ("a missing sandbox image", missing_sandbox_image),
    ("another containerd", upgrade_containerd),
];

#[test]
#[ignore = "runs in tests/run full"]
fn a_patch_release_and_back_without_a_drain() -> Result<()> {
    let fleet = Fleet::new(Lab::open()?, &NODES)?;
    let folder = kit::release(kit::PREVIOUS_PATCH)?;
    kubernetes::add_parts(&fleet, &folder, &["images", "debs"])?;
    run_steps(&fleet, &STEPS)
}

/// The cluster file for this version, with a source that has only its packages, as Kubernetes has one for each minor version.
fn file_with_source(fleet: &Fleet, version: &str) -> Result<(String, AptSource)> {
    let folder = kit::release(version)?;
    let debs = kubernetes_debs::build(&folder)?;
    let source = AptSource::serve_flat(&fleet.lab, debs.folder.path())?;
    fleet.write_file("kubernetes.asc", &source.key)?;
    let text = kubernetes::file(fleet, CLUSTER, &["n1"], &["w1"], None)?;
    let text = format!(
        "{}install: {{apt: {{uri: '{}', suite: /, key: kubernetes.asc}}}}\n",
        kubernetes::with_version(&text, &folder)?,
        source.uri
    );
    Ok((text, source))
}

/// A patch release needs no drain, so a budget that allows no eviction does not block it.
fn form(fleet: &Fleet) -> Result<()> {
    let (text, _source) = file_with_source(fleet, kit::PREVIOUS_PATCH)?;
    fleet.apply(&text, FORM)?;
    all_ready(fleet, &NODES)?;
    for host in &fleet.nodes {
        host.write(EDITED.0, EDITED.1, 0o644)?;
    }
    budget::deploy(fleet.node("n1")?, "w1", budget::REPLICAS)
}

fn upgrade_after_rollback(fleet: &Fleet) -> Result<()> {
    let pods = budget::pods(fleet.node("n1")?)?;
    let folder = kit::release(kit::PREVIOUS)?;
    fleet.add_artifacts(&folder.join("images"))?;
    let (text, _source) = file_with_source(fleet, kit::PREVIOUS)?;
    let invalid = format!("{KUBELET}\n    imageGCLowThresholdPercent: 100");
    fails(
        fleet,
        &edit(&text, KUBELET, &invalid)?,
        "imageGCLowThresholdPercent",
    )?;
    has_kubelet(fleet, kit::PREVIOUS_PATCH)?;

    fleet.apply(&text, FORM)?;
    runs(fleet, &folder)?;
    has_kubelet(fleet, kit::PREVIOUS)?;
    ensure!(
        budget::pods(fleet.node("n1")?)? == pods,
        "the pods were evicted"
    );
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

fn downgrade(fleet: &Fleet) -> Result<()> {
    let folder = kit::release(kit::PREVIOUS_PATCH)?;
    fleet.add_artifacts(kubernetes_debs::build(&folder)?.folder.path())?;
    let text = kubernetes::file(fleet, CLUSTER, &["n1"], &["w1"], None)?;
    fleet.apply(&kubernetes::with_version(&text, &folder)?, FORM)?;
    runs(fleet, &folder)?;
    has_kubelet(fleet, kit::PREVIOUS_PATCH)
}

/// The name has no registry, so only containerd can tell that the image is missing.
fn missing_sandbox_image(fleet: &Fleet) -> Result<()> {
    let (text, before) = (fleet.applied()?, Processes::of(fleet)?);
    let bad = edit(
        &text,
        "containerd: {",
        "containerd: {sandboxImage: 'paws:3', ",
    )?;
    fails(fleet, &bad, "cannot pull paws:3")?;
    fleet.apply(&text, FORM)?;
    before.ensure_kept(fleet, &["containerd", "kubelet"])
}

fn upgrade_containerd(fleet: &Fleet) -> Result<()> {
    const VERSION: &str = "1.7.24";
    let before = Processes::of(fleet)?;
    fleet.add_artifacts(&apt::alone(&[Debian::Trixie], &["containerd"])?)?;
    let with_version = format!("containerd: {{version: {VERSION}, ");
    let text = edit(&fleet.applied()?, "containerd: {", &with_version)?;
    fleet.apply(&text, FORM)?;
    for host in &fleet.nodes {
        let versions = host.ok(["ctr", "version"])?;
        ensure!(versions.matches(VERSION).count() >= 2, "{host}: {versions}");
        ensure!(!versions.contains("1.6."), "{host}: {versions}");
    }
    before.ensure_kept(fleet, &["etcd", "kube-apiserver"])?;
    let n1 = fleet.node("n1")?;
    workload::deploy(n1)?;
    workload::answer(n1)?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

fn fails(fleet: &Fleet, text: &str, cause: &str) -> Result<()> {
    let output = fleet.try_apply(text, FORM)?;
    let printed = format!("{}{}", output.stdout, output.stderr);
    println!("{printed}");
    // The plan before the failure names the setting too.
    let failure = printed.rsplit_once("failed after").map_or("", |it| it.1);
    ensure!(
        output.status == 1 && failure.contains(cause),
        "{}",
        fleet.journals()
    );
    Ok(())
}

/// The package is held at this version, and the administrator's edit is kept.
fn has_kubelet(fleet: &Fleet, version: &str) -> Result<()> {
    for host in &fleet.nodes {
        let format = "--showformat=${Status} ${Version}";
        let status = host.ok(["dpkg-query", "--show", format, "kubelet"])?;
        let expected = format!("hold ok installed {version}-");
        ensure!(status.starts_with(&expected), "{host}: {status}");
        let text = host.read_text(EDITED.0)?;
        ensure!(text == EDITED.1, "{host}: {} became {text:?}", EDITED.0);
    }
    Ok(())
}
