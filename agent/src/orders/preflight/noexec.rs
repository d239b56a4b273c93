//! Checks that the directories from which a node runs programs are not mounted `noexec`.

use crate::containerd::config::CNI_ADDONS_DIR;
use crate::findings::ok;
use crate::host::files;
use crate::paths::{KUBELET, Paths};
use nix::sys::statvfs::{FsFlags, statvfs};
use quorate_proto::v1::{CheckName, Code, Finding, Problem};

/// Each directory, what runs from it, and whether every node needs that.
const FOLDERS: [(&str, &str, bool); 4] = [
    (CNI_ADDONS_DIR, "the pod network's plugins", true),
    ("/usr/local/bin", "Kubernetes from binary artifacts", false),
    ("/usr/local/lib", "Helm, upgrades and restores", false),
    (KUBELET, "programs in pods' ConfigMaps and emptyDirs", false),
];

pub fn check(paths: &Paths) -> Vec<Finding> {
    let is_noexec = |folder| {
        let mount = statvfs(&files::nearest_existing(paths.at(folder)));
        mount.is_ok_and(|it| it.flags().contains(FsFlags::ST_NOEXEC))
    };
    let finding = |(folder, programs, is_required)| {
        let name = CheckName::NoExec.of(folder);
        if !is_noexec(folder) {
            return ok(name, "programs may run there");
        }
        Problem::new(Code::NoExec, format!("{folder} is mounted noexec"))
            .at(folder)
            .because(format!("{programs} cannot run"))
            .next(format!(
                "remove noexec from its file system in /etc/fstab and remount that, or mount another one at {folder}"
            ))
            .fatal_if(is_required, name)
    };
    FOLDERS.map(finding).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files::testing::in_mount_namespace;
    use crate::orders::testing::severities;
    use nix::mount::{MsFlags, mount};
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    #[ignore = "needs root"]
    fn a_directory_that_does_not_exist_yet_is_judged_by_its_parent() {
        in_mount_namespace(|root| {
            let paths = Paths::under(root);
            for (folder, flags) in [
                ("/opt", MsFlags::MS_NOEXEC),
                ("/usr", MsFlags::empty()),
                ("/var", MsFlags::MS_NOEXEC),
            ] {
                let folder = paths.at(folder);
                let tmpfs = Some("tmpfs");
                std::fs::create_dir(&folder).unwrap();
                mount(tmpfs, &folder, tmpfs, flags, None::<&str>).unwrap();
            }
            assert_eq!(severities(&check(&paths)), [Fatal, Good, Good, Warning]);
        });
    }
}
