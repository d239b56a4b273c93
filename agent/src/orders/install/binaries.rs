//! kubeadm, kubelet and kubectl as plain programs, where they are not packaged, and the kubelet's unit.

mod digests;

use super::downloads::Fetches;
use super::packages::origin::{PROGRAMS, program};
use crate::context::Context;
use crate::host::files::{self, TEMPORARY, write_config};
use crate::host::{backups, service};
use crate::kubeadm::kubelet;
use crate::paths::Paths;
use digests::{Digests, Origin};
use quorate_proto::v1::{ArtifactRef, ClusterConfig, Install, Problem};
use std::fs::{File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const FOLDER: &str = "/usr/local/bin";
const UNIT: &str = "/etc/systemd/system/kubelet.service";
const UNIT_DROPIN: &str = "/etc/systemd/system/kubelet.service.d/10-kubeadm.conf";
/// Used instead when the administrator has a drop-in of that name. It sorts later, so that the delivered kubelet runs.
const SECOND_DROPIN: &str = "/etc/systemd/system/kubelet.service.d/11-quorate.conf";
/// Where packages have theirs, of which the one above takes the place.
const PACKAGED_DROPINS: [&str; 2] = [
    "/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf",
    "/lib/systemd/system/kubelet.service.d/10-kubeadm.conf",
];
/// Where the kubelet's package has the program.
const PACKAGED_FOLDER: &str = "/usr/bin";

/// As upstream's package ships it, but for the program's place.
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

/// How a drop-in of ours begins.
const WRITTEN: &str = "# Written by quorate";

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

/// The delivered programs that this node takes as plain files: not those that come as packages.
pub fn chosen<'a>(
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

/// Those of the chosen whose file is not there or another one.
pub async fn changed(paths: &Paths, chosen: &[&ArtifactRef]) -> Result<Vec<ArtifactRef>, Problem> {
    let mut digests = Digests::load(paths);
    let mut changed = Vec::new();
    for artifact in chosen {
        let there = digest(&mut digests, place(paths, artifact)).await?;
        if there.as_ref() != Some(&artifact.digest) {
            changed.push((*artifact).clone());
        }
    }
    Ok(changed)
}

fn place(paths: &Paths, artifact: &ArtifactRef) -> PathBuf {
    paths.at(FOLDER).join(&artifact.name)
}

/// `sha256:<hex>` of an executable file; absent if it is missing or not executable.
async fn digest(digests: &mut Digests, path: PathBuf) -> Result<Option<String>, Problem> {
    let failed = |error: io::Error| {
        Problem::new("file", format!("cannot read a program: {error}"))
            .at(path.display().to_string())
    };
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(failed)?,
    };
    let is = file.metadata().map_err(failed)?;
    if is.permissions().mode() & 0o777 != 0o755 {
        return Ok(None);
    }
    if let Some(known) = digests.of(&path, &is) {
        return Ok(Some(known));
    }
    let read = tokio::task::spawn_blocking(move || files::sha256(file));
    let digest = read.await.map_err(io::Error::other).and_then(|read| read);
    let digest = format!("sha256:{}", digest.map_err(failed)?);
    digests.remember(&path, &is, &digest, Origin::Found)?;
    Ok(Some(digest))
}

pub async fn bring(
    context: &Context,
    changed: &[ArtifactRef],
    fetches: &mut Fetches,
) -> Result<(), Problem> {
    let mut digests = Digests::load(&context.paths);
    sweep(&context.paths.at(FOLDER))?;
    for artifact in changed {
        let cached = fetches.take(artifact).await?;
        let target = place(&context.paths, artifact);
        if !digests.is_installed(&target) {
            backups::keep(context, &target)?;
        }
        let is = copy(&cached, &target)?;
        digests.remember(&target, &is, &artifact.digest, Origin::Installed)?;
        context.say(format!("installed {}", target.display()));
    }
    Ok(())
}

/// Removes what a killed run has half copied: each is as large as a program.
fn sweep(folder: &Path) -> Result<(), Problem> {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name();
        if name.as_encoded_bytes().starts_with(TEMPORARY.as_bytes()) {
            files::remove(&entry.path())?;
        }
    }
    Ok(())
}

