//! Installs kubeadm, kubelet and kubectl as plain binaries when they are not packaged, and sets up the kubelet's unit.

mod digests;

use super::downloads::Downloads;
use super::packages::Plan;
use super::packages::installed::Installed;
use super::packages::origin::{PROGRAMS, program};
use crate::context::Context;
use crate::host::files::{self, TEMP_PREFIX, write_config};
use crate::host::{backups, service};
use crate::kube::local_api_server::is_in_cluster;
use crate::kubeadm::kubelet;
use crate::paths::Paths;
use crate::state::markers;
use crate::state::rollback::Rollback;
use digests::{Digests, Origin};
use quorate_proto::v1::{ArtifactRef, ClusterConfig, Code, Install, Problem};
use std::fs::{File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const FOLDER: &str = "/usr/local/bin";
const UNIT: &str = "/etc/systemd/system/kubelet.service";
const UNIT_DROPIN: &str = "/etc/systemd/system/kubelet.service.d/10-kubeadm.conf";
/// Used instead when the administrator has a drop-in of that name. It sorts later, so that the delivered kubelet runs.
const SECOND_DROPIN: &str = "/etc/systemd/system/kubelet.service.d/11-quorate.conf";
pub const UNIT_FILES: [&str; 3] = [UNIT, UNIT_DROPIN, SECOND_DROPIN];
/// The locations of the packaged drop-in, which `UNIT_DROPIN` overrides.
const PACKAGED_DROPINS: [&str; 2] = [
    "/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf",
    "/lib/systemd/system/kubelet.service.d/10-kubeadm.conf",
];
/// Where the kubelet's package installs the binary.
const PACKAGED_FOLDER: &str = "/usr/bin";

/// The unit from the upstream package, except for the path of the binary.
const UNIT_TEXT: &str = "\
[Unit]
Description=kubelet: The Kubernetes Node Agent
Documentation=https://kubernetes.io/docs/
Wants=network-online.target
After=network-online.target

[Service]
ExecStart=/usr/local/bin/kubelet
Restart=always
StartLimitInterval=0
RestartSec=10

[Install]
WantedBy=multi-user.target
";

/// The header of drop-ins that quorate writes.
const MANAGED_HEADER: &str = "# Written by quorate";

const UNIT_DROPIN_TEXT: &str = r#"# Written by quorate as kubeadm's package ships it.
[Service]
Environment="KUBELET_KUBECONFIG_ARGS=--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf"
Environment="KUBELET_CONFIG_ARGS=--config=/var/lib/kubelet/config.yaml"
# Written by kubeadm when the node joins.
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
# For the administrator.
EnvironmentFile=-/etc/default/kubelet
ExecStart=
ExecStart=/usr/local/bin/kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS
"#;

/// Returns the binary artifacts to install as plain files, leaving out those that come as packages.
pub fn select<'a>(
    action: &'a Install,
    cluster: &ClusterConfig,
    packaged: impl Fn(&str) -> bool,
) -> Vec<&'a ArtifactRef> {
    PROGRAMS
        .iter()
        .filter(|name| !packaged(name))
        .filter_map(|name| program(&action.artifacts, name, cluster))
        .collect()
}

/// Returns the chosen binaries whose installed file is missing or different.
pub async fn changed(paths: &Paths, chosen: &[&ArtifactRef]) -> Result<Vec<ArtifactRef>, Problem> {
    let mut digests = Digests::load(paths);
    let mut changed = Vec::new();
    for artifact in chosen {
        let current = digest(&mut digests, install_path(paths, artifact)).await?;
        if current.as_ref() != Some(&artifact.digest) {
            changed.push((*artifact).clone());
        }
    }
    Ok(changed)
}

fn install_path(paths: &Paths, artifact: &ArtifactRef) -> PathBuf {
    paths.at(FOLDER).join(&artifact.name)
}

/// `sha256:<hex>` of an executable file; absent if it is missing or not executable.
async fn digest(digests: &mut Digests, path: PathBuf) -> Result<Option<String>, Problem> {
    let failed = files::cannot("read the binary", &path);
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(failed)?,
    };
    let metadata = file.metadata().map_err(failed)?;
    if metadata.permissions().mode() & 0o777 != 0o755 {
        return Ok(None);
    }
    if let Some(known) = digests.of(&path, &metadata) {
        return Ok(Some(known));
    }
    let read = tokio::task::spawn_blocking(move || files::sha256(file));
    let digest = read.await.map_err(io::Error::other).and_then(|read| read);
    let digest = format!("sha256:{}", digest.map_err(failed)?);
    digests.remember(&path, &metadata, &digest, Origin::Found)?;
    Ok(Some(digest))
}

