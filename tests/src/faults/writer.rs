//! Writes sequential keys through any member, and records those that were acknowledged.

use super::client::Client;
use crate::lab::Host;
use crate::locked;
use crate::product::etcd;
use anyhow::Result;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

/// All members sync each write to one shared disk, so the rate is low.
const PAUSE: Duration = Duration::from_millis(300);
const PREFIX: &str = "written/";

pub struct Writer {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
    thread: Option<JoinHandle<()>>,
}

/// The number of acknowledged writes, and those that were lost.
pub struct Writes {
    pub all: usize,
    pub lost: Vec<String>,
}

impl Writer {
    pub fn start(mut client: Client) -> Self {
        let (stop, acknowledged): (Arc<AtomicBool>, Arc<Mutex<BTreeSet<String>>>) =
            (Arc::default(), Arc::default());
        let (ends, taken) = (Arc::clone(&stop), Arc::clone(&acknowledged));
        let thread = std::thread::spawn(move || {
            let mut number = 0_u64;
            while !ends.load(Ordering::Relaxed) {
                number += 1;
                let key = format!("{PREFIX}{number:08}");
                if client.put(&key) {
                    locked(&taken).insert(key);
                }
                std::thread::sleep(PAUSE);
            }
        });
        Writer {
            stop,
            acknowledged,
            thread: Some(thread),
        }
    }

    pub fn so_far(&self) -> usize {
        locked(&self.acknowledged).len()
    }

    /// Checks that every acknowledged key exists.
    pub fn look(&self, host: &Host) -> Result<Writes> {
        let acknowledged = locked(&self.acknowledged).clone();
        let words = ["get", PREFIX, "--prefix", "--keys-only"];
        let there = etcd::etcdctl(host, None, &words)?;
        let there: BTreeSet<&str> = there.lines().collect();
        let lost = (acknowledged.iter())
            .filter(|key| !there.contains(key.as_str()))
            .cloned();
        Ok(Writes {
            all: acknowledged.len(),
            lost: lost.collect(),
        })
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
