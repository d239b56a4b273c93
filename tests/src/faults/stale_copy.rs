//! A stale copy of the coordinator on another machine, made before the coordinator's last restart.

use super::names::{COORDINATOR, MEMBERS};
use super::outage::{Cleanup, kill};
use super::testbed::Testbed;
use crate::lab::{Host, Output, eventually};
use crate::product::packages::packages;
use anyhow::{Context, Result, bail, ensure};
use std::time::Duration;

const NAME: &str = "twin";
/// The node that is redirected to the copy. No operation removes it.
const REDIRECTED: &str = MEMBERS[2];
const PORT: u16 = 7443;
const SOON: Duration = Duration::from_secs(60);
const COPY: &str = "/root/copy.tar";
/// Copies the state while the coordinator is paused, so that it is consistent. Artifacts are skipped, because no
/// decision depends on them.
const COPY_STATE: &str = "set -e; systemctl kill -s STOP quorate-coordinator; trap 'systemctl kill -s CONT quorate-coordinator' EXIT; \
    tar -C / --exclude=var/lib/quorate/artifacts -cf /root/copy.tar var/lib/quorate etc/quorate";
/// The error of a second coordinator on the same state directory.
const IN_USE: &str = "another coordinator is using";
/// The error of a coordinator on a copy of that directory.
const COPIED: &str = "the coordinator of another machine";
const MACHINE_ID: &str = "/etc/machine-id";

/// The host is removed on drop.
pub struct StaleCopy(Host);

impl StaleCopy {
    pub fn boot(testbed: &Testbed) -> Result<Self> {
        let stale_copy = StaleCopy(testbed.fleet.lab.host(NAME)?);
        stale_copy.0.install_debs(&[&packages()?.coordinator])?;
        Ok(stale_copy)
    }

    /// Checks that a second coordinator refuses to start on the same state and on a copy. Then starts the copy with a
    /// cloned machine ID, restarts the original so that it has the higher epoch, and redirects one node to the copy,
    /// which must step down.
    pub fn start(self, testbed: &Testbed) -> Result<Cleanup> {
        let coordinator = &testbed.fleet.coordinator;
        refused(coordinator, IN_USE)?;
        coordinator.ok(["sh", "-c", COPY_STATE])?;
        self.0.write(COPY, coordinator.read(COPY)?, 0o600)?;
        let (from, to) = (coordinator.ip(), self.0.ip());
        let unpack = format!(
            "set -e; tar -C / --no-same-owner -xf {COPY}; chown -R quorate: /var/lib/quorate; \
             sed -i s/{from}/{to}/g /etc/quorate/coordinator.yaml /etc/quorate/context.yaml"
        );
        self.0.ok(["sh", "-c", &unpack])?;
        refused(&self.0, COPIED)?;
        self.0
            .write(MACHINE_ID, coordinator.read(MACHINE_ID)?, 0o644)?;
        self.0.ok(["systemctl", "start", COORDINATOR])?;
        eventually(SOON, "the copy to run", || {
            self.quorate(&["nodes"]).map(Some)
        })?;
        kill(coordinator, COORDINATOR)?;
        // Wait until the node has seen the higher epoch.
        let redirected = testbed.fleet.node(REDIRECTED)?;
        eventually(SOON, "the coordinator to be back", || {
            testbed.fleet.wait_connected(REDIRECTED).map(Some)
        })?;
        let address = format!("{to}:{PORT}");
        redirected.ok(["quorate-agent", "coordinator", &address])?;
        Ok(Cleanup::new(move |testbed| self.finish(testbed)))
    }

    fn quorate(&self, words: &[&str]) -> Result<Output> {
        let output = self.0.run_within(SOON, ["quorate"].iter().chain(words))?;
        match output.status {
            0 | 3 => Ok(output),
            _ => bail!("the copy: {output:?}"),
        }
    }

    /// Checks that the copy has stepped down and has no connected nodes.
    fn finish(self, testbed: &Testbed) -> Result<String> {
        let printed = eventually(SOON, "the copy to step down", || {
            let printed = self.quorate(&["status"])?.printed();
            ensure!(printed.contains("SUPERSEDED"), "{printed}");
            Ok(Some(()))
        });
        printed.with_context(|| {
            let log = self.0.run(["journalctl", "--no-pager", "-u", COORDINATOR]);
            log.map_or_else(|error| format!("{error:#}"), |log| log.stdout)
        })?;
        let nodes = self.quorate(&["nodes", "-o", "json"])?;
        let nodes: serde_json::Value = serde_json::from_str(&nodes.stdout)?;
        let nodes = nodes["nodes"].as_array().context("no nodes")?;
        let connected: Vec<_> = nodes.iter().filter(|it| it["connected"] == true).collect();
        ensure!(
            connected.is_empty(),
            "nodes are connected to the copy: {connected:?}"
        );
        testbed.fleet.wait_none_lost()?;
        // Enroll again so that the node forgets this address. Otherwise it would connect to the next copy while the
        // coordinator restarts, and stay there.
        testbed
            .fleet
            .enroll_again(testbed.fleet.node(REDIRECTED)?)?;
        Ok("the copy stepped down".to_owned())
    }
}

impl Drop for StaleCopy {
    fn drop(&mut self) {
        if let Err(error) = self.0.down() {
            eprintln!("lab: {error:#}");
        }
    }
}

fn refused(host: &Host, why: &str) -> Result<()> {
    let serve = ["runuser", "-u", "quorate", "--", "quorate", "serve"];
    let second = host.run_within(SOON, serve)?;
    ensure!(
        !second.success() && second.stderr.contains(why),
        "a second coordinator on {host}: {second:?}"
    );
    Ok(())
}
