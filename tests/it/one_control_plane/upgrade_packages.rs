//! Updates nodes whose Kubernetes comes as Debian packages: a patch release and back, and containerd.

use crate::support::expect::{all_ready, says_nothing_to_do};
use crate::support::fleets::{CLUSTER, FORM, SOON, edit, sh};
use crate::support::updates::{Processes, ensure_release};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::apt::Debian;
use quorate_tests::lab::{Host, Lab, apt, eventually};
use quorate_tests::product::apt_source::AptSource;
use quorate_tests::product::{Fleet, budget, kubernetes, kubernetes_debs, workload};
use quorate_tests::runner::Steps;
use quorate_tests::steps;

const NODES: [&str; 2] = ["n1", "w1"];
/// A configuration file of the kubelet's package, as an administrator has edited it.
const EDITED: (&str, &str) = ("/etc/default/kubelet", "KUBELET_EXTRA_ARGS=--v=1\n");
const DEBIANS: &str = "1.6.20";
const KUBELET: &str = "kind: KubeletConfiguration";

pub fn a_patch_release_and_back_without_a_drain() -> Steps<Fleet> {
    Steps::on(enrolled_hosts)
        .chain(steps![
            form,
            upgrade_after_rollback,
            downgrade,
            missing_sandbox_image,
            upgrade_containerd,
        ])
        .with_checkpoints()
}

pub fn debians_containerd_stays_until_the_file_asks_for_the_pinned_one() -> Steps<Fleet> {
    Steps::on(enrolled_hosts).chain(steps![
        form,
        keeps_containerd_beside_the_pinned_one,
        takes_the_pinned_containerd,
        returns_to_debians_containerd,
    ])
}

fn enrolled_hosts() -> Result<Fleet> {
    let fleet = Fleet::new(Lab::open()?, &NODES)?;
    let folder = kit::release(kit::PREVIOUS_PATCH)?;
    kubernetes::add_parts(&fleet, &folder, &["images", "debs"])?;
    Ok(fleet)
}

/// The cluster file for this version, with a source that has only its packages, as Kubernetes has one for each minor version.
fn file_with_source(fleet: &Fleet, version: &str) -> Result<(String, AptSource, String)> {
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
    Ok((text, source, debs.version))
}

/// A patch release needs no drain, so a budget that allows no eviction does not block it.
fn form(fleet: &Fleet) -> Result<()> {
    let (text, source, version) = file_with_source(fleet, kit::PREVIOUS_PATCH)?;
    let debian = AptSource::serve(&fleet.lab, &kit::release(kit::PREVIOUS_PATCH)?.join("debs"))?;
    let w1 = fleet.node("w1")?;
    debian.add_to(w1)?;
    install_as_upstream_documents(w1, &source, &version)?;
    fleet.apply(&text, FORM)?;
    // apt fails on a source that is listed twice with different keys.
    w1.ok(["apt-get", "-q", "update"])?;
    sh(
        w1,
        "cd /etc/apt/sources.list.d; ls | grep -v quorate | xargs rm",
    )?;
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
    let (text, _source, _) = file_with_source(fleet, kit::PREVIOUS)?;
    let invalid = format!("{KUBELET}\n    imageGCLowThresholdPercent: 100");
    fails(
        fleet,
        &edit(&text, KUBELET, &invalid)?,
        "imageGCLowThresholdPercent",
    )?;
    has_kubelet(fleet, kit::PREVIOUS_PATCH)?;

    fleet.apply(&text, FORM)?;
    ensure_release(fleet, &folder)?;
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
    ensure_release(fleet, &folder)?;
    has_kubelet(fleet, kit::PREVIOUS_PATCH)
}

/// The name has no registry, so only containerd can tell that the image is missing.
fn missing_sandbox_image(fleet: &Fleet) -> Result<()> {
    let text = fleet.applied()?;
    let before = Processes::of(fleet)?;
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
    fleet.add_artifacts(&apt::alone(&[Debian::Trixie], &["containerd"])?)?;
    let with_version = format!("containerd: {{version: {VERSION}, ");
    let text = edit(&fleet.applied()?, "containerd: {", &with_version)?;
    changes_containerd(fleet, &text, VERSION)
}

/// The drop-in makes each node repeat its installation.
fn keeps_containerd_beside_the_pinned_one(fleet: &Fleet) -> Result<()> {
    fleet.add_artifacts(&kit::containerd::packages()?)?;
    let for_version_1 = "[plugins.'io.containerd.grpc.v1.cri']\nmax_concurrent_downloads = 7\n";
    fleet.write_file("refresh.toml", for_version_1)?;
    let drop_in = "containerd: {dropIns: {refresh: refresh.toml}, ";
    let text = edit(&fleet.applied()?, "containerd: {", drop_in)?;
    changes_containerd(fleet, &text, DEBIANS)
}

