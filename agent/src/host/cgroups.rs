//! Freezes, thaws and kills pods through their cgroups, which needs neither the kubelet nor containerd. A container that the kubelet
//! starts in a frozen pod is frozen too.

use crate::host::files::{readable_entries, text_or_empty};
use crate::host::kubelet_settings;
use crate::paths::Paths;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// How deep `kubepods` may be. It is at the top, unless the kubelet has a `cgroupRoot`.
const MAX_DEPTH: usize = 4;

/// The cgroup of a pod or of a container.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cgroup {
    path: PathBuf,
    /// The root of the freezer's hierarchy, with cgroup v1.
    v1_root: Option<PathBuf>,
}

/// The pods' cgroups by UID. `None` if the kubelet has not started yet, or makes no cgroups for pods.
pub fn of_pods(paths: &Paths) -> Option<BTreeMap<String, Cgroup>> {
    let v1_root = Some(paths.at("/sys/fs/cgroup/freezer")).filter(|root| root.exists());
    let root = v1_root.clone().unwrap_or(paths.at("/sys/fs/cgroup"));
    let mut pods = BTreeMap::new();
    // A Guaranteed pod is directly in `kubepods`, and another is in the cgroup of its class.
    for outer in kubepods(root)?.iter().flat_map(|root| children(root)) {
        let candidates = match pod_uid(&outer) {
            Some(_) => vec![outer],
            None => children(&outer).collect(),
        };
        pods.extend(candidates.into_iter().filter_map(|path| {
            let v1_root = v1_root.clone();
            Some((pod_uid(&path)?, Cgroup { path, v1_root }))
        }));
    }
    Some(pods)
}

pub fn are_turned_off(paths: &Paths) -> bool {
    kubelet_settings::read(paths).cgroups_per_qos == Some(false)
}

/// There are two after a change of the cgroup driver.
fn kubepods(root: PathBuf) -> Option<Vec<PathBuf>> {
    let mut level = vec![root];
    for _ in 0..MAX_DEPTH {
        let below = level.iter().flat_map(|parent| children(parent));
        let (found, others): (Vec<_>, _) = below.partition(|path| name(path) == Some("kubepods"));
        if !found.is_empty() {
            return Some(found);
        }
        level = others;
    }
    None
}

fn children(parent: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    readable_entries(parent)
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
}

/// The kubelet's name for a cgroup. The name of a systemd slice repeats those of its parents.
fn name(path: &Path) -> Option<&str> {
    let name = path.file_name()?.to_str()?;
    let slice = name.strip_suffix(".slice");
    slice.map_or(Some(name), |slice| slice.rsplit('-').next())
}

fn pod_uid(path: &Path) -> Option<String> {
    Some(name(path)?.strip_prefix("pod")?.replace('_', "-"))
}

impl Cgroup {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Thawing one of these has no effect while the pod's own cgroup is frozen.
    pub fn containers(&self) -> Vec<Cgroup> {
        let container = |path| Cgroup {
            path,
            v1_root: self.v1_root.clone(),
        };
        children(&self.path).map(container).collect()
    }

    /// Whether every process has stopped, which takes a while after [`Cgroup::freeze`].
    pub fn is_frozen(&self) -> bool {
        match self.v1_root {
            Some(_) => self.has_line("freezer.state", "FROZEN"),
            None => self.has_line("cgroup.events", "frozen 1"),
        }
    }

    /// Whether this cgroup was told to freeze, and not only one above it.
    pub fn freezes_itself(&self) -> bool {
        match self.v1_root {
            Some(_) => self.has_line("freezer.self_freezing", "1"),
            None => self.has_line("cgroup.freeze", "1"),
        }
    }

    fn has_line(&self, file: &str, wanted: &str) -> bool {
        let text = text_or_empty(&self.path.join(file));
        text.lines().any(|line| line == wanted)
    }

    pub fn freeze(&self) -> io::Result<()> {
        self.set("FROZEN", "1")
    }

    pub fn thaw(&self) -> io::Result<()> {
        self.set("THAWED", "0")
    }

    /// Freezes a pod and, with cgroup v2, each of its containers. systemd thaws a pod's slice when it stops one container's scope.
    pub fn freeze_with_containers(&self) -> io::Result<()> {
        self.freeze()?;
        self.for_v2_containers(Cgroup::freeze)
    }

    pub fn thaw_with_containers(&self) -> io::Result<()> {
        self.for_v2_containers(Cgroup::thaw)?;
        self.thaw()
    }

    /// A container may end meanwhile.
    fn for_v2_containers(&self, change: fn(&Cgroup) -> io::Result<()>) -> io::Result<()> {
        if self.v1_root.is_some() {
            return Ok(());
        }
        self.containers()
            .iter()
            .try_for_each(|container| match change(container) {
                Err(error) if container.freezer().exists() => Err(error),
                Ok(()) | Err(_) => Ok(()),
            })
    }

