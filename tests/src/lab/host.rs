//! Creates and boots one host.

mod background;
mod disks;
mod exec;
mod faults;
mod files;
mod forward;
mod nspawn;
pub(super) mod qemu;

pub use background::Background;
pub(super) use disks::copy_folder;
pub use exec::Output;

use std::fmt;
use std::fs::{self, File};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use nix::mount::{MsFlags, mount};

use super::cgroups::Cgroups;
use super::layout::Layout;
use super::network;
use super::processes::{Process, init_of, supervisors_below};
use super::shared::Shared;
use super::sweep;
use super::wait::eventually;

/// The settings of a host's systemd.
const MANAGER: &str = "[Manager]
# The lab's pods and containerd's shims ignore SIGTERM, and a reboot would wait 90 s for each.
DefaultTimeoutStopSec=15s
# The hosts share two cores. Timers that fire together, and one thread in each program in Go, save most of their context switches.
TimerSlackNSec=1ms
DefaultEnvironment=GOMAXPROCS=1
";
const BOOT: Duration = Duration::from_secs(180);
/// Under emulation. The first boot includes the commands in the user data.
const VIRTUAL_BOOT: Duration = Duration::from_secs(600);
/// The overlayfs upper and work directories of a host.
const UPPER: &str = "up";
pub(super) const WORK: &str = "work";
/// The directories that hold what a host has written.
pub(super) const LAYERS: [&str; 3] = [UPPER, "containerd", "kubelet"];

/// A host of the lab. Clones are the same host; it is removed when its [`Lab`](super::Lab) is dropped.
#[derive(Clone)]
pub struct Host(Arc<Inner>);

struct Inner {
    shared: Arc<Shared>,
    name: String,
    ip: Ipv4Addr,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// systemd-nspawn or QEMU, if this process started it: it must be waited for.
    child: Option<Child>,
    supervisor: Option<Process>,
    init: Option<Process>,
    /// Whether the host is disconnected. This persists across power cuts.
    cut: bool,
}

impl Host {
    /// A handle for a host in the lab's record, which this or another process created.
    pub(super) fn existing(shared: Arc<Shared>, name: &str, ip: Ipv4Addr) -> Self {
        let name = name.to_owned();
        let state = Mutex::default();
        Self(Arc::new(Inner {
            shared,
            name,
            ip,
            state,
        }))
    }

