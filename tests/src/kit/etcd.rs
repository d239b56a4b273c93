//! Images of etcd. Each holds the release that its tag names if a package has it, and otherwise the nearest one.
//!
//! Debian 13 has 3.5.16, which is the etcd of Kubernetes 1.32, and Debian 14 has 3.5.30 or later. No package has 3.6.

use super::{REVISION, busybox, image, libc, unpack};
use crate::lab::apt::{self, Debian};
use crate::lab::{cache, machine};
use anyhow::{Context, Result};
use quorate_proto::releases::{Minor, etcd_upgrade};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

pub const ARCHIVE: &str = "etcd.tar";
/// Debian keeps only the newest patch release of a package, so the pin is on the minor version.
const PACKAGES: [&str; 2] = ["etcd-server=3.5.*", "etcd-client=3.5.*"];
/// kubeadm chooses etcd's flags by the image's tag. This lets 3.5 start with those of 3.6.
pub(super) const WITH_LATER_FLAGS: &str = r#"#!/bin/sh
for flag; do
    shift
    case $flag in
    --feature-gates=InitialCorruptCheck=true) flag=--experimental-initial-corrupt-check=true ;;
    --feature-gates=CompactHashCheck=true) flag=--experimental-compact-hash-check-enabled=true ;;
    --watch-progress-notify-interval=*) flag=--experimental-${flag#--} ;;
    esac
    set -- "$@" "$flag"
done
exec /usr/bin/etcd "$@"
"#;

/// A folder with [`ARCHIVE`], the image of this name.
pub fn image(name: &str) -> Result<PathBuf> {
    cache::folder("etcd-image", &[REVISION, name, WITH_LATER_FLAGS], |out| {
        let named = tag(name)?;
        let (version, programs) = nearest(&named)?;
        let top = tempfile::tempdir_in(out)?;
        let top = &top.path().join("root");
        let bin = top.join("usr/local/bin");
        let mut layers = vec![libc()?];
        fs::create_dir_all(&bin)?;
        for program in ["etcd", "etcdctl", "etcdutl"] {
            fs::copy(programs.join(program), bin.join(program))?;
        }
        if version[..2] < named[..2] {
            fs::create_dir(top.join("usr/bin"))?;
            fs::rename(bin.join("etcd"), top.join("usr/bin/etcd"))?;
            fs::write(bin.join("etcd"), WITH_LATER_FLAGS)?;
            fs::set_permissions(bin.join("etcd"), Permissions::from_mode(0o755))?;
            layers.push(busybox()?);
        }
        layers.push(top.clone());
        let layers = Vec::from_iter(layers.iter().map(PathBuf::as_path));
        image::pack(name, &layers, &["etcd"], &out.join(ARCHIVE))
    })
}

/// The tag of the patch release that members run before they move to etcd 3.6.
pub fn patch_tag() -> Result<String> {
    Ok(etcd_upgrade(Minor(3, 6)).context("no rule for 3.6")?.tag())
}

/// The [`image`] of [`patch_tag`].
pub fn patch_image() -> Result<PathBuf> {
    image(&format!("registry.k8s.io/etcd:{}", patch_tag()?))
}

/// The version of the program in the image of this name, such as `3.5.16`.
pub fn version_in(name: &str) -> Result<String> {
    let ([major, minor, patch], _) = nearest(&tag(name)?)?;
    Ok(format!("{major}.{minor}.{patch}"))
}

/// The program of the oldest packaged release.
pub(super) fn program() -> Result<PathBuf> {
    let (_, programs) = packaged(Debian::Trixie)?;
    Ok(programs.join("etcd"))
}

type Version = [u32; 3];

fn tag(name: &str) -> Result<Version> {
    name.rsplit(':')
        .next()
        .and_then(numbers)
        .with_context(|| format!("{name} has no version"))
}

fn numbers(text: &str) -> Option<Version> {
    let mut parts = text.split(['.', '-']).map(str::parse);
    Some([
        parts.next()?.ok()?,
        parts.next()?.ok()?,
        parts.next()?.ok()?,
    ])
}

/// The newest packaged release up to `named`, or else the oldest, and the folder of its programs.
fn nearest(named: &Version) -> Result<(Version, PathBuf)> {
    let newer = packaged(Debian::Forky)?;
    match newer.0 <= *named {
        true => Ok(newer),
        false => packaged(Debian::Trixie),
    }
}

fn packaged(release: Debian) -> Result<(Version, PathBuf)> {
    let debs = apt::alone(&[release], &PACKAGES)?;
    let extract = |root: &Path| unpack(&debs, root);
    let programs = cache::folder("etcd", &[&debs.to_string_lossy()], extract)?.join("usr/bin");
    let printed = machine::finish(Command::new(programs.join("etcd")).arg("--version"), &[])?;
    let version = printed.split_whitespace().find_map(numbers);
    Ok((version.context("etcd prints no version")?, programs))
}
