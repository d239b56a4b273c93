//! Host faults: power cuts, network partitions and pauses.

use std::time::Duration;

use anyhow::{Context, Result};

use super::Host;
use super::qemu;
use crate::lab::network;
use crate::lab::sweep;
use crate::lab::wait::eventually;

const SHUTDOWN: Duration = Duration::from_secs(100);

impl Host {
    /// Kills all of the host's processes at once, without notifying any peer. The disk is kept.
    pub fn power_cut(&self) -> Result<()> {
        let cut = || -> Result<()> {
            let supervisor = self.supervisor().context("it is not running")?;
            // Disconnect first, because the kernel would close the killed processes' connections, which a power cut
            // does not.
            network::set_link(self.layout(), self.name(), false)?;
            sweep::stop(supervisor, &[self.cgroups()?])?;
            self.power_off()
        };
        cut().with_context(|| format!("{self}: cannot cut its power"))
    }

    /// Shuts down in order, as `systemctl poweroff` does.
    pub fn shut_down(&self) -> Result<()> {
        self.end_by("poweroff")
    }

    /// Reboots in order. A container that reboots by itself (`systemctl reboot` inside) powers off instead,
    /// and [`Host::boot`] brings it back.
    pub fn reboot(&self) -> Result<()> {
        match qemu::is_virtual(self) {
            true => self.shut_down()?,
            false => self.end_by("reboot")?,
        }
        self.boot()
    }

    /// Waits until a reboot from inside has powered the host off.
    pub fn wait_off(&self, timeout: Duration) -> Result<()> {
        let what = format!("{self} to power off");
        eventually(timeout, &what, || Ok((!self.running()).then_some(())))
    }

    fn end_by(&self, verb: &str) -> Result<()> {
        let supervisor = self.supervisor();
        let supervisor = supervisor.with_context(|| format!("{self} is not running"))?;
        self.ok(["systemctl", "--no-block", verb])?;
        eventually(SHUTDOWN, &format!("{self} to stop for {verb}"), || {
            Ok((!supervisor.alive()).then_some(()))
        })?;
        self.power_off()
    }

    /// Pulls the network cable.
    pub fn cut(&self) -> Result<()> {
        self.set_cut(true)
    }

    /// Puts the network cable back.
    pub fn heal(&self) -> Result<()> {
        self.set_cut(false)
    }

    fn set_cut(&self, cut: bool) -> Result<()> {
        self.state().cut = cut;
        if !self.running() {
            return Ok(());
        }
        network::set_link(self.layout(), self.name(), !cut)
            .with_context(|| format!("{self}: cannot change its link state"))
    }

    /// Starts or stops dropping all of the host's packets on the switch. Its link stays up, so it is told nothing.
    pub fn set_silent(&self, silent: bool) -> Result<()> {
        network::set_silent(self.layout(), self.name(), silent)
            .with_context(|| format!("{self}: cannot change the switch's rules for it"))
    }

    /// Drops all traffic between this host and `other`, both ways, silently.
    pub fn cut_from(&self, other: &Host) -> Result<()> {
        self.cut_towards(other)?;
        other.cut_towards(self)
    }

    pub fn heal_from(&self, other: &Host) -> Result<()> {
        self.heal_towards(other)?;
        other.heal_towards(self)
    }

    /// Silently drops traffic from this host to `other`, in that direction only.
    pub fn cut_towards(&self, other: &Host) -> Result<()> {
        network::set_blocked(self.layout(), self.name(), other.name(), true)
            .with_context(|| format!("{self}: cannot cut it off towards {other}"))
    }

    pub fn heal_towards(&self, other: &Host) -> Result<()> {
        network::set_blocked(self.layout(), self.name(), other.name(), false)
            .with_context(|| format!("{self}: cannot heal it towards {other}"))
    }

    /// Freezes all processes. Connections stay open, and the kernel still answers pings.
    pub fn pause(&self) -> Result<()> {
        self.cgroups()?
            .freeze(true)
            .with_context(|| format!("{self}: cannot pause it"))
    }

    pub fn resume(&self) -> Result<()> {
        self.cgroups()?
            .freeze(false)
            .with_context(|| format!("{self}: cannot resume it"))
    }

    /// Kills the host and deletes it.
    pub fn down(&self) -> Result<()> {
        if self.running() {
            self.power_cut()?;
        }
        self.power_off()?;
        sweep::remove_dir(&self.dir())
            .with_context(|| format!("{self}: cannot remove its disk"))?;
        self.shared().change(|record| {
            record.hosts.remove(self.name());
            Ok(())
        })
    }
}
