//! The room that backups leave free on a directory's file system.

use super::mount::Mount;
use quorate_text::units::bytes;
use std::fs::File;
use std::io::{self, Error, ErrorKind};
use std::path::Path;

const GIB: u64 = 1 << 30;
const NODE_DIRECTORIES: [&str; 3] = ["/var/lib/kubelet", "/var/lib/containerd", "/var/lib/etcd"];
/// By default, the kubelet evicts pods when less of the images' disk is free.
const EVICTION_PERCENT: u64 = 15;
/// For what the node writes after the backups have stopped.
const EVICTION_MARGIN: u64 = 2 * GIB;
const PLAIN_PERCENT: u64 = 5;
const MAX_PLAIN_BYTES: u64 = GIB;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reserve {
    Plain,
    /// The file system also holds the data of etcd or of the kubelet.
    ForNode,
}

impl Reserve {
    pub fn on(mount: &Mount) -> Self {
        let shares = |path| Mount::of(Path::new(path)).is_ok_and(|it| it.device == mount.device);
        match NODE_DIRECTORIES.into_iter().any(shares) {
            true => Reserve::ForNode,
            false => Reserve::Plain,
        }
    }

    /// Fails unless the file can grow by this much.
    pub fn admit(self, file: &File, growth: u64) -> io::Result<()> {
        let Ok(stat) = nix::sys::statvfs::fstatvfs(file) else {
            // Some FUSE programs do not know their size.
            return Ok(());
        };
        let size = stat.blocks().saturating_mul(stat.fragment_size());
        let free = stat.blocks_available().saturating_mul(stat.fragment_size());
        self.check(size, free, growth)
    }

    fn check(self, size: u64, free: u64, growth: u64) -> io::Result<()> {
        let (reserve, purpose) = match self {
            Reserve::Plain => ((size / 100 * PLAIN_PERCENT).min(MAX_PLAIN_BYTES), ""),
            Reserve::ForNode => (
                size / 100 * EVICTION_PERCENT + EVICTION_MARGIN,
                " for etcd and the kubelet",
            ),
        };
        if size == 0 || free >= reserve + growth {
            return Ok(());
        }
        let cause = format!(
            "the file does not fit, because {} of the file system's {} must stay free{purpose}",
            bytes(reserve),
            bytes(size)
        );
        Err(Error::new(ErrorKind::StorageFull, cause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nodes_disk_keeps_more_free_than_the_kubelet_needs() {
        for (reserve, size, free, fits) in [
            (Reserve::ForNode, 100, 19, true),
            (Reserve::ForNode, 100, 17, false),
            (Reserve::Plain, 100, 2, true),
            (Reserve::Plain, 100, 1, false),
            (Reserve::Plain, 0, 0, true),
        ] {
            let checked = reserve.check(size * GIB, free * GIB, 1 << 20);
            assert_eq!(checked.is_ok(), fits, "{reserve:?} {size} {free}");
        }
    }
}