/// Whole or not at all: a running kubelet keeps the file that it was started from.
fn copy(from: &Path, to: &Path) -> Result<Metadata, Problem> {
    let folder = to.parent().unwrap_or(Path::new("/"));
    files::make_folder(folder, 0o755)?;
    let write = || -> io::Result<Metadata> {
        let mut source = File::open(from)?;
        let mut file = tempfile::Builder::new()
            .prefix(TEMPORARY)
            .tempfile_in(folder)?;
        io::copy(&mut source, &mut file)?;
        file.as_file()
            .set_permissions(Permissions::from_mode(0o755))?;
        file.as_file().sync_all()?;
        let file = file.persist(to).map_err(|error| error.error)?;
        File::open(folder)?.sync_all()?;
        file.metadata()
    };
    write().map_err(|error| {
        Problem::new("file", format!("cannot install a program: {error}"))
            .at(to.display().to_string())
    })
}

/// The kubelet's unit: enabled, so that it runs after a reboot, but not started before it has a configuration. `packaged`: the kubelet
/// comes as a package, which has the unit and enables it.
pub async fn kubelet_unit(
    context: &Context,
    chosen: &[&ArtifactRef],
    packaged: bool,
) -> Result<(), Problem> {
    let plain = chosen.iter().any(|artifact| artifact.name == "kubelet");
    let changed = match (plain, packaged) {
        (true, _) => plain_unit(context)?,
        (false, true) => complete(context)?,
        (false, false) => return Ok(()),
    };
    // Also when an earlier run was killed after it wrote.
    if changed || service::property(kubelet::UNIT, "NeedDaemonReload").await? == "yes" {
        service::daemon_reload().await?;
    }
    match plain {
        true => enable(context, kubelet::UNIT).await,
        false => Ok(()),
    }
}

/// A unit or drop-in that the administrator wrote stays as it is. Returns whether anything changed.
fn plain_unit(context: &Context) -> Result<bool, Problem> {
    let has_unit = context.paths.at(UNIT).symlink_metadata().is_ok();
    let unit = !has_unit && write_config(context, UNIT, UNIT_TEXT)?;
    let drop_in = match has_foreign_drop_in(context)? {
        true => SECOND_DROPIN,
        false => UNIT_DROPIN,
    };
    Ok(write_config(context, drop_in, UNIT_DROPIN_TEXT)? || unit)
}

/// One of the administrator, or of an older package.
fn has_foreign_drop_in(context: &Context) -> Result<bool, Problem> {
    let there = files::read_optional(&context.paths.at(UNIT_DROPIN))?;
    Ok(there.is_some_and(|text| !text.starts_with(WRITTEN.as_bytes())))
}

/// A packaged kubelet finds kubeadm's configuration by a drop-in that kubeadm's package brings, not its own. Where kubeadm came in
/// another way, ours stands in for it. Returns whether anything changed.
fn complete(context: &Context) -> Result<bool, Problem> {
    let file = context.paths.at(UNIT_DROPIN);
    let there = files::read_optional(&file)?;
    files::remove(&context.paths.at(SECOND_DROPIN))?;
    if has_foreign_drop_in(context)? {
        return Ok(false);
    }
    let is_there = |path: &&str| context.paths.at(path).exists();
    if !PACKAGED_DROPINS.iter().any(is_there) {
        let text = UNIT_DROPIN_TEXT.replace(FOLDER, PACKAGED_FOLDER);
        return write_config(context, UNIT_DROPIN, &text);
    }
    files::remove(&file)?;
    Ok(there.is_some())
}

