//! Reports the directories and the paths of volumes. They are read again for each report, on other threads, because a mount can hang.

mod survey;
mod usage;

use crate::paths::Paths;
use quorate_proto::v1::{PathContent, VolumeDisk, VolumePath, VolumeWatch};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// How long a report waits for the disk.
const WAIT: Duration = Duration::from_secs(1);
/// Paths that have not answered for this long are reported as unreadable, so that one of them does not hide the node's directories.
const HUNG_AFTER: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Volumes {
    roots: Probe<Option<survey::Roots>>,
    paths: Probe<Vec<VolumePath>>,
    usage: usage::Usage,
}

impl Volumes {
    pub async fn view(&mut self, paths: &Paths, watch: Option<&VolumeWatch>) -> VolumeDisk {
        let unknown = VolumeDisk {
            watch: watch.cloned(),
            ..VolumeDisk::default()
        };
        let Some(watch) = watch else {
            return unknown;
        };
        let (roots, others) = tokio::join!(
            self.roots.ask(paths, &watch.roots, survey::roots),
            self.paths.ask(paths, &watch.paths, survey::paths),
        );
        let others = others.or_else(|| self.paths.is_hung().then(|| unreadable(&watch.paths)));
        let (Some(Some(mut roots)), Some(others)) = (roots, others) else {
            return unknown;
        };
        let first = watch.roots.first();
        let mut disk = VolumeDisk {
            known: true,
            directories: roots.directories,
            file_system: first.and_then(|root| roots.file_systems.remove(root)),
            other_roots: roots.file_systems,
            paths: others,
            ..unknown
        };
        self.usage.fill(paths, &mut disk);
        disk
    }
}

fn unreadable(paths: &[String]) -> Vec<VolumePath> {
    let unreadable = |path: &String| VolumePath {
        path: path.clone(),
        content: PathContent::Unspecified.into(),
        ..VolumePath::default()
    };
    paths.iter().map(unreadable).collect()
}

/// Reads the disk on one thread at most.
struct Probe<T> {
    thread: Option<JoinHandle<T>>,
    /// The start of the first reading since the last one that came in time.
    late_since: Option<Instant>,
}

impl<T> Default for Probe<T> {
    fn default() -> Self {
        Probe {
            thread: None,
            late_since: None,
        }
    }
}

impl<T: Send + 'static> Probe<T> {
    /// Never returns what an earlier call has begun to read, which an order may have changed since.
    async fn ask(
        &mut self,
        paths: &Paths,
        places: &[String],
        read: fn(&Paths, &[String]) -> T,
    ) -> Option<T> {
        if places.is_empty() {
            return Some(read(paths, places));
        }
        if self.thread.as_ref().is_some_and(|it| !it.is_finished()) {
            return None;
        }
        let paths = paths.clone();
        let places = places.to_vec();
        self.late_since.get_or_insert_with(Instant::now);
        let thread = tokio::task::spawn_blocking(move || read(&paths, &places));
        let answer = tokio::time::timeout(WAIT, self.thread.insert(thread))
            .await
            .ok()?;
        *self = Probe::default();
        answer.ok()
    }

    fn is_hung(&self) -> bool {
        self.late_since.is_some_and(|it| it.elapsed() > HUNG_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files::testing::touch;
    use crate::testing::temp_root::temp_paths;
    use crate::volumes::directories::Directory;
    use crate::volumes::testing::{directory, root};
    use quorate_proto::v1::DirectoryState;
    use std::fs;

    #[tokio::test]
    async fn each_report_reads_the_disk_anew() {
        let (_root, paths) = temp_paths();
        let mut volumes = Volumes::default();
        assert!(!volumes.view(&paths, None).await.known);
        let watch = VolumeWatch {
            roots: vec![root()],
            paths: ["/a", "/b", "/c", "/var/tmp/d", "/dangling/e"]
                .map(String::from)
                .to_vec(),
        };
        let before = volumes.view(&paths, Some(&watch)).await;
        assert!(before.known && before.directories.is_empty());
        assert_eq!(before.watch.as_ref(), Some(&watch));
        assert!(!before.file_system.unwrap().holds_etcd);

        let wanted = directory(None, DirectoryState::InUse);
        Directory::at(&paths, &wanted.path)
            .unwrap()
            .make(&wanted)
            .unwrap();
        fs::write(paths.at(&wanted.path).join("a"), [1; 1 << 20]).unwrap();
        fs::hard_link(
            paths.at(&wanted.path).join("a"),
            paths.at(&wanted.path).join("b"),
        )
        .unwrap();
        fs::create_dir_all(paths.at("/b/lost+found")).unwrap();
        touch(&paths.at("/c/file"));
        touch(&paths.at("/var/lib/etcd/quorate/member/db"));
        std::os::unix::fs::symlink("/nowhere", paths.at("/dangling")).unwrap();
        let mut after = volumes.view(&paths, Some(&watch)).await;
        assert_eq!(after.directories[0].path, wanted.path);
        assert!(after.file_system.unwrap().holds_etcd);
        assert!(after.file_system.unwrap().floor_bytes > 0);
        use PathContent::{Absent, Data, Empty, Unspecified};
        let contents = Vec::from_iter(after.paths.iter().map(VolumePath::content));
        assert_eq!(contents, [Absent, Empty, Data, Unspecified, Unspecified]);

        let used = |disk: &VolumeDisk| disk.directories.first()?.used_bytes;
        let began = Instant::now();
        while used(&after).is_none() && began.elapsed() < HUNG_AFTER {
            after = volumes.view(&paths, Some(&watch)).await;
        }
        assert_eq!(used(&after).unwrap() >> 20, 1);
    }

    #[tokio::test]
    async fn a_hung_reading_gets_no_second_thread_and_is_never_reported() {
        let (_root, paths) = temp_paths();
        let mut probe = Probe::default();
        let places = [String::new()];
        let slow: fn(&Paths, &[String]) -> &'static str = |paths, _| {
            while !paths.at("/go").exists() && paths.root().exists() {
                std::thread::sleep(Duration::from_millis(10));
            }
            "stale"
        };
        assert_eq!(probe.ask(&paths, &places, slow).await, None);
        assert_eq!(probe.ask(&paths, &places, |_, _| "second").await, None);
        touch(&paths.at("/go"));
        while !probe.thread.as_ref().unwrap().is_finished() {
            tokio::task::yield_now().await;
        }
        assert_eq!(probe.ask(&paths, &places, |_, _| "new").await, Some("new"));
    }
}
