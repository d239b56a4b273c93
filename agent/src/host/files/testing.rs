//! Files and mounts for tests.

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use std::fs;
use std::path::Path;

const NONE: Option<&str> = None;

/// Creates a file with its parent directories.
pub fn touch(path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "content").unwrap();
}

/// Runs a test in a temporary directory, on a thread whose mounts are private and end with it.
pub fn in_mount_namespace(test: impl FnOnce(&Path) + Send) {
    let root = tempfile::tempdir().unwrap();
    let run = || {
        unshare(CloneFlags::CLONE_NEWNS).expect("this test needs root");
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE).unwrap();
        test(&root.path().canonicalize().unwrap());
    };
    std::thread::scope(|scope| scope.spawn(run).join().unwrap());
}

/// Bind-mounts a directory or a file. Only for use inside [`in_mount_namespace`].
pub fn bind(source: &Path, target: &Path) {
    match source.is_dir() {
        true => fs::create_dir_all(target).unwrap(),
        false => touch(target),
    }
    mount(Some(source), target, NONE, MsFlags::MS_BIND, NONE).unwrap();
}
