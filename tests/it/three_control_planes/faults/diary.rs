//! The application's local volume. It gets an entry in each event, and may lose one only to a restore or a return to a copy.

use crate::support::fleets::SOON;
use crate::support::production::Production;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};

pub const CLAIM: &str = "default/data-diary-0";

/// What the volume has to contain.
#[derive(Clone)]
pub struct Diary(String);

impl Diary {
    pub fn read(cluster: &Production) -> Result<Self> {
        exec(cluster, "cat /data/entries").map(Diary)
    }

    pub fn write(&mut self, cluster: &Production, entry: &str) -> Result<()> {
        // The command may be repeated.
        exec(
            cluster,
            &format!("grep -qx '{entry}' /data/entries || echo '{entry}' >>/data/entries"),
        )?;
        self.0 += &format!("{entry}\n");
        Ok(())
    }

    /// What it finds is expected from then on, so that a loss fails only one event.
    pub fn ensure_intact(&mut self, cluster: &Production) -> Result<()> {
        let expected = std::mem::replace(self, Diary::read(cluster)?).0;
        ensure!(
            self.0 == expected,
            "the diary has {:?} instead of {expected:?}",
            self.0
        );
        Ok(())
    }
}

/// The machine that has the volume.
pub fn machine(cluster: &Production) -> Result<Host> {
    eventually(SOON, "the diary's pod", || {
        let (_, node) = cluster
            .ready_pods("diary")?
            .pop()
            .context("it is not ready")?;
        cluster.node(&node).cloned().map(Some)
    })
}

fn exec(cluster: &Production, script: &str) -> Result<String> {
    eventually(2 * SOON, "the diary's pod", || {
        cluster
            .kubectl(&["exec", "diary-0", "--", "sh", "-ec", script])
            .map(Some)
    })
}
