//! Opens a lab, creates its hosts, and removes them on drop.

use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use nix::fcntl::Flock;

use super::apt::{self, Debian};
use super::host::{Host, copy_folder, each, qemu};
use super::layout::Layout;
use super::saved::{self, SavedLab};
use super::shared::Shared;
use super::storage;
use super::sweep::sweep;
use super::{base, cgroups, cloud_image, journals, lock, network};
use crate::locked;

/// A lab. It holds a lock so that tests do not disturb each other, and removes its hosts on drop.
pub struct Lab {
    shared: Arc<Shared>,
    hosts: Mutex<Vec<Host>>,
    release: Debian,
    keep: bool,
    _locks: Vec<Flock<File>>,
}

impl Lab {
    /// This machine's address on the lab's network.
    pub const GATEWAY: std::net::Ipv4Addr = super::network::GATEWAY;
    /// A directory that all containers of the lab can write to, like a network file system that no partition affects.
    pub const STORAGE: &str = super::layout::STORAGE;

    /// Downloads the root file system that the hosts boot from, without taking a lab, and returns its path.
    pub fn download() -> Result<PathBuf> {
        base::prepare(Debian::Bookworm)
    }

    /// Opens an empty lab. Waits for other tests, and removes what crashed runs left.
    pub fn open() -> Result<Self> {
        Self::open_on(Debian::Bookworm)
    }

    /// Like [`Self::open`], for benchmarks of work that waits for the disk. Other labs ignore `fsync`: their hosts share one disk, so one
    /// host's downloads would stall another's etcd, and a host's power cut leaves the machine's page cache intact anyway.
    pub fn open_with_syncs() -> Result<Self> {
        let lab = Self::open()?;
        lab.shared.syncs.store(true, Ordering::Relaxed);
        Ok(lab)
    }

    /// Like [`Self::open`], with hosts of this release.
    pub fn open_on(release: Debian) -> Result<Self> {
        let taken = lock::several(&Layout::from_env()?, Layout::labs_taken())?;
        let (layouts, locks): (Vec<_>, _) = taken.into_iter().unzip();
        for layout in &layouts {
            sweep(layout).context("cannot remove what an earlier run left")?;
        }
        let first = layouts.into_iter().next().context("no lab was taken")?;
        Self::with(first, release, locks)
    }

    /// The lab with the hosts another process left running (`lab up`, `QUORATE_LAB_KEEP=1`).
    pub fn attach() -> Result<Self> {
        let layout = Layout::from_env()?;
        let lock = lock::prepare(&layout)?;
        Self::with(layout, Debian::Bookworm, vec![lock])
    }

    /// Removes all hosts of the lab, including those of other processes.
    pub fn clean() -> Result<()> {
        let layout = Layout::from_env()?;
        let numbered =
            (1..).map_while(|it| layout.numbered(it).ok().filter(|it| it.dir().exists()));
        for layout in [layout.clone()].into_iter().chain(numbered) {
            let _lock = lock::prepare(&layout)?;
            sweep(&layout)?;
        }
        Ok(())
    }

    /// The existing hosts. Takes no lock, so it works while the lab is in use.
    pub fn inspect() -> Result<Vec<Host>> {
        let layout = Layout::from_env()?;
        let shared = Shared::new(layout, PathBuf::new())?;
        Ok(Host::all(&Arc::new(shared)))
    }

    fn with(layout: Layout, release: Debian, locks: Vec<Flock<File>>) -> Result<Self> {
        let base = base::prepare(release)?;
        let making = lock::shared_resource(&layout, &layout.home().join("machine"))?;
        cgroups::prepare_machine().context("cannot prepare the machine's cgroups")?;
        network::make_switch(&layout).context("cannot create the lab's network")?;
        drop(making);
        storage::prepare(&layout)?;
        let shared = Arc::new(Shared::new(layout, base)?);
        let hosts = Host::all(&shared);
        let keep = Layout::keep();
        Ok(Self {
            shared,
            hosts: Mutex::new(hosts),
            release,
            keep,
            _locks: locks,
        })
    }

    /// A new host, up and running, at the next free address.
    pub fn host(&self, name: &str) -> Result<Host> {
        self.only(&[(name, None)])
    }

    /// A new host at that address of 10.77.0.0/24.
    pub fn host_at(&self, name: &str, ip: Ipv4Addr) -> Result<Host> {
        self.only(&[(name, Some(ip))])
    }

    /// Several new hosts, booted at the same time.
    pub fn hosts(&self, names: &[&str]) -> Result<Vec<Host>> {
        let wanted: Vec<_> = names.iter().map(|name| (*name, None)).collect();
        self.add(&wanted)
    }

    /// [`Self::STORAGE`], as the machine sees it.
    pub fn storage(&self) -> PathBuf {
        self.shared.layout.storage()
    }

    /// Cuts the power of all hosts, and saves their disks, their names and their storage in `folder`.
    pub fn save(&self, folder: &Path) -> Result<()> {
        let running = Vec::from_iter(self.all().into_iter().filter(Host::running));
        each(&running, Host::power_cut)?;
        each(&self.all(), |host| host.save_disk(folder))?;
        copy_folder(&self.storage(), &folder.join(saved::STORAGE))?;
        let saved = SavedLab {
            record: self.shared.record(),
            release: self.release,
            syncs: self.shared.syncs.load(Ordering::Relaxed),
            shares: self.shared.shares().clone(),
        };
        saved.write(folder)
    }

