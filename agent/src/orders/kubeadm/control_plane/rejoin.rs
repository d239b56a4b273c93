//! A control plane whose etcd member is rebuilt joins again with the manifests that it had, so that their edits stay.

use super::stop;
use crate::host::files;
use crate::kubeadm::etcd_manifest;
use crate::paths::Paths;
use quorate_proto::v1::{MemberAddress, Problem};
use std::path::PathBuf;

/// Next to the manifests that are set aside. It stays until a reset, so that each later step can be repeated.
pub const KEPT_MANIFEST: &str = "rejoining-etcd.yaml";

/// Keeps the manifest that [`stop::all`] has set aside, and returns it.
pub fn keep_etcd_manifest(paths: &Paths) -> Result<String, Problem> {
    let parked = stop::parked_path(paths, etcd_manifest::MANIFEST);
    if parked.exists() {
        files::rename(&parked, &kept(paths))?;
    }
    files::read_text(&kept(paths))
}

pub fn is_rejoining(paths: &Paths) -> bool {
    kept(paths).exists()
}

pub fn start_etcd(paths: &Paths, members: &[MemberAddress]) -> Result<(), Problem> {
    let text = etcd_manifest::with_members(&files::read_text(&kept(paths))?, members)?;
    // The data guard mounts this directory.
    files::make_folder(
        &paths.at(&etcd_manifest::data_dir(&text)?).join("member"),
        0o700,
    )?;
    files::write_if_changed(&paths.etcd_manifest(), text.as_bytes(), 0o600).map(drop)
}

fn kept(paths: &Paths) -> PathBuf {
    stop::parked_path(paths, KEPT_MANIFEST)
}
