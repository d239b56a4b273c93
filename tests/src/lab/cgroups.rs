//! Gives each host its own cgroup in every hierarchy, so that the pod cgroups of two hosts never collide.
//!
//! Works with cgroup v1 (pure or hybrid) and with v2.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::layout::Layout;
use super::machine;
use super::wait::eventually;

const ROOT: &str = "/sys/fs/cgroup";
const FREEZER: &str = "freezer.state";
/// systemd-nspawn refuses to set up v1 hierarchies without these.
const WANTED_V1: &[&str] = &["net_cls", "net_prio", "perf_event", "hugetlb"];

/// Joins each given cgroup, then executes the command after `--`. The script is fixed and takes its parameters as
/// arguments, so no input is interpreted as shell code.
const ENTER: &str = r#"while [ "$1" != -- ]; do echo $$ > "$1/cgroup.procs" || exit 125; shift; done; shift; exec "$@""#;

/// Whether the machine has only cgroup v2.
pub(super) fn unified() -> bool {
    Path::new(ROOT).join("cgroup.controllers").exists()
}

/// Mounts the v1 hierarchies that systemd-nspawn requires.
pub(super) fn prepare_machine() -> Result<()> {
    if unified() {
        return Ok(());
    }
    for controller in WANTED_V1 {
        let dir = Path::new(ROOT).join(controller);
        if !dir.join("cgroup.procs").exists() {
            fs::create_dir_all(&dir)?;
            let dir = dir.to_string_lossy();
            machine::run("mount", ["-t", "cgroup", "-o", controller, "cgroup", &dir])?;
        }
    }
    Ok(())
}

/// The cgroups of one host.
#[derive(Debug)]
pub(super) struct Cgroups {
    groups: Vec<PathBuf>,
}

impl Cgroups {
    /// Creates the cgroups below those of this process. Their paths are written to `list` first, so that another
    /// process can remove them.
    pub(super) fn make(layout: &Layout, name: &str, list: &Path) -> Result<Self> {
        let scoped = layout.scoped(name);
        let groups = if unified() {
            // Directly below the root, because a cgroup that has processes cannot delegate controllers.
            vec![Path::new(ROOT).join(scoped)]
        } else {
            let own = fs::read_to_string("/proc/self/cgroup")?;
            own.lines()
                .filter_map(own_group)
                .filter(|group| group.is_dir())
                .map(|group| group.join(&scoped))
                .collect()
        };
        let lines: Vec<_> = groups.iter().map(|group| group.to_string_lossy()).collect();
        fs::write(list, lines.join("\n"))?;
        for group in &groups {
            make_group(group).with_context(|| format!("cannot create {}", group.display()))?;
        }
        Ok(Self { groups })
    }

    /// Loads the cgroups that a host was given earlier, possibly by another process.
    pub(super) fn listed(list: &Path) -> Result<Self> {
        let lines = match fs::read_to_string(list) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            lines => lines.with_context(|| format!("cannot read {}", list.display()))?,
        };
        Ok(Self {
            groups: lines.lines().map(PathBuf::from).collect(),
        })
    }

    /// A command that runs in these cgroups; the caller adds program and arguments.
    pub(super) fn enter(&self) -> Command {
        enter(&self.groups)
    }

    /// Like [`Self::enter`], for a command that joins a booted host. In the hierarchies that systemd manages, it must
    /// join the child cgroup that systemd-nspawn has created.
    pub(super) fn enter_later(&self) -> Result<Command> {
        let mut groups = self.groups.clone();
        for group in &mut groups {
            let payload = group.join("payload");
            if payload.is_dir() {
                *group = payload.join("lab-exec");
                fs::create_dir_all(&*group)?;
            }
        }
        Ok(enter(&groups))
    }

    /// Freezes or thaws all of the host's processes.
    pub(super) fn freeze(&self, frozen: bool) -> Result<()> {
        let (file, value) = match (unified(), frozen) {
            (true, true) => ("cgroup.freeze", "1"),
            (true, false) => ("cgroup.freeze", "0"),
            (false, true) => (FREEZER, "FROZEN"),
            (false, false) => (FREEZER, "THAWED"),
        };
        self.set(file, value)
    }

    /// Thaws the host and its containers, which runc freezes for a moment when it changes them. In cgroup v1, a frozen process
    /// does not die.
    pub(super) fn thaw_all(&self) {
        let freezers = self.groups.iter().filter(|it| it.join(FREEZER).exists());
        freezers.for_each(|it| thaw_tree(it));
    }

    fn set(&self, name: &str, value: &str) -> Result<()> {
        let mut files = self.groups.iter().map(|group| group.join(name));
        let file = files.find(|file| file.exists());
        let file = file.with_context(|| format!("no {name} in the host's cgroups"))?;
        fs::write(&file, value).with_context(|| format!("cannot write {}", file.display()))
    }

    /// The PIDs of the host's processes in the machine's namespace. Every process is in all hierarchies, so one is
    /// enough.
    pub(super) fn processes(&self) -> Vec<i32> {
        let mut pids = Vec::new();
        for group in self.groups.iter().take(1) {
            collect_processes(group, &mut pids);
        }
        pids
    }

    /// Gives the pods that run one of these programs the weight of a request for a whole core. The processes may end at any time.
    pub(super) fn favor_pods_of(&self, programs: &[&str]) {
        let (file, whole_core) = match unified() {
            true => ("cpu.weight", "100"),
            false => ("cpu.shares", "1024"),
        };
        let groups = self.groups.iter().filter(|it| it.join(file).exists());
        for container in groups.flat_map(|group| running(group, programs)) {
            if container.to_string_lossy().contains("kubepods") {
                let pod_weight = container.with_file_name(file);
                drop(fs::write(pod_weight, whole_core));
            }
        }
    }

    /// Removes the cgroups, waiting until the kernel has emptied them.
    pub(super) fn remove(&self) -> Result<()> {
        for group in &self.groups {
            let what = format!("{} to be empty", group.display());
            eventually(Duration::from_secs(10), &what, || {
                remove_tree(group).map(Some)
            })?;
        }
        Ok(())
    }
}