pub async fn install(
    context: &Context,
    changed: &[ArtifactRef],
    fetches: &mut Downloads,
) -> Result<(), Problem> {
    let mut digests = Digests::load(&context.paths);
    // An interrupted run may have left partial copies, which can be large.
    let is_partial = |name: &str| name.starts_with(TEMP_PREFIX);
    files::remove_entries(&context.paths.at(FOLDER), is_partial)?;
    for artifact in changed {
        let cached = fetches.wait_for(artifact).await?;
        let target = install_path(&context.paths, artifact);
        if !digests.is_installed(&target) {
            backups::back_up(context, &target)?;
        }
        let metadata = copy(&cached, &target)?;
        digests.remember(&target, &metadata, &artifact.digest, Origin::Installed)?;
        context.say(format!("installed {}", target.display()));
    }
    Ok(())
}

/// A package cannot take the place of a binary, which comes first in PATH.
pub fn refuse_packages(paths: &Paths, plan: &Plan, installed: &Installed) -> Result<(), Problem> {
    let is_hidden = |name: &&str| {
        plan.comes_as_package(name)
            && installed.version(name).is_none()
            && paths.at(FOLDER).join(name).exists()
    };
    let Some(name) = PROGRAMS.into_iter().find(is_hidden) else {
        return Ok(());
    };
    let what = format!("{name} is installed as a binary, and a package cannot replace it");
    Err(Problem::new(Code::UpdateRefused, what)
        .at(format!("{FOLDER}/{name}"))
        .next("add the new version's binaries with `quorate artifacts add`; to move a node to packages, replace it"))
}

/// Keeps the binaries that are about to be replaced.
pub fn keep(
    paths: &Paths,
    changed: &[ArtifactRef],
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    let mut digests = Digests::load(paths);
    for artifact in changed {
        if artifact.name == "kubelet" {
            rollback.keep(&paths.at(SECOND_DROPIN))?;
        }
        let target = install_path(paths, artifact);
        let ours = target
            .metadata()
            .ok()
            .filter(|_| digests.is_installed(&target));
        let digest = ours.and_then(|metadata| digests.of(&target, &metadata));
        rollback.keep(&target)?;
        // A new link changes the file's ctime, after which it would be mistaken for the administrator's.
        if let (Some(digest), Ok(metadata)) = (digest, target.metadata()) {
            digests.remember(&target, &metadata, &digest, Origin::Installed)?;
        }
    }
    Ok(())
}

/// Replaces the file atomically, so a running kubelet keeps the binary that it started from.
pub fn copy(from: &Path, to: &Path) -> Result<Metadata, Problem> {
    let folder = to.parent().unwrap_or(Path::new("/"));
    files::make_folder(folder, 0o755)?;
    let write = || -> io::Result<Metadata> {
        let mut source = File::open(from)?;
        let mut file = tempfile::Builder::new()
            .prefix(TEMP_PREFIX)
            .tempfile_in(folder)?;
        io::copy(&mut source, &mut file)?;
        file.as_file()
            .set_permissions(Permissions::from_mode(0o755))?;
        file.as_file().sync_all()?;
        let file = file.persist(to).map_err(|error| error.error)?;
        File::open(folder)?.sync_all()?;
        file.metadata()
    };
    write().map_err(files::cannot("install the binary", to))
}

/// Enables the kubelet's unit so that it starts at boot, but does not start it before it is configured. If `packaged`, the kubelet's
/// package provides and enables the unit.
pub async fn ensure_kubelet_unit(
    context: &Context,
    chosen: &[&ArtifactRef],
    packaged: bool,
) -> Result<(), Problem> {
    let plain = chosen.iter().any(|artifact| artifact.name == "kubelet");
    let changed = match (plain, packaged) {
        (true, _) if has_own_command(&context.paths)? => keep_own_command(context).await?,
        (true, _) => write_plain_unit(context)?,
        (false, true) => ensure_kubeadm_drop_in(context)?,
        (false, false) => return Ok(()),
    };
    // An earlier run may have been interrupted between writing and reloading.
    if changed || service::property(kubelet::UNIT, "NeedDaemonReload").await? == "yes" {
        service::daemon_reload().await?;
    }
    match plain {
        true => enable(context, kubelet::UNIT).await,
        false => Ok(()),
    }
}

/// A unit or drop-in that the administrator wrote stays as it is. Returns whether anything changed.
fn write_plain_unit(context: &Context) -> Result<bool, Problem> {
    let has_unit = context.paths.at(UNIT).symlink_metadata().is_ok();
    let unit = !has_unit && write_config(context, UNIT, UNIT_TEXT)?;
    let drop_in = match has_foreign_drop_in(context)? {
        true => SECOND_DROPIN,
        false => UNIT_DROPIN,
    };
    Ok(write_config(context, drop_in, UNIT_DROPIN_TEXT)? || unit)
}

