//! Removes what the kubelet and kubeadm created in the kubelet's directory, after unmounting the pods' volumes. Administrators keep
//! seccomp profiles and registry credentials there too, and those stay.

use crate::context::Context;
use crate::host::{files, flags};
use crate::kubeadm::layout::{KUBELET_FLAGS, KUBELET_SETTINGS};
use crate::kubeadm::ownership::written_since_join;
use crate::paths::{KUBELET, Paths};
use nix::mount::{MntFlags, umount2};
use quorate_proto::v1::{Code, Problem};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

/// The directories whose whole content belongs to the kubelet and its plugins.
const FOLDERS: [&str; 6] = [
    "pods",
    "plugins",
    "plugins_registry",
    "pod-resources",
    "device-plugins",
    "image_manager",
];
/// Checkpoints of the kubelet's resource managers.
const STATE_FILES: [&str; 7] = [
    "cpu_manager_state",
    "memory_manager_state",
    "dra_manager_state",
    "actuated_pods_state",
    "allocated_pods_state",
    "pod_status_manager_state",
    "graceful_node_shutdown_state",
];
const DROP_INS: &str = "/etc/systemd/system/kubelet.service.d";
/// Unmounting can reveal mounts that were hidden below.
const UNMOUNT_ROUNDS: usize = 4;

pub fn remove(context: &Context) -> Result<(), Problem> {
    // This comes first, because the file that names the directory is removed below.
    if let Some(root) = custom_root(&context.paths)? {
        remove_state(context, &root)?;
    }
    // The kubelet's settings, certificates and device plugins are here with any root directory.
    remove_state(context, &context.paths.at(KUBELET))?;
    let pki = context.paths.kubelet("pki");
    files::remove_entries(&pki, |name| match name {
        // The kubelet creates this pair only if the administrator has not provided one.
        "kubelet.crt" | "kubelet.key" => written_since_join(context, &pki.join(name)),
        _ => is_certificate(name),
    })?;
    files::remove_entries(&context.paths.at(KUBELET), |name| {
        KUBELET_SETTINGS.contains(&name)
    })?;
    files::remove_if_empty(&pki);
    Ok(())
}

/// The kubelet's `--root-dir`, from the drop-ins of its unit or from its environment files, which override them.
pub fn custom_root(paths: &Paths) -> Result<Option<PathBuf>, Problem> {
    let folder = paths.at(DROP_INS);
    let mut names = files::entries(&folder)?;
    names.retain(|name| name.ends_with(".conf"));
    let drop_ins = names.iter().map(|name| folder.join(name));
    let mut text = String::new();
    for file in drop_ins.chain(KUBELET_FLAGS.map(|file| paths.at(file))) {
        let bytes = files::read_optional(&file)?.unwrap_or_default();
        text.push_str(&String::from_utf8_lossy(&bytes));
        text.push('\n');
    }
    let root = flags::value(&text, &["--root-dir"]).filter(|root| root.starts_with('/'));
    let root = root.filter(|root| Path::new(root) != Path::new(KUBELET));
    Ok(root.map(|root| paths.at(root)))
}

/// Removes the pods, plugins and checkpoints in a root directory of the kubelet.
fn remove_state(context: &Context, root: &Path) -> Result<(), Problem> {
    for folder in FOLDERS.map(|name| root.join(name)) {
        unmount_below(&folder)?;
        match files::is_relocated(&folder)? {
            true => context.say(format!(
                "keeping {}: it is a mount point or a symbolic link",
                folder.display()
            )),
            false => files::remove_tree(&folder)?,
        }
    }
    files::remove_entries(root, |name| STATE_FILES.contains(&name))?;
    files::remove_if_empty(&root.join("checkpoints"));
    Ok(())
}

fn is_certificate(name: &str) -> bool {
    let rotated = name.starts_with("kubelet-client-") || name.starts_with("kubelet-server-");
    rotated && (name.ends_with(".pem") || name.ends_with(".new"))
        || name.starts_with(files::TEMP_PREFIX)
}