fn enter(groups: &[PathBuf]) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", ENTER, "enter"]).args(groups).arg("--");
    command
}

/// The folder of one line of /proc/self/cgroup: `9:name=systemd:/path`.
fn own_group(line: &str) -> Option<PathBuf> {
    let mut fields = line.splitn(3, ':').skip(1);
    let controllers = fields.next()?;
    let path = fields.next()?;
    let hierarchy = match controllers {
        "" => "unified",
        named => named.strip_prefix("name=").unwrap_or(named),
    };
    let group = Path::new(ROOT).join(hierarchy);
    Some(group.join(path.trim_start_matches('/')))
}

fn make_group(group: &Path) -> Result<()> {
    fs::create_dir_all(group)?;
    // A cpuset accepts no process until it has CPUs and memory nodes, and its children must inherit them.
    for file in ["cpuset.cpus", "cpuset.mems"] {
        let own = group.join(file);
        if !unified() && own.exists() {
            let above = group.with_file_name(file);
            fs::write(&own, fs::read(above)?)?;
            fs::write(group.join("cgroup.clone_children"), "1")?;
        }
    }
    Ok(())
}

fn collect_processes(group: &Path, pids: &mut Vec<i32>) {
    let listed = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
    pids.extend(listed.lines().filter_map(|pid| pid.parse::<i32>().ok()));
    for entry in fs::read_dir(group).into_iter().flatten().flatten() {
        if entry.path().is_dir() {
            collect_processes(&entry.path(), pids);
        }
    }
}

/// The cgroups in this tree that have a process of one of the programs.
fn running(group: &Path, programs: &[&str]) -> Vec<PathBuf> {
    let is_wanted = |pid: &str| {
        let name = fs::read_to_string(format!("/proc/{pid}/comm"));
        name.is_ok_and(|name| programs.contains(&name.trim_end()))
    };
    let entries = fs::read_dir(group).into_iter().flatten().flatten();
    let children = entries.filter(|it| it.file_type().is_ok_and(|it| it.is_dir()));
    let mut found = Vec::from_iter(children.flat_map(|it| running(&it.path(), programs)));
    let listed = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
    if listed.lines().any(is_wanted) {
        found.push(group.to_owned());
    }
    found
}

/// An error means that the cgroup is gone.
fn thaw_tree(group: &Path) {
    drop(fs::write(group.join(FREEZER), "THAWED"));
    let entries = fs::read_dir(group).into_iter().flatten().flatten();
    let children = entries.map(|it| it.path()).filter(|it| it.is_dir());
    children.for_each(|it| thaw_tree(&it));
}

/// Removes cgroups with rmdir, leaves first. Their files cannot be deleted.
fn remove_tree(group: &Path) -> Result<()> {
    if !group.is_dir() {
        return Ok(());
    }
    for entry in fs::read_dir(group)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_tree(&path)?;
        }
    }
    fs::remove_dir(group).with_context(|| format!("cannot remove {}", group.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_folder_of_each_kind_of_hierarchy() {
        let folder = |line| own_group(line).unwrap().to_string_lossy().into_owned();
        assert_eq!(folder("4:memory:/a/b"), "/sys/fs/cgroup/memory/a/b");
        assert_eq!(folder("9:name=systemd:/"), "/sys/fs/cgroup/systemd/");
        assert_eq!(folder("2:cpu,cpuacct:/x"), "/sys/fs/cgroup/cpu,cpuacct/x");
        assert_eq!(folder("0::/"), "/sys/fs/cgroup/unified/");
    }
}
