//! A control plane whose etcd member is rebuilt joins again with the manifests that it had, so that their edits stay.

use super::stop;
use crate::etcd::DISCARDED_DATA;
use crate::host::files;
use crate::kubeadm::etcd_manifest;
use crate::kubernetes::local_api_server::{KEPT_MANIFEST, is_rejoining};
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{MemberAddress, Problem};
use std::path::{Path, PathBuf};

/// Keeps the manifest that [`stop::all`] has set aside, and returns it.
pub fn keep_etcd_manifest(paths: &Paths) -> Result<String, Problem> {
    let parked = stop::parked_path(paths, etcd_manifest::MANIFEST);
    if parked.exists() {
        // It is from an earlier rejoin. If this member has lost its data, `take_back_data` would mistake that for it.
        let data = etcd_manifest::data_dir(&files::read_text(&parked)?)?;
        files::remove_tree(&paths.at(&data).join(DISCARDED_DATA))?;
        files::rename(&parked, &kept(paths))?;
    }
    files::read_text(&kept(paths))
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

/// For a recovery from a node whose new member has no data yet. Returns whether the discarded data is back in place.
pub fn take_back_data(paths: &Paths, data: &Path) -> Result<bool, Problem> {
    let member = data.join("member");
    let discarded = data.join(DISCARDED_DATA);
    if !is_rejoining(paths)
        || !markers::load(paths)?.finished.is_empty()
        || member.join("snap/db").exists()
    {
        return Ok(false);
    }
    if !discarded.exists() {
        files::remove_if_empty(&member);
        return Ok(false);
    }
    files::remove_tree(&member)?;
    files::rename(&discarded, &member)?;
    Ok(true)
}

pub fn kept(paths: &Paths) -> PathBuf {
    stop::parked_path(paths, KEPT_MANIFEST)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::write_file;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn only_the_data_that_this_rejoin_has_set_aside_is_kept() {
        let (_root, paths) = temp_paths();
        let parked = stop::parked_path(&paths, etcd_manifest::MANIFEST);
        write_file(&parked, etcd_manifest::SAMPLE, 0o600);
        let discarded = paths.at("/var/lib/etcd/quorate-discarded/snap/db");
        for (age, stays) in [("months", false), ("seconds", true)] {
            write_file(&discarded, age, 0o600);
            keep_etcd_manifest(&paths).unwrap();
            assert_eq!(discarded.exists(), stays, "{age}");
        }
    }
}