/// Detaches lazily, so that a volume that a process still uses leaves the tree with its data intact.
fn unmount_below(folder: &Path) -> Result<(), Problem> {
    // The kernel lists mount points with all links resolved.
    let Ok(folder) = folder.canonicalize() else {
        return Ok(());
    };
    let mut result = Ok(());
    for _ in 0..UNMOUNT_ROUNDS {
        let table = files::read(Path::new("/proc/thread-self/mountinfo"))?;
        let mounts = mounts_below(&table, &folder);
        if mounts.is_empty() {
            return Ok(());
        }
        result = Ok(());
        for mount in mounts {
            let unmounted = umount2(&mount, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
            result = result.and(unmounted.map_err(|errno| {
                let mount = mount.display();
                Problem::new(Code::Mount, format!("cannot unmount {mount}: {errno}"))
                    .at(mount.to_string())
                    .because("a pod's volume is still mounted; its data was not deleted")
                    .next("unmount it, then run the command again")
            }));
        }
    }
    result
}

/// The mount points strictly below a directory, deepest first.
pub fn mounts_below(table: &[u8], folder: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = table
        .split(|byte| *byte == b'\n')
        .filter_map(|line| line.split(|byte| *byte == b' ').nth(4))
        .map(unescape)
        .filter(|path| path.starts_with(folder) && path != folder)
        .collect();
    found.sort();
    found.reverse();
    found
}

/// The kernel writes spaces, tabs, newlines and backslashes as a backslash and three octal digits.
fn unescape(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    loop {
        field = match field {
            [
                b'\\',
                a @ b'0'..=b'3',
                b @ b'0'..=b'7',
                c @ b'0'..=b'7',
                rest @ ..,
            ] => {
                bytes.push((a - b'0') * 64 + (b - b'0') * 8 + (c - b'0'));
                rest
            }
            [byte, rest @ ..] => {
                bytes.push(*byte);
                rest
            }
            [] => return OsString::from_vec(bytes).into(),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files::testing::{bind, in_mount_namespace, touch};
    use crate::orders::testing::{context_at, recording_at, write_at};
    use crate::testing::temp_root::temp_context;
    use std::fs::{File, create_dir_all};
    use std::os::unix::fs::symlink;

    #[test]
    #[ignore = "needs root"]
    fn volumes_keep_their_data_behind_a_linked_kubelet_directory() {
        in_mount_namespace(|root| {
            let at = |name: &str| root.join(name);
            touch(&at("srv/pv/data"));
            touch(&at("data/kubelet/config.yaml"));
            touch(&at("data/kubelet/seccomp/audit.json"));
            create_dir_all(at("var/lib")).unwrap();
            symlink(at("data/kubelet"), at("var/lib/kubelet")).unwrap();
            for target in [
                "plugins/demo/globalmount",
                "plugins/demo/globalmount",
                "pods/a/volumes/odd \t\\name",
                "device-plugins",
                "mine",
            ] {
                bind(&at("srv/pv"), &at("var/lib/kubelet").join(target));
            }
            bind(&at("srv/pv/data"), &at("data/kubelet/pods/a/subpaths/0"));
            let _busy = File::open(at("data/kubelet/plugins/demo/globalmount/data")).unwrap();
            let (context, said) = recording_at(&Paths::under(root));
            remove(&context).unwrap();
            assert!(at("srv/pv/data").exists() && at("var/lib/kubelet/mine/data").exists());
            let left = files::entries(&at("var/lib/kubelet")).unwrap();
            assert_eq!(left, ["device-plugins", "mine", "seccomp"]);
            assert!(said.lines()[0].contains("device-plugins"));
        });
    }

    #[test]
    fn lists_mounts_deepest_first_without_the_directory_itself() {
        let table = b"\
21 1 0:20 / /k/pods rw - ext4 /dev/vdb rw
22 1 0:21 / /k/pods/a rw - tmpfs tmpfs rw
23 1 0:22 / /k/pods/a/b\\040c rw - tmpfs tmpfs rw
24 1 0:23 / /k/pods-other\xff rw - tmpfs tmpfs rw
";
        let found = mounts_below(table, Path::new("/k/pods"));
        assert_eq!(found, ["/k/pods/a/b c", "/k/pods/a"].map(PathBuf::from));
    }

    #[test]
    fn a_serving_certificate_from_before_the_join_stays() {
        for provided in [true, false] {
            let (_root, context) = temp_context();
            touch(&context.paths.pki().join("ca.crt"));
            let key = context.paths.kubelet("pki/kubelet.key");
            touch(&key);
            if provided {
                let file = File::open(&key).unwrap();
                file.set_modified(std::time::UNIX_EPOCH).unwrap();
            }
            remove(&context).unwrap();
            assert_eq!(key.exists(), provided);
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn a_custom_root_directory_loses_only_the_kubelets_files() {
        let drop_in = format!("{DROP_INS}/20-disk.conf");
        for location in [KUBELET_FLAGS[0], KUBELET_FLAGS[1], drop_in.as_str()] {
            in_mount_namespace(|root| {
                let paths = Paths::under(root);
                for file in [
                    "/srv/pv/data",
                    "/data/config.yaml",
                    "/data/cpu_manager_state",
                ] {
                    touch(&paths.at(file));
                }
                bind(&paths.at("/srv/pv"), &paths.at("/data/pods/a/volumes/pv"));
                write_at(&paths, location, "ARGS=--root-dir=/data");
                remove(&context_at(&paths)).unwrap();
                assert!(paths.at("/srv/pv/data").exists());
                assert_eq!(files::entries(&paths.at("/data")).unwrap(), ["config.yaml"]);
            });
        }
    }
}