    /// Opens a lab with copies of the hosts that are saved in `folder`. They have no power yet.
    pub fn restore(folder: &Path) -> Result<Self> {
        let saved = SavedLab::read(folder)?;
        let lab = Self::open_on(saved.release)?;
        lab.shared.syncs.store(saved.syncs, Ordering::Relaxed);
        *lab.shared.shares() = saved.shares;
        let hosts = saved.record.hosts.iter();
        let wanted = Vec::from_iter(hosts.map(|(name, ip)| (name.as_str(), Some(*ip))));
        let hosts = lab.create(&wanted, Host::make_disk)?;
        each(&hosts, |host| host.restore_disk(folder))?;
        storage::restore(&lab.shared.layout, &folder.join(saved::STORAGE))?;
        for (name, addresses) in &saved.record.aliases {
            lab.alias(name, addresses)?;
        }
        Ok(lab)
    }

    /// A new virtual machine of the lab's release, whose cloud-init has run `user_data`. It has neither the lab's names nor its shares.
    ///
    /// Unless `QUORATE_LAB_KEEP` is set, it loses power when the thread that booted it ends.
    pub fn virtual_machine(&self, name: &str, user_data: &str) -> Result<Host> {
        let image = cloud_image::prepare(self.release)?;
        let make_disks = |host: &Host| qemu::make_disks(host, &image, user_data);
        let host = self.create(&[(name, None)], make_disks)?.pop();
        let host = host.context("no host was created")?;
        host.boot()?;
        Ok(host)
    }

    /// Makes all hosts resolve `name` to these addresses, replacing any earlier ones.
    pub fn alias(&self, name: &str, addresses: &[IpAddr]) -> Result<()> {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
        ensure!(
            !name.is_empty() && name.chars().all(plain),
            "not a host name: {name:?}"
        );
        self.shared.change(|record| {
            record.aliases.insert(name.to_owned(), addresses.to_vec());
            Ok(())
        })
    }

    /// Mounts a directory of the machine read-only in every host that boots from now on.
    pub fn share(&self, local: &Path, inside: &Path) -> Result<()> {
        let local =
            fs::canonicalize(local).with_context(|| format!("cannot share {}", local.display()))?;
        let plain =
            |path: &Path| path.is_absolute() && !path.to_string_lossy().contains([':', '\\']);
        ensure!(
            plain(&local) && plain(inside),
            "cannot share a path with : or \\, or a relative one"
        );
        self.shared.shares().push((local, inside.to_owned()));
        Ok(())
    }

    /// A folder with these Debian packages and all they need that a fresh host lacks.
    pub fn debs(&self, names: &[&str]) -> Result<PathBuf> {
        apt::with_dependencies(self.release, names)
    }

    /// Runs a command of the machine in the lab's network, beside the hosts (at 10.77.0.1).
    pub fn run_beside_hosts(&self, args: &[&str]) -> Result<String> {
        network::run_on_switch(&self.shared.layout, args)
    }

    /// Runs `work` in the lab's network. The sockets and threads that it creates stay in that network.
    pub fn beside_hosts<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T> {
        network::on_switch(&self.shared.layout, work)
    }

    pub fn switch(&self) -> network::Switch {
        network::Switch(self.shared.layout.clone())
    }

    /// All hosts that still exist.
    pub fn all(&self) -> Vec<Host> {
        let hosts = locked(&self.hosts);
        let there = |host: &&Host| self.shared.has(host.name());
        hosts.iter().filter(there).cloned().collect()
    }

    pub fn find(&self, name: &str) -> Result<Host> {
        let found = self.all().into_iter().find(|host| host.name() == name);
        found.with_context(|| format!("the lab has no host {name}"))
    }

    /// Keeps the hosts running after this process exits.
    pub fn keep(&mut self) {
        self.keep = true;
    }

    fn only(&self, wanted: &[(&str, Option<Ipv4Addr>)]) -> Result<Host> {
        let mut hosts = self.add(wanted)?;
        hosts.pop().context("no host was created")
    }

    fn create(
        &self,
        wanted: &[(&str, Option<Ipv4Addr>)],
        make_disk: impl Fn(&Host) -> Result<()>,
    ) -> Result<Vec<Host>> {
        let mut hosts = Vec::new();
        // Create all disks first, so that every host knows all names at its first boot.
        self.shared.change(|record| {
            for (name, ip) in wanted {
                let ip = record.add(name, *ip)?;
                let host = Host::existing(Arc::clone(&self.shared), name, ip);
                make_disk(&host)?;
                hosts.push(host);
            }
            Ok(())
        })?;
        let mut known = locked(&self.hosts);
        // An earlier host of the same name may have had another address.
        known.retain(|old| hosts.iter().all(|new| new.name() != old.name()));
        known.extend(hosts.iter().cloned());
        Ok(hosts)
    }

    fn add(&self, wanted: &[(&str, Option<Ipv4Addr>)]) -> Result<Vec<Host>> {
        let hosts = self.create(wanted, Host::make_disk)?;
        each(&hosts, Host::boot)?;
        Ok(hosts)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if self.keep {
            return;
        }
        // Always save them, because a test that returns an error does not panic.
        if let Err(error) = journals::save(&self.shared.layout, &self.all()) {
            eprintln!("lab: cannot save the hosts' journals: {error:#}");
        }
        if let Err(error) = sweep(&self.shared.layout) {
            eprintln!("lab: cannot remove the hosts: {error:#}");
        }
        for host in locked(&self.hosts).drain(..) {
            host.reap();
        }
    }
}
