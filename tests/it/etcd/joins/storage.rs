//! Faults of the state on the disk of a single coordinator or an agent. Each strikes a running operation, which has to succeed.

use crate::support::fleets::{CLUSTER, FORM, SOON, sh};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;

pub const COORDINATOR: &str = "quorate-coordinator";
pub const AGENT: &str = "quorate-agent";

pub struct Running<'a> {
    pub fleet: &'a Fleet,
    pub operation: String,
}

impl Running<'_> {
    /// The command fails if it begins while the coordinator is down.
    fn succeeds(&self) -> Result<()> {
        eventually(SOON, "the operation", || {
            self.fleet.wait_operation(&self.operation, FORM).map(Some)
        })
    }

    /// strace kills the service at this system call again and again. At a sync, the data is in the file but not yet acknowledged, and at
    /// `pwrite64` it is partial. Each life lasts longer, so that a step that keeps state in memory across writes also finishes.
    pub fn kill_at(&self, host: &Host, unit: &str, call: &str) -> Result<()> {
        const SCRIPT: &str = "when=2; while sleep 0.1; do
            pid=$(systemctl show --value --property=MainPID $1)
            strace -fqq -o /dev/null -p $pid -e trace=$2 -e inject=$2:signal=KILL:when=$when && when=$((when + 3))
        done";
        let before = host.unit_property(unit, "NRestarts")?;
        let mut killer = host.spawn(["sh", "-c", SCRIPT, "sh", unit, call])?;
        self.succeeds()?;
        killer.kill()?;
        let after = host.unit_property(unit, "NRestarts")?;
        ensure!(after != before, "{unit} never died: {}", killer.printed()?);
        self.fleet.wait_health(CLUSTER, "healthy", FORM).map(drop)
    }

    /// Moves the service's state to a small tmpfs, and keeps that full for a while. Orders have their own units, and keep writing while
    /// the agent is stopped.
    pub fn fill_disk(&self, host: &Host, unit: &str) -> Result<()> {
        const SCRIPT: &str = "unit=$1; state=/var/lib/$(systemctl show --value --property=StateDirectory $unit); [ $state != /var/lib/ ]
            stop() {
                systemctl stop $unit
                while systemctl list-units --no-legend --state=activating,active,deactivating 'quorate-order-*' | grep -q .; do sleep 0.2; done
            }
            stop; mkdir -p /small; mount -t tmpfs -o size=$(($(du -sm $state | cut -f1) + 24))m none /small
            cp -a $state/. /small/; mount --bind /small $state
            dd if=/dev/zero of=$state/fill bs=4k status=none || true
            systemctl start --no-block $unit; sleep 10; rm $state/fill
            stop; umount $state; rm -r $state; cp -a /small $state; umount /small; systemctl start $unit";
        host.ok(["sh", "-ec", SCRIPT, "sh", unit])?;
        self.succeeds()
    }

    /// The script damages the file `$db`. The store's second copy stays intact.
    pub fn damage_store(&self, script: &str) -> Result<()> {
        let script = format!(
            "cd /var/lib/quorate/store; systemctl kill -s KILL {COORDINATOR}; systemctl stop {COORDINATOR}; rm -rf db.damaged-*
            db=db/db; {script}; systemctl start {COORDINATOR}; ls"
        );
        let files = sh(&self.fleet.coordinator, &script)?;
        ensure!(
            files.contains("db.damaged-"),
            "no damage was found: {files}"
        );
        self.succeeds()
    }
}
