//! Keeps large writes from piling up in the page cache of a node that runs etcd. The kernel would write them in one burst, and the
//! fsync of etcd's log would wait behind it.

use super::standalone;
use crate::containerd::host_config;
use crate::paths::Paths;
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

/// A download waits for the disk after this many bytes. A disk with 100 MB/s writes them in less than etcd's heartbeat interval.
pub const MAX_DIRTY_BYTES: u64 = 8 * 1024 * 1024;
/// In this time, containerd unpacks about as much.
const INTERVAL: Duration = Duration::from_millis(100);
/// Other programs may have filled the page cache too.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);

/// False during a first installation, which nothing should slow down.
pub fn is_needed(paths: &Paths) -> bool {
    paths.etcd_manifest().exists() || standalone::environment_file(paths).exists()
}

/// Awaits an import or a pull. containerd cannot be made to wait while it unpacks, so its writes are flushed as they come, and the next
/// image starts only when they are on disk.
pub async fn during<T>(paths: &Paths, work: impl Future<Output = T>) -> T {
    if !is_needed(paths) {
        return work.await;
    }
    let root = paths.at(&host_config::current(paths).root());
    // A compressed archive is decompressed in the artifact cache.
    let folders = [root, paths.artifacts()];
    flushing(work, || flush(folders.clone())).await
}

async fn flushing<T, F: Future>(work: impl Future<Output = T>, flush: impl Fn() -> F) -> T {
    let repeat = async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            flush().await;
        }
    };
    let result = tokio::select! {
        result = work => result,
        never = repeat => never,
    };
    flush().await;
    result
}

/// Errors are ignored, because the writers notice their own.
async fn flush(folders: [PathBuf; 2]) {
    let sync = |folder| File::open(folder).map(nix::unistd::syncfs);
    let synced = tokio::task::spawn_blocking(move || folders.map(sync));
    let _ = tokio::time::timeout(FLUSH_TIMEOUT, synced).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files;
    use crate::testing::temp_root::temp_paths;
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn writes_are_flushed_during_the_work_and_after_it() {
        let flushes = Cell::new(0);
        let work = async {
            tokio::time::sleep(INTERVAL * 7 / 2).await;
            flushes.get()
        };
        let meanwhile = flushing(work, || async { flushes.set(flushes.get() + 1) }).await;
        assert_eq!((meanwhile, flushes.get()), (3, 4));
    }

    #[test]
    fn only_a_node_with_an_etcd_member_waits_for_its_disk() {
        for (file, needed) in [
            ("/etc/kubernetes/kubelet.conf", false),
            ("/etc/kubernetes/manifests/etcd.yaml", true),
            ("/etc/quorate/etcd/etcd.env", true),
        ] {
            let (_root, paths) = temp_paths();
            files::write_atomic(&paths.at(file), b"", 0o600).unwrap();
            assert_eq!(is_needed(&paths), needed, "{file}");
        }
    }
}
