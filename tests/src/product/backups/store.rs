//! A claim whose files are read and written on its node.

use super::{CONTROL_PLANE, LONG, SOON};
use crate::kit::BUSYBOX;
use crate::lab::{Host, eventually};
use crate::product::Fleet;
use crate::product::kubernetes::{self, field, kubectl};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::PathBuf;

#[derive(Clone, Copy)]
pub struct Store {
    pub namespace: &'static str,
    pub name: &'static str,
    pub node: &'static str,
}

impl Store {
    /// The only claim of its namespace, which is therefore backed up alone.
    pub const fn alone(namespace: &'static str, node: &'static str) -> Self {
        Store {
            namespace,
            name: "data",
            node,
        }
    }

    /// Creates the namespace and the claim of [`Self::alone`], with a pod that only sleeps.
    pub fn create(&self, fleet: &Fleet) -> Result<()> {
        let objects = include_str!("store.yaml")
            .replace("NAMESPACE", self.namespace)
            .replace("NODE", self.node)
            .replace("BUSYBOX", BUSYBOX);
        kubernetes::apply(fleet.node(CONTROL_PLANE)?, &objects)
    }

    /// Waits until all pods of its namespace are ready.
    pub fn await_pods(&self, fleet: &Fleet) -> Result<()> {
        let n1 = fleet.node(CONTROL_PLANE)?;
        let wait = [
            "wait",
            "--for=condition=Ready",
            "--timeout=9s",
            "pod",
            "--all",
        ];
        let wait = [&["--namespace", self.namespace], &wait[..]].concat();
        eventually(SOON, &format!("the pods of {}", self.namespace), || {
            kubectl(n1, &wait).map(Some)
        })
        .map(drop)
    }

    pub fn claim(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    pub fn host<'a>(&self, fleet: &'a Fleet) -> Result<&'a Host> {
        fleet.node(self.node)
    }

    /// The volume's directory on its node. A restore changes it.
    pub fn path(&self, fleet: &Fleet) -> Result<String> {
        let n1 = fleet.node(CONTROL_PLANE)?;
        let query = "-o=jsonpath={.spec.volumeName}";
        let volume = kubectl(n1, &["-n", self.namespace, "get", "pvc", self.name, query])?;
        let path = field(n1, &format!("pv/{volume}"), ".spec.local.path")?;
        ensure!(!path.is_empty(), "{} has no local volume", self.claim());
        Ok(path)
    }

    /// [`Self::path`], as the machine sees it.
    pub fn on_machine(&self, fleet: &Fleet) -> Result<PathBuf> {
        let path = self.path(fleet)?;
        Ok(self.host(fleet)?.disk().join(path.trim_start_matches('/')))
    }

    /// Runs a script on the node, in the volume's directory.
    pub fn sh(&self, fleet: &Fleet, script: &str) -> Result<String> {
        let script = format!("cd {}; {script}", self.path(fleet)?);
        let output = self.host(fleet)?.run_within(LONG, ["sh", "-ec", &script])?;
        output.or_fail(&script)
    }

    /// Returns its `VolumeBackup`.
    pub fn back_up(&self, fleet: &Fleet) -> Result<Value> {
        let claim = self.claim();
        let mut backups = super::back_up(fleet, &[&claim])?.into_iter();
        let backup = backups.find(|it| it["claim"] == claim);
        backup.with_context(|| format!("{claim} has got no backup"))
    }
}
