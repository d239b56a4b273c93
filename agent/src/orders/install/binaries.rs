//! Installs kubeadm, kubelet and kubectl as plain binaries when they are not packaged.

mod digests;

use super::downloads::Downloads;
use super::kubelet_unit::{FOLDER, SECOND_DROPIN};
use super::packages::Plan;
use super::packages::installed::Installed;
use super::packages::origin::{PROGRAMS, program};
use crate::context::Context;
use crate::host::backups;
use crate::host::files::{self, TEMP_PREFIX};
use crate::paths::Paths;
use crate::state::rollback::Rollback;
use digests::{Digests, Origin};
use quorate_proto::v1::{ArtifactRef, ClusterConfig, Code, Install, Problem};
use std::fs::File;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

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
        let metadata = files::install_binary(&cached, &target)?;
        digests.remember(&target, &metadata, &artifact.digest, Origin::Installed)?;
        context.say(format!("installed {}", target.display()));
    }
    Ok(())
}

/// Removes the binaries that quorate has installed, and restores those that they have replaced.
pub fn remove_all(paths: &Paths) -> Result<(), Problem> {
    let digests = Digests::load(paths);
    let all = PROGRAMS.into_iter().map(|name| paths.at(FOLDER).join(name));
    all.filter(|file| digests.is_installed(file))
        .try_for_each(|file| backups::undo(&file))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{binary_artifact, cluster_of, write_at, write_file};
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
        fs::set_permissions(&placed, fs::Permissions::from_mode(0o644)).expect("mode");
        assert_eq!(deliver(&paths, &artifact, "program").await, first);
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
}
