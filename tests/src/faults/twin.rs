//! A copy of the coordinator's state that somebody has started on another machine, of before the coordinator's last start.

use super::operation::MEMBERS;
use super::scene::Scene;
use super::strike::{After, COORDINATOR, kill};
use crate::lab::{Host, Output, eventually};
use crate::product::packages::packages;
use anyhow::{Context, Result, bail, ensure};
use std::time::Duration;

const NAME: &str = "twin";
/// The node that is led to the copy: no operation takes it away.
const LED: &str = MEMBERS[2];
const PORT: u16 = 7443;
const SOON: Duration = Duration::from_secs(60);
const COPY: &str = "/root/copy.tar";
/// While it stands still, so that the copy is of one moment; what it holds beside its records is nothing that it decides by.
const TAKE: &str = "set -e; systemctl kill -s STOP quorate-coordinator; trap 'systemctl kill -s CONT quorate-coordinator' EXIT; \
    tar -C / --exclude=var/lib/quorate/artifacts -cf /root/copy.tar var/lib/quorate etc/quorate";
/// What a second one on the same state says.
const IN_USE: &str = "another coordinator uses";
/// And one on a copy of it.
const COPIED: &str = "another machine's coordinator";
const MACHINE_ID: &str = "/etc/machine-id";

/// Removed with this.
pub struct Twin(Host);

impl Twin {
    pub fn boot(scene: &Scene) -> Result<Self> {
        let twin = Twin(scene.fleet.lab.host(NAME)?);
        twin.0.install_debs(&[&packages()?.coordinator])?;
        Ok(twin)
    }

    /// A second one is refused, on the same state and on a copy. As a clone of the machine it runs; then the coordinator dies and comes back
    /// newer than the copy, and one node is led to the copy: which gets to know that it is not the one.
    pub fn start(self, scene: &Scene) -> Result<After> {
        let coordinator = &scene.fleet.coordinator;
        refused(coordinator, IN_USE)?;
        coordinator.ok(["sh", "-c", TAKE])?;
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
        // One that has heard the newer one, not one that is still to choose.
        let led = scene.fleet.node(LED)?;
        eventually(SOON, "the coordinator to be back", || {
            scene.fleet.wait_connected(LED).map(Some)
        })?;
        let address = format!("{to}:{PORT}");
        led.ok(["quorate-agent", "coordinator", &address])?;
        Ok(After::new(move |scene| self.finish(scene)))
    }

    fn quorate(&self, words: &[&str]) -> Result<Output> {
        let output = self.0.run_within(SOON, ["quorate"].iter().chain(words))?;
        match output.status {
            0 | 3 => Ok(output),
            _ => bail!("the copy: {output:?}"),
        }
    }

    /// The copy has stepped back, and nobody obeys it.
    fn finish(self, scene: &Scene) -> Result<String> {
        let said = eventually(SOON, "the copy to step back", || {
            let status = self.quorate(&["status"])?;
            let said = format!("{}{}", status.stdout, status.stderr);
            ensure!(said.contains("SUPERSEDED"), "{said}");
            Ok(Some(()))
        });
        said.with_context(|| {
            let log = self.0.run(["journalctl", "--no-pager", "-u", COORDINATOR]);
            log.map_or_else(|error| format!("{error:#}"), |log| log.stdout)
        })?;
        let nodes = self.quorate(&["nodes", "-o", "json"])?;
        let nodes: serde_json::Value = serde_json::from_str(&nodes.stdout)?;
        let nodes = nodes["nodes"].as_array().context("no nodes")?;
        let at_it: Vec<_> = nodes.iter().filter(|it| it["connected"] == true).collect();
        ensure!(at_it.is_empty(), "nodes at the copy: {at_it:?}");
        scene.fleet.wait_none_lost()?;
        // So that it forgets this address: it would go to the next copy while the coordinator restarts, and stay until its session ends.
        scene.fleet.enroll_again(scene.fleet.node(LED)?)?;
        Ok("the copy stepped back".to_owned())
    }
}

impl Drop for Twin {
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
        "a second one on {host}: {second:?}"
    );
    Ok(())
}