/// Whether the node has joined with a kubelet that the administrator has set up, as in an adopted cluster.
fn has_own_command(paths: &Paths) -> Result<bool, Problem> {
    let markers = markers::load(paths)?;
    let is_ours = |file: &&str| {
        files::read_text(&paths.at(file)).is_ok_and(|it| it.starts_with(MANAGED_HEADER))
    };
    Ok(is_in_cluster(paths, &markers) && ![UNIT_DROPIN, SECOND_DROPIN].iter().any(is_ours))
}

/// Makes the unit run the delivered kubelet with the arguments that it has. Returns whether anything changed.
async fn keep_own_command(context: &Context) -> Result<bool, Problem> {
    match with_delivered_kubelet(&service::property(kubelet::UNIT, "ExecStart").await?) {
        Some(text) => write_config(context, SECOND_DROPIN, &text),
        None => Ok(false),
    }
}

/// `shown` is `ExecStart` as systemd prints it. `None` if it runs the delivered kubelet already, or a wrapper.
fn with_delivered_kubelet(shown: &str) -> Option<String> {
    let (command, _) = shown.split_once("argv[]=")?.1.split_once(" ; ")?;
    let (program, arguments) = command.split_once(' ')?;
    let delivered = format!("{FOLDER}/kubelet");
    (program != delivered && program.ends_with("/kubelet")).then(|| {
        let arguments = arguments.replace('%', "%%");
        format!("# This node's own command, with the kubelet that quorate installed.\n[Service]\nExecStart=\nExecStart={delivered} {arguments}\n")
    })
}

/// Whether the drop-in comes from the administrator or from an older package.
fn has_foreign_drop_in(context: &Context) -> Result<bool, Problem> {
    let current = files::read_optional(&context.paths.at(UNIT_DROPIN))?;
    Ok(current.is_some_and(|text| !text.starts_with(MANAGED_HEADER.as_bytes())))
}

/// A packaged kubelet finds kubeadm's configuration through a drop-in from the kubeadm package. If kubeadm is not installed as a
/// package, quorate writes that drop-in. Returns whether anything changed.
fn ensure_kubeadm_drop_in(context: &Context) -> Result<bool, Problem> {
    let file = context.paths.at(UNIT_DROPIN);
    let current = files::read_optional(&file)?;
    files::remove(&context.paths.at(SECOND_DROPIN))?;
    if has_foreign_drop_in(context)? {
        return Ok(false);
    }
    let exists = |path: &&str| context.paths.at(path).exists();
    if !PACKAGED_DROPINS.iter().any(exists) {
        let text = UNIT_DROPIN_TEXT.replace(FOLDER, PACKAGED_FOLDER);
        return write_config(context, UNIT_DROPIN, &text);
    }
    files::remove(&file)?;
    Ok(current.is_some())
}