pub async fn enable(context: &Context, unit: &str) -> Result<(), Problem> {
    if service::property(unit, "UnitFileState").await? == "enabled" {
        return Ok(());
    }
    service::enable(unit).await?;
    context.say(format!("enabled {unit}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::context::{Folder, context_under};
    use quorate_proto::v1::ArtifactKind;
    use sha2::{Digest, Sha256};
    use std::fs;

    fn binary(name: &str, version: &str, digest: &str) -> ArtifactRef {
        ArtifactRef {
            digest: digest.into(),
            name: name.into(),
            kind: ArtifactKind::Binary as i32,
            version: version.into(),
            ..ArtifactRef::default()
        }
    }

    #[test]
    fn only_known_programs_of_the_asked_version_that_are_not_packaged() {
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
        let cluster = ClusterConfig {
            version: "v1.33.13".into(),
            ..ClusterConfig::default()
        };
        let digests = |packaged: &str| -> Vec<String> {
            chosen(&action, &cluster, |name| name == packaged)
                .iter()
                .map(|artifact| artifact.digest.clone())
                .collect()
        };
        assert_eq!(digests(""), ["sha256:2", "sha256:3", "sha256:4"]);
        assert_eq!(digests("kubelet"), ["sha256:2", "sha256:4"]);
    }

    #[tokio::test]
    async fn a_program_is_placed_once() {
        let root = tempfile::tempdir().expect("folder");
        let cached = root.path().join("cached");
        fs::write(&cached, "program").expect("write");
        let digest = format!("sha256:{}", hex::encode(Sha256::digest("program")));
        let path = cached.display().to_string();
        let folder = Folder::of(&[(digest.as_str(), path.as_str())]);
        let (context, _) = context_under(Paths::under(root.path()), folder);
        let artifact = binary("kubeadm", "", &digest);
        let chosen = [&artifact];
        let first = changed(&context.paths, &chosen).await.expect("compare");
        assert_eq!(first, std::slice::from_ref(&artifact));
        let half = root.path().join("usr/local/bin/.quorate-x1y2");
        files::write_atomic(&half, b"pro", 0o600).expect("left by a kill");
        let mut fetches = Fetches::start(&context, &first);
        bring(&context, &first, &mut fetches).await.expect("placed");
        assert!(!half.exists());
        assert_eq!(changed(&context.paths, &chosen).await.expect("compare"), []);
        let placed = root.path().join("usr/local/bin/kubeadm");
        let mode = fs::metadata(&placed).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o755);
        fs::set_permissions(&placed, Permissions::from_mode(0o644)).expect("mode");
        assert_eq!(
            changed(&context.paths, &chosen)
                .await
                .expect("compare")
                .len(),
            1
        );
    }

    #[test]
    fn a_packaged_kubelet_has_one_drop_in_of_kubeadm() {
        let ours = UNIT_DROPIN_TEXT.replace(FOLDER, PACKAGED_FOLDER);
        assert!(ours.contains("ExecStart=/usr/bin/kubelet $KUBELET_KUBECONFIG_ARGS"));
        let of_program = UNIT_DROPIN_TEXT;
        for (name, package_has_one, there, changes, after) in [
            ("kubeadm is a program", false, None, true, Some(&*ours)),
            ("again", false, Some(&*ours), false, Some(&*ours)),
            (
                "the kubelet was one too",
                false,
                Some(of_program),
                true,
                Some(&*ours),
            ),
            ("both are packages", true, None, false, None),
            ("kubeadm became one", true, Some(&*ours), true, None),
            (
                "by hand",
                false,
                Some("[Service]"),
                false,
                Some("[Service]"),
            ),
        ] {
            let root = tempfile::tempdir().expect("folder");
            let paths = Paths::under(root.path());
            let file = paths.at(UNIT_DROPIN);
            if let Some(text) = there {
                files::write_if_changed(&file, text.as_bytes(), 0o644).expect("written");
            }
            if package_has_one {
                let packaged = paths.at(PACKAGED_DROPINS[0]);
                files::write_if_changed(&packaged, b"[Service]", 0o644).expect("written");
            }
            let (context, _) = context_under(paths, Folder::of(&[]));
            assert_eq!(complete(&context), Ok(changes), "{name}");
            assert_eq!(fs::read_to_string(&file).ok().as_deref(), after, "{name}");
        }
    }

    #[tokio::test]
    async fn the_hosts_program_is_kept_and_a_delivered_one_is_not() {
        let root = tempfile::tempdir().expect("folder");
        let paths = Paths::under(root.path());
        let target = paths.at("/usr/local/bin/kubectl");
        files::write_atomic(&target, b"the host's", 0o755).expect("written");
        let cached = root.path().join("cached").display().to_string();
        for digest in ["sha256:1", "sha256:2"] {
            fs::write(&cached, digest).expect("written");
            let (context, _) = context_under(paths.clone(), Folder::of(&[(digest, &cached)]));
            let artifact = binary("kubectl", "", digest);
            let changed = changed(&paths, &[&artifact]).await.expect("compared");
            let mut fetches = Fetches::start(&context, &changed);
            bring(&context, &changed, &mut fetches)
                .await
                .expect("placed");
        }
        let kept = backups::Series::Permanent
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
        let root = tempfile::tempdir().expect("folder");
        let (context, _) = context_under(Paths::under(root.path()), Folder::of(&[]));
        let read = |path| files::read_text(&context.paths.at(path)).expect("there");
        for path in [UNIT, UNIT_DROPIN] {
            write_config(&context, path, "[Service]\nNice=-5\n").expect("written");
        }
        assert_eq!(plain_unit(&context), Ok(true));
        assert_eq!(plain_unit(&context), Ok(false));
        assert_eq!([UNIT, UNIT_DROPIN].map(read), ["[Service]\nNice=-5\n"; 2]);
        assert_eq!(read(SECOND_DROPIN), UNIT_DROPIN_TEXT);
    }
}