    /// False if the hierarchy is mounted read-only or has no freezer. The pod may have ended since it was found.
    pub fn can_freeze(&self) -> bool {
        fs::File::options().write(true).open(self.freezer()).is_ok() || !self.path.exists()
    }

    fn set(&self, v1: &str, v2: &str) -> io::Result<()> {
        fs::write(self.freezer(), if self.v1_root.is_some() { v1 } else { v2 })
    }

    fn freezer(&self) -> PathBuf {
        match self.v1_root {
            Some(_) => self.path.join("freezer.state"),
            None => self.path.join("cgroup.freeze"),
        }
    }

    /// Kills the processes without letting them run again. The cgroup stays frozen. They are killed even if it cannot be frozen.
    pub fn kill(&self) -> io::Result<()> {
        let frozen = self.freeze();
        for process in self.processes() {
            // With cgroup v1, a frozen process dies only once it has left. Both calls fail for one that has exited.
            if let (Ok(()), Some(root)) = (kill(process, Signal::SIGKILL), &self.v1_root) {
                let _ = fs::write(root.join("cgroup.procs"), process.to_string());
            }
        }
        frozen
    }

    pub fn processes(&self) -> Vec<Pid> {
        let mut unread = vec![self.path.clone()];
        let mut found = Vec::new();
        while let Some(path) = unread.pop() {
            let listed = fs::read_to_string(path.join("cgroup.procs")).unwrap_or_default();
            // A process of another PID namespace is listed as 0.
            let ids = listed.lines().filter_map(|line| line.parse().ok());
            found.extend(ids.filter(|id| *id > 0).map(Pid::from_raw));
            unread.extend(children(&path));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;
    use std::time::Duration;

    #[test]
    fn pods_are_found_with_each_driver_class_and_version() {
        for path in [
            "kubepods.slice/kubepods-poda_b.slice/cri-containerd-1.scope",
            "kubepods.slice/kubepods-burstable.slice/kubepods-burstable-poda_b.slice",
            "own.slice/own-kubepods.slice/own-kubepods-poda_b.slice",
            "freezer/kubepods/besteffort/poda-b/1",
        ] {
            let (_root, paths) = temp_paths();
            let root = paths.at("/sys/fs/cgroup");
            fs::create_dir_all(root.join("system.slice/podman.service")).unwrap();
            assert!(of_pods(&paths).is_none());
            fs::create_dir_all(root.join(path)).unwrap();
            let found = Vec::from_iter(of_pods(&paths).unwrap().into_keys());
            assert_eq!(found, ["a-b"], "{path}");
        }
    }

    /// Tries each version of cgroups that this machine has.
    #[test]
    #[ignore = "needs root"]
    fn a_writer_is_frozen_thawed_and_killed() {
        let roots = ["", "unified", "freezer"].map(|name| Path::new("/sys/fs/cgroup").join(name));
        let roots = Vec::from_iter(
            roots
                .iter()
                .filter(|root| root.join("cgroup.procs").exists()),
        );
        assert!(!roots.is_empty());
        for root in roots {
            let pod = Cgroup {
                path: root.join(format!("quorate-test-{}", std::process::id())),
                v1_root: root.ends_with("freezer").then(|| root.clone()),
            };
            let container = pod.path.join("container");
            let file = tempfile::tempfile().unwrap();
            fs::create_dir_all(&container).unwrap();
            let script = "echo $$ > cgroup.procs; for i in $(seq 2000); do echo; sleep 0.01; done";
            let mut shell = std::process::Command::new("sh");
            shell.args(["-c", script]).current_dir(&container);
            let mut writer = shell.stdout(file.try_clone().unwrap()).spawn().unwrap();
            let written = || {
                std::thread::sleep(Duration::from_millis(300));
                file.metadata().unwrap().len()
            };
            let mut frozen_at = 0;
            for _ in 0..2 {
                pod.thaw_with_containers().unwrap();
                assert!((0..30).any(|_| written() > frozen_at), "{root:?}");
                pod.freeze_with_containers().unwrap();
                frozen_at = written();
                if pod.v1_root.is_none() {
                    // As systemd does.
                    pod.thaw().unwrap();
                }
                assert_eq!(written(), frozen_at, "{root:?}");
            }
            pod.kill().unwrap();
            assert!(!writer.wait().unwrap().success());
            assert_eq!(written(), frozen_at, "{root:?}");
            fs::remove_dir(&container)
                .and(fs::remove_dir(&pod.path))
                .unwrap();
        }
    }
}