pub async fn enable(context: &Context, unit: &str) -> Result<(), Problem> {
    if service::is_enabled(unit).await? {
        return Ok(());
    }
    service::enable(unit).await?;
    context.say(format!("enabled {unit}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{binary_artifact, cluster_of, context_at, write_at, write_file};
    use crate::testing::context::{FakeArtifacts, context_under};
    use crate::testing::temp_root::{mode, temp_paths};
    use quorate_proto::v1::Distribution;
    use sha2::{Digest, Sha256};
    use std::fs;

    fn binary(name: &str, version: &str, digest: &str) -> ArtifactRef {
        ArtifactRef {
            digest: digest.into(),
            version: version.into(),
            ..binary_artifact(name)
        }
    }

    #[test]
    fn only_unpackaged_known_binaries_of_the_cluster_version_are_chosen() {
        let action = Install {
            artifacts: vec![
                binary("kubeadm", "v1.34.0", "sha256:1"),
                binary("kubeadm", "v1.33.13", "sha256:2"),
                binary("kubelet", "", "sha256:3"),
                binary("kubectl", "1.33.13", "sha256:4"),
                binary("../../etc/passwd", "", "sha256:5"),
            ],
            ..Install::default()
        };
        let cluster = cluster_of(Distribution::Kubeadm, "v1.33.13");
        let digests = |packaged: &str| -> Vec<String> {
            select(&action, &cluster, |name| name == packaged)
                .iter()
                .map(|artifact| artifact.digest.clone())
                .collect()
        };
        assert_eq!(digests(""), ["sha256:2", "sha256:3", "sha256:4"]);
        assert_eq!(digests("kubelet"), ["sha256:2", "sha256:4"]);
    }

    /// Installs the binary, whose content is `text`, unless it is there. Returns what had changed.
    async fn deliver(paths: &Paths, artifact: &ArtifactRef, text: &str) -> Vec<ArtifactRef> {
        write_at(paths, "/cached", text);
        let cached = paths.at("/cached").display().to_string();
        let cache = FakeArtifacts::of(&[(&artifact.digest, &cached)]);
        let (context, _) = context_under(paths.clone(), cache);
        let changed = changed(paths, &[artifact]).await.expect("compared");
        let mut fetches = Downloads::start(&context, &changed);
        install(&context, &changed, &mut fetches).await.unwrap();
        changed
    }

    #[tokio::test]
    async fn a_binary_is_installed_once() {
        let (_root, paths) = temp_paths();
        let digest = format!("sha256:{}", hex::encode(Sha256::digest("program")));
        let artifact = binary("kubeadm", "", &digest);
        let half = paths.at("/usr/local/bin/.quorate-x1y2");
        write_file(&half, "pro", 0o600);
        let first = deliver(&paths, &artifact, "program").await;
        assert_eq!(first, std::slice::from_ref(&artifact));
        assert!(!half.exists());
        assert_eq!(deliver(&paths, &artifact, "program").await, []);
        let placed = paths.at("/usr/local/bin/kubeadm");
        assert_eq!(mode(&placed), 0o755);
        fs::set_permissions(&placed, Permissions::from_mode(0o644)).expect("mode");
        assert_eq!(deliver(&paths, &artifact, "program").await, first);
    }

    #[test]
    fn a_packaged_kubelet_gets_exactly_one_kubeadm_drop_in() {
        let ours = UNIT_DROPIN_TEXT.replace(FOLDER, PACKAGED_FOLDER);
        assert!(ours.contains("ExecStart=/usr/bin/kubelet $KUBELET_KUBECONFIG_ARGS"));
        let ours = Some(&*ours);
        let by_hand = Some("[Service]");
        let of_program = Some(UNIT_DROPIN_TEXT);
        for (name, package_has_one, current, changes, after) in [
            ("kubeadm is a program", false, None, true, ours),
            ("again", false, ours, false, ours),
            ("the kubelet was a binary", false, of_program, true, ours),
            ("both are packages", true, None, false, None),
            ("kubeadm became a package", true, ours, true, None),
            ("by hand", false, by_hand, false, by_hand),
        ] {
            let (_root, paths) = temp_paths();
            let file = paths.at(UNIT_DROPIN);
            if let Some(text) = current {
                files::write_if_changed(&file, text.as_bytes(), 0o644).expect("written");
            }
            if package_has_one {
                write_at(&paths, PACKAGED_DROPINS[0], "[Service]");
            }
            let context = context_at(&paths);
            assert_eq!(ensure_kubeadm_drop_in(&context), Ok(changes), "{name}");
            assert_eq!(fs::read_to_string(&file).ok().as_deref(), after, "{name}");
        }
    }

    #[tokio::test]
    async fn only_the_hosts_own_binary_is_backed_up() {
        let (_root, paths) = temp_paths();
        let target = paths.at("/usr/local/bin/kubectl");
        write_file(&target, "the host's", 0o755);
        for digest in ["sha256:1", "sha256:2"] {
            deliver(&paths, &binary("kubectl", "", digest), digest).await;
        }
        let kept = backups::BackupKind::Permanent
            .list(&target)
            .expect("listed")
            .into_iter()
            .map(|it| it.1)
            .flat_map(fs::read_to_string);
        assert_eq!(Vec::from_iter(kept), ["the host's"]);
        assert_eq!(fs::read_to_string(&target).expect("there"), "sha256:2");
    }

    #[test]
    fn the_administrators_unit_and_drop_in_stay() {
        let (_root, paths) = temp_paths();
        let context = context_at(&paths);
        let read = |path| files::read_text(&context.paths.at(path)).expect("there");
        for path in [UNIT, UNIT_DROPIN] {
            write_config(&context, path, "[Service]\nNice=-5\n").expect("written");
        }
        assert_eq!(write_plain_unit(&context), Ok(true));
        assert_eq!(write_plain_unit(&context), Ok(false));
        assert_eq!([UNIT, UNIT_DROPIN].map(read), ["[Service]\nNice=-5\n"; 2]);
        assert_eq!(read(SECOND_DROPIN), UNIT_DROPIN_TEXT);
    }

    #[test]
    fn a_kubelet_in_another_directory_keeps_its_arguments() {
        let shown = |program: &str| {
            format!(
                "{{ path={program} ; argv[]={program} --eviction-hard=a<5% $MORE ; ignore_errors=no }}"
            )
        };
        let text = with_delivered_kubelet(&shown("/usr/bin/kubelet")).unwrap();
        assert!(
            text.ends_with(
                "ExecStart=\nExecStart=/usr/local/bin/kubelet --eviction-hard=a<5%% $MORE\n"
            ),
            "{text}"
        );
        assert!(!text.starts_with(MANAGED_HEADER));
        assert_eq!(
            with_delivered_kubelet(&shown("/usr/local/bin/kubelet")),
            None
        );
    }
}
