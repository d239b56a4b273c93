//! File locks that give a lab, or a shared cache entry, one user at a time.

use std::env;
use std::fs::{DirBuilder, File, OpenOptions};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use super::layout::Layout;

/// What the machine must have; tests/run installs it.
const TOOLS: &[&str] = &[
    "apt-get",
    "debootstrap",
    "ip",
    "mount",
    "nft",
    "nsenter",
    "systemd-nspawn",
    "tar",
];

/// Checks what the lab needs, makes its folder and takes the lock.
pub(super) fn prepare(layout: &Layout) -> Result<Flock<File>> {
    match Flock::lock(file(layout)?, FlockArg::LockExclusiveNonblock) {
        Ok(lock) => Ok(lock),
        Err((file, _)) => {
            eprintln!(
                "lab: waiting for another user of {}",
                layout.dir().display()
            );
            wait(file, &layout.lock_file())
        }
    }
}

/// Locks `count` of the labs that may run at the same time. Only one user at a time collects locks, so that two never wait for
/// each other's.
pub(super) fn several(first: &Layout, count: usize) -> Result<Vec<(Layout, Flock<File>)>> {
    let _turn = shared_resource(first, &first.home().join("turn"))?;
    let mut wanted = first.with_neighbors()?;
    let mut held = Vec::new();
    let mut waiting = false;
    loop {
        for layout in std::mem::take(&mut wanted) {
            match Flock::lock(file(&layout)?, FlockArg::LockExclusiveNonblock) {
                Ok(lock) => held.push((layout, lock)),
                Err((_, Errno::EWOULDBLOCK)) => wanted.push(layout),
                Err((_, error)) => return Err(error).context("cannot lock the lab"),
            }
            if held.len() == count {
                held.sort_by(|a, b| a.0.dir().cmp(b.0.dir()));
                return Ok(held);
            }
        }
        if !std::mem::replace(&mut waiting, true) {
            eprintln!("lab: waiting for another user of {}", first.dir().display());
        }
        thread::sleep(Duration::from_millis(200));
    }
}

/// Locks something in the lab's home that labs share, such as a cached folder.
pub(super) fn shared_resource(layout: &Layout, resource: &Path) -> Result<Flock<File>> {
    prepare_folder(layout)?;
    let path = resource.with_extension("lock");
    wait(open(&path)?, &path)
}

fn file(layout: &Layout) -> Result<File> {
    prepare_folder(layout)?;
    open(&layout.lock_file())
}

fn prepare_folder(layout: &Layout) -> Result<()> {
    ensure!(
        nix::unistd::geteuid().is_root(),
        "the lab boots real hosts and must run as root; tests/run sets everything up"
    );
    let path = env::var_os("PATH").unwrap_or_default();
    let found = |tool: &&&str| env::split_paths(&path).any(|dir| dir.join(tool).exists());
    let missing: Vec<_> = TOOLS.iter().filter(|tool| !found(tool)).copied().collect();
    ensure!(
        missing.is_empty(),
        "the lab needs {}: tests/run installs them",
        missing.join(", ")
    );
    // Only root may read it, because hosts contain keys.
    let mut dir = DirBuilder::new();
    Ok(dir.recursive(true).mode(0o700).create(layout.dir())?)
}

fn open(path: &Path) -> Result<File> {
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path);
    file.with_context(|| format!("cannot open {}", path.display()))
}

fn wait(file: File, path: &Path) -> Result<Flock<File>> {
    Flock::lock(file, FlockArg::LockExclusive)
        .map_err(|(_, error)| error)
        .with_context(|| format!("cannot lock {}", path.display()))
}