fn takes_the_pinned_containerd(fleet: &Fleet) -> Result<()> {
    let version = kit::containerd::version_in(&kit::containerd::packages()?)?;
    let with_version = format!("containerd: {{version: {version}, ");
    let text = edit(&fleet.applied()?, "containerd: {", &with_version)?;
    budget::remove(fleet.node("n1")?)?;
    kubernetes::kubectl(fleet.node("n1")?, &["delete", "pod/client", "--now"])?;
    let invalid = format!("{KUBELET}\n    imageGCLowThresholdPercent: 100");
    fails(
        fleet,
        &edit(&text, KUBELET, &invalid)?,
        "imageGCLowThresholdPercent",
    )?;
    all_ready(fleet, &NODES)?;
    ensure!(fleet.node("n1")?.ok(["ctr", "version"])?.contains(DEBIANS));
    changes_containerd(fleet, &text, &version)?;
    for host in &fleet.nodes {
        // The lab's runc is no newer than the host's, so that stays.
        let containerd = host.package_version("containerd")?.unwrap_or_default();
        ensure!(containerd.ends_with("-quorate1"), "{host} has {containerd}");
        host.ok(["systemctl", "is-enabled", "containerd"])?;
        sh(
            host,
            "containerd config dump | grep 'max_concurrent_downloads = 7'",
        )?;
    }
    Ok(())
}

fn returns_to_debians_containerd(fleet: &Fleet) -> Result<()> {
    let pinned = kit::containerd::version_in(&kit::containerd::packages()?)?;
    let n1 = fleet.node("n1")?;
    kubernetes::kubectl(n1, &["delete", "pod/client", "--now"])?;
    fleet.apply(&edit(&fleet.applied()?, &pinned, DEBIANS)?, FORM)?;
    all_ready(fleet, &NODES)?;
    let steps = fleet.quorate(&["operation", "show", &fleet.newest_operation()?])?;
    ensure!(steps.contains("drain"), "{steps}");
    let versions = n1.ok(["ctr", "version"])?;
    ensure!(versions.matches(DEBIANS).count() >= 2, "{versions}");
    // Only an etcd that is asked to stop says so.
    sh(
        n1,
        "grep -rq 'received signal; shutting down' /var/log/pods/kube-system_etcd-*",
    )?;
    workload::deploy(n1)?;
    workload::answer(n1).map(drop)
}

fn changes_containerd(fleet: &Fleet, text: &str, version: &str) -> Result<()> {
    let before = Processes::of(fleet)?;
    fleet.apply(text, FORM)?;
    for host in &fleet.nodes {
        let versions = host.ok(["ctr", "version"])?;
        // Those of the client and of the server.
        ensure!(versions.matches(version).count() >= 2, "{host}: {versions}");
    }
    before.ensure_kept(fleet, &["etcd", "kube-apiserver"])?;
    let n1 = fleet.node("n1")?;
    workload::deploy(n1)?;
    workload::answer(n1)?;
    says_nothing_to_do(&fleet.apply(text, FORM)?)
}

fn fails(fleet: &Fleet, text: &str, cause: &str) -> Result<()> {
    let output = fleet.try_apply(text, FORM)?;
    let printed = output.printed();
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

/// Follows the Kubernetes installation guide. The kubelet then restarts in a loop, because it has no configuration yet.
fn install_as_upstream_documents(host: &Host, upstream: &AptSource, version: &str) -> Result<()> {
    const PACKAGES: [&str; 3] = ["kubeadm", "kubectl", "kubelet"];
    const KEY: &str = "/etc/apt/keyrings/kubernetes-apt-keyring.asc";
    host.write(KEY, &upstream.key, 0o644)?;
    let line = format!("deb [signed-by={KEY}] {} /\n", upstream.uri);
    host.write("/etc/apt/sources.list.d/kubernetes.list", line, 0o644)?;
    host.ok(["apt-get", "-q", "update"])?;
    let mut install: Vec<String> = ["apt-get", "-q", "-y", "install"].map(str::to_owned).into();
    install.extend(PACKAGES.map(|package| format!("{package}={version}")));
    host.ok(&install)?;
    host.ok(["apt-mark", "hold"].iter().chain(&PACKAGES))?;
    host.ok(["systemctl", "enable", "--now", "kubelet"])?;
    eventually(SOON, "the unconfigured kubelet to exit", || {
        let state = host.ok(["systemctl", "show", "--property=SubState", "kubelet"])?;
        Ok((state.trim() == "SubState=auto-restart").then_some(()))
    })
}
