//! The state that a lab shares with its hosts.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard};

use anyhow::Result;

use super::layout::Layout;
use super::names;
use super::record::Record;
use crate::locked;

pub(super) struct Shared {
    pub layout: Layout,
    pub base: PathBuf,
    /// Whether `fsync` on a host waits for the machine's disk.
    pub syncs: AtomicBool,
    record: Mutex<Record>,
    shares: Mutex<Vec<(PathBuf, PathBuf)>>,
}

impl Shared {
    pub(super) fn new(layout: Layout, base: PathBuf) -> Result<Self> {
        let record = Mutex::new(Record::load(&layout)?);
        Ok(Self {
            layout,
            base,
            syncs: AtomicBool::new(false),
            record,
            shares: Mutex::default(),
        })
    }

    pub(super) fn record(&self) -> Record {
        locked(&self.record).clone()
    }

    pub(super) fn hosts(&self) -> Vec<(String, Ipv4Addr)> {
        self.record().hosts.into_iter().collect()
    }

    /// Changes the lab's record, saves it and updates every host's /etc/hosts.
    pub(super) fn change(&self, change: impl FnOnce(&mut Record) -> Result<()>) -> Result<()> {
        let mut record = locked(&self.record);
        // Save even after a partial failure, so that a later run can clean up.
        let changed = change(&mut record);
        record.save(&self.layout)?;
        changed?;
        names::write_all(&self.layout, &record)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        locked(&self.record).hosts.contains_key(name)
    }

    pub(super) fn shares(&self) -> MutexGuard<'_, Vec<(PathBuf, PathBuf)>> {
        locked(&self.shares)
    }
}