    /// The handles of all hosts in the lab's record.
    pub(super) fn all(shared: &Arc<Shared>) -> Vec<Self> {
        let host = |(name, ip): (String, _)| Host::existing(Arc::clone(shared), &name, ip);
        shared.hosts().into_iter().map(host).collect()
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub fn ip(&self) -> Ipv4Addr {
        self.0.ip
    }

    pub fn ip6(&self) -> Ipv6Addr {
        network::ipv6_of(self.0.ip)
    }

    /// The host's disk as the machine sees it, to read or change while the host is off. For a virtual machine, it has only disk images.
    pub fn disk(&self) -> PathBuf {
        self.layout().root(self.name())
    }

    /// Lays out a fresh disk over the base root.
    pub(super) fn make_disk(&self) -> Result<()> {
        let dir = self.dir();
        for folder in LAYERS.into_iter().chain([WORK, "root"]) {
            fs::create_dir_all(dir.join(folder))?;
        }
        self.mount_disk()?;
        let etc = self.disk().join("etc");
        let uuid = fs::read_to_string("/proc/sys/kernel/random/uuid")?;
        fs::write(etc.join("machine-id"), uuid.replace('-', ""))?;
        fs::write(etc.join("hostname"), format!("{}\n", self.name()))?;
        // No resolver listens there, so queries fail fast. The kubelet and CoreDNS do not start without the file.
        let resolver = format!("nameserver {}\n", network::GATEWAY);
        fs::write(etc.join("resolv.conf"), resolver)?;
        let manager = etc.join("systemd/system.conf.d");
        fs::create_dir_all(&manager)?;
        fs::write(manager.join("lab.conf"), MANAGER)?;
        Ok(())
    }

    /// Mounts the existing layers as the host's root file system.
    pub(super) fn mount_disk(&self) -> Result<()> {
        let dir = self.dir();
        let options = format!(
            "lowerdir={},upperdir={},workdir={}",
            self.0.shared.base.display(),
            dir.join(UPPER).display(),
            dir.join(WORK).display()
        );
        let options = match self.0.shared.syncs.load(Ordering::Relaxed) {
            true => options,
            false => format!("{options},volatile"),
        };
        let overlay = Some("overlay");
        mount(
            overlay,
            &self.disk(),
            overlay,
            MsFlags::empty(),
            Some(options.as_str()),
        )
        .with_context(|| format!("{self}: cannot mount its disk"))
    }

    /// Powers the host on, and waits until systemd has finished booting.
    pub fn boot(&self) -> Result<()> {
        self.start()
            .with_context(|| format!("{self}: cannot boot"))?;
        let console = self.layout().console(self.name());
        let limit = match qemu::is_virtual(self) {
            true => VIRTUAL_BOOT,
            false => BOOT,
        };
        let up = eventually(limit, &format!("{self} to be up"), || {
            if let Some(status) = self.child_ended()? {
                return Ok(Some(Err(anyhow!("{self}: its supervisor ended: {status}"))));
            }
            let answer = self.run(["systemctl", "is-system-running"])?;
            match answer.stdout.trim() {
                "running" | "degraded" => Ok(Some(Ok(()))),
                "starting" if self.waits_only_for_etcd()? => Ok(Some(Ok(()))),
                other => bail!("systemd says {other:?} {}", answer.stderr.trim()),
            }
        });
        up.and_then(|up| up).with_context(|| {
            format!(
                "its console is in {}:\n{}",
                console.display(),
                tail(&console)
            )
        })
    }

    /// Debian's unit of etcd does not finish starting without a quorum.
    fn waits_only_for_etcd(&self) -> Result<bool> {
        let jobs = self.run(["systemctl", "list-jobs", "--no-legend"])?.stdout;
        let running = jobs.lines().filter(|it| it.ends_with("running"));
        Ok(running
            .map(|it| it.split_whitespace().nth(1))
            .eq([Some("etcd.service")]))
    }

    fn start(&self) -> Result<()> {
        ensure!(!self.running(), "it is running already");
        let layout = self.layout();
        // As after a power-on, no connection, route or firewall rule remains.
        self.power_off()?;
        let cgroups = Cgroups::make(layout, self.name(), &self.cgroup_list())?;
        let console = File::create(layout.console(self.name()))?;
        let mut command = cgroups.enter();
        if qemu::is_virtual(self) {
            network::plug_tap(layout, self.name())?;
            qemu::complete(&mut command, self)?;
        } else {
            network::plug(layout, self.name(), self.ip())?;
            nspawn::complete(&mut command, self, &self.0.shared.shares());
        }
        network::set_link(layout, self.name(), !self.state().cut)?;
        command.stdin(Stdio::null());
        command.stdout(console.try_clone()?).stderr(console);
        let child = command.spawn().context("cannot start its supervisor")?;
        let pid = i32::try_from(child.id())?;
        let mut state = self.state();
        state.supervisor = Process::of(pid);
        state.child = Some(child);
        state.init = None;
        Ok(())
    }

    pub fn running(&self) -> bool {
        self.supervisor().is_some()
    }

    /// Reaps the supervisor after something else has killed it.
    pub(super) fn reap(&self) {
        if let Some(mut child) = self.state().child.take() {
            // An error means that it was already reaped.
            drop(child.wait());
        }
    }

    /// Releases the host's network and cgroups once its processes are gone.
    pub(super) fn power_off(&self) -> Result<()> {
        let mut state = self.state();
        state.init = None;
        state.supervisor = None;
        drop(state);
        self.reap();
        network::unplug(self.layout(), self.name())?;
        let cgroups = self.cgroups()?;
        sweep::kill_leftovers(&cgroups)?;
        cgroups.remove()
    }

    /// The host's init process, as seen from the machine.
    pub(super) fn init(&self) -> Result<Process> {
        let supervisor = self.supervisor();
        let mut state = self.state();
        if !state.init.is_some_and(Process::alive) {
            // A reboot from inside starts a new init under the same supervisor.
            state.init = supervisor.and_then(init_of);
        }
        state.init.with_context(|| format!("{self} is not running"))
    }

    pub(super) fn cgroups(&self) -> Result<Cgroups> {
        Cgroups::listed(&self.cgroup_list())
    }

    pub(super) fn supervisor(&self) -> Option<Process> {
        let mut state = self.state();
        if !state.supervisor.is_some_and(Process::alive) {
            state.supervisor = supervisors_below(&self.disk()).first().copied();
        }
        state.supervisor
    }

    fn child_ended(&self) -> Result<Option<std::process::ExitStatus>> {
        let mut state = self.state();
        Ok(state
            .child
            .as_mut()
            .map(Child::try_wait)
            .transpose()?
            .flatten())
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.0.shared
    }

    fn state(&self) -> MutexGuard<'_, State> {
        crate::locked(&self.0.state)
    }

    pub(super) fn layout(&self) -> &Layout {
        &self.0.shared.layout
    }

    pub(super) fn dir(&self) -> PathBuf {
        self.layout().host_dir(self.name())
    }

    fn cgroup_list(&self) -> PathBuf {
        self.dir().join("cgroups")
    }
}

/// Does the same on all hosts at once.
pub fn each(hosts: &[Host], work: impl Fn(&Host) -> Result<()> + Sync) -> Result<()> {
    std::thread::scope(|scope| {
        let tasks = Vec::from_iter(hosts.iter().map(|it| (it, scope.spawn(|| work(it)))));
        tasks.into_iter().try_for_each(|(host, task)| {
            task.join()
                .unwrap_or_else(|_| bail!("the work on {host} has panicked"))
        })
    })
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Host({} {})", self.name(), self.ip())
    }
}

fn tail(console: &Path) -> String {
    let bytes = fs::read(console).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(15)..].join("\n")
}
