//! Checks what a recovery from a snapshot needs on this member, before anything is stopped: the file, etcd's configuration, the kubelet,
//! the tool and the disk space.

use super::kubeadm::control_plane::recover::manifest;
use super::preflight::disk;
use crate::context::{Context, Distro, Done, Outcome};
use crate::etcd::image_tool::{EtcdTool, Purpose};
use crate::etcd::restore::{self, Restorer};
use crate::etcd::standalone::{data_folder, environment_file};
use crate::host::files::nearest_existing;
use crate::kubeadm::{crash_loop, etcd_manifest};
use quorate_proto::v1::{Code, Problem};
use std::path::PathBuf;

/// etcd allocates two files of its write-ahead log when it starts. A larger reserve would refuse a recovery that works.
const WAL_BYTES: u64 = 2 * 64_000_000;

pub async fn run(context: &Context, snapshot: &str) -> Done {
    let paths = &context.paths;
    let info = restore::verified_snapshot(paths, &context.cluster()?.id, snapshot)?;
    match context.distro()? {
        Distro::Kubeadm => {
            let manifest = manifest(paths)?;
            if let Some(problem) = crash_loop::kubelet_failure(context).await {
                return Err(problem);
            }
            let image = etcd_manifest::image(&manifest)?;
            // Its copy takes space during the recovery too.
            let _tool = EtcdTool::find(paths, &image, Purpose::RecoveryCheck).await?;
            ensure_room(paths.at(&etcd_manifest::data_dir(&manifest)?), info.bytes)?;
        }
        Distro::Etcd => {
            if !environment_file(paths).exists() {
                let what = "etcd is not configured on this node";
                return Err(Problem::new(Code::EtcdDataMissing, what)
                    .next("if it is joining, wait for that: quorate status"));
            }
            Restorer::find(&restore::programs()).await?;
            ensure_room(data_folder(paths), info.bytes)?;
        }
    }
    Ok(Outcome::done())
}

fn ensure_room(data: PathBuf, snapshot_bytes: u64) -> Result<(), Problem> {
    let folder = nearest_existing(data);
    let needed = snapshot_bytes.saturating_add(WAL_BYTES);
    let (free, _) = disk::space(&folder)?;
    if free >= needed {
        return Ok(());
    }
    Err(Problem::new(
        Code::LittleSpace,
        format!("the restored data needs {needed} bytes, but only {free} are free"),
    )
    .at(folder.display().to_string())
    .because("the previous data is kept beside it")
    .next("free space or enlarge the disk"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_needs_room_even_if_the_data_directory_is_gone() {
        let root = tempfile::tempdir().unwrap();
        let room = |bytes| ensure_room(root.path().join("gone"), bytes);
        assert_eq!(room(1), Ok(()));
        assert_eq!(room(u64::MAX).unwrap_err().code, "little-space");
    }
}
