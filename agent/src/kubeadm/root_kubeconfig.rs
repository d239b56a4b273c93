//! Root's kubeconfig on a control plane: a copy of admin.conf, unless root has a kubeconfig of their own.
//!
//! It is not a link, because tools that write to ~/.kube/config would then change admin.conf. Its first line holds a digest of the rest,
//! so that a copy that root has edited or replaced counts as root's own.

use crate::context::Context;
use crate::host::files;
use crate::kubernetes::endpoint::ROOT_KUBECONFIG;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use sha2::{Digest, Sha256};
use std::path::Path;
use zeroize::Zeroizing;

/// Creates or updates the copy after admin.conf was written. The cluster does not need it, so a failure is only reported.
pub fn refresh(context: &Context) {
    if let Err(problem) = write(&context.paths) {
        context.say(format!("cannot write {ROOT_KUBECONFIG}: {problem}"));
    }
}

pub fn remove(paths: &Paths) -> Result<(), Problem> {
    let file = paths.at(ROOT_KUBECONFIG);
    match is_managed(&file) {
        true => files::remove(&file),
        false => Ok(()),
    }
}

pub fn is_managed(file: &Path) -> bool {
    let regular = file.symlink_metadata().is_ok_and(|meta| meta.is_file());
    regular
        && files::read_text(file)
            .map(Zeroizing::new)
            .is_ok_and(|text| {
                let parts = text.split_once('\n');
                parts.is_some_and(|(first, rest)| first == header(rest))
            })
}

fn write(paths: &Paths) -> Result<(), Problem> {
    let file = paths.at(ROOT_KUBECONFIG);
    let admin = paths.kubernetes("admin.conf");
    if !admin.exists() || file.symlink_metadata().is_ok() && !is_managed(&file) {
        return Ok(());
    }
    let admin = Zeroizing::new(files::read_text(&admin)?);
    let text = Zeroizing::new(format!("{}\n{}", header(&admin), admin.as_str()));
    files::write_if_changed(&file, text.as_bytes(), 0o600).map(drop)
}

fn header(content: &str) -> String {
    let digest = hex::encode(Sha256::digest(content));
    format!("# Copy of admin.conf, which quorate keeps current until you edit it. sha256:{digest}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{mode, temp_paths, write_private};
    use std::fs;
    use std::os::unix::fs::symlink;

    fn set_admin(paths: &Paths, text: &str) {
        write_private(paths, "/etc/kubernetes/admin.conf", text);
    }

    #[test]
    fn the_copy_follows_admin_conf_and_is_removed() {
        let (_root, paths) = temp_paths();
        let file = paths.at(ROOT_KUBECONFIG);
        for text in ["server: old\n", "server: new\n"] {
            set_admin(&paths, text);
            write(&paths).unwrap();
            assert!(fs::read_to_string(&file).unwrap().ends_with(text));
            assert_eq!(mode(&file), 0o600);
        }
        remove(&paths).unwrap();
        assert!(!file.exists());
    }

    #[test]
    fn roots_own_kubeconfig_is_neither_replaced_nor_removed() {
        let changes: [fn(&Path, String); 3] = [
            |file, _| fs::write(file, "server: mine\n").unwrap(),
            |file, copy| fs::write(file, copy + "namespace: shop\n").unwrap(),
            |file, _| symlink("/nonexistent", file).unwrap(),
        ];
        for change in changes {
            let (_root, paths) = temp_paths();
            let file = paths.at(ROOT_KUBECONFIG);
            set_admin(&paths, "server: old\n");
            write(&paths).unwrap();
            let copy = fs::read_to_string(&file).unwrap();
            fs::remove_file(&file).unwrap();
            change(&file, copy);
            let state = || (fs::read(&file).ok(), file.is_symlink());
            let before = state();
            set_admin(&paths, "server: new\n");
            write(&paths).unwrap();
            remove(&paths).unwrap();
            assert_eq!(state(), before);
        }
    }
}
