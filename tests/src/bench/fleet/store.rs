//! Compares the coordinator's store with raw disk syncs in the same directory, with normal and with slow syncs.

use super::figures;
use super::report::{Report, Subject};
use crate::loadgen::fleet::on_disk;
use crate::preload;
use anyhow::{Context, Result, ensure};
use quorate::store::{Key, Kind, Store, Transaction};
use quorate_pki::{Ca, KeyRequest, Leaf, Usage};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::task::JoinSet;

/// The duration of each measurement.
const TIME: Duration = Duration::from_secs(2);
/// About the size of an order's record.
const RECORD: usize = 512;
const CALLERS: usize = 64;
/// The number of records, which are overwritten repeatedly like node records.
const RECORDS: usize = 1_000;
const SLOW_SYNC: &str = include_str!("slow_sync.c");
const NO_AGENTS: usize = 0;

/// Writes per second.
#[derive(Debug, Serialize, Deserialize)]
pub struct Rates {
    raw: f64,
    /// Sequential commits.
    commits: f64,
    group: f64,
}

pub fn measure(report: &mut Report) -> Result<()> {
    let folder = on_disk()?;
    let usual = in_a_process(folder.path(), None)?;
    let slow = folder.path().join("slow_sync.so");
    std::fs::write(&slow, preload::compile(SLOW_SYNC)?)?;
    let slow = in_a_process(folder.path(), Some(&slow))?;
    for (figure, value) in [
        (&figures::RAW_SYNCS, usual.raw),
        (&figures::COMMITS, usual.commits),
        (&figures::COMMIT_SHARE, usual.commits / usual.raw),
        (&figures::SLOW_COMMIT_SHARE, slow.commits / slow.raw),
        (&figures::GROUP_COMMITS, usual.group),
        (&figures::SLOW_GROUP_SHARE, slow.group / slow.raw),
        (&figures::CERTIFICATES, certificates()?),
    ] {
        report.one(figure, NO_AGENTS, Subject::Quorate, value)?;
    }
    Ok(())
}

/// Measures in a child process, because the slow-sync library must be preloaded at startup.
fn in_a_process(folder: &Path, preload: Option<&Path>) -> Result<Rates> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["bench", "commits"]).arg(folder);
    command.stderr(Stdio::inherit());
    if let Some(library) = preload {
        command.env("LD_PRELOAD", library);
    }
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", output.status);
    serde_json::from_slice(&output.stdout).context("no rates")
}

/// `lab bench commits FOLDER`
pub fn commits(folder: &Path) -> Result<Rates> {
    let before = raw(folder)?;
    let opened = tempfile::tempdir_in(folder)?;
    let store = Arc::new(Store::open(opened.path())?);
    let commits = one_by_one(&store)?;
    let group = together(&store)?;
    Ok(Rates {
        // Average both ends of the run, because the machine's speed may drift.
        raw: before.midpoint(raw(folder)?),
        commits,
        group,
    })
}

fn raw(folder: &Path) -> Result<f64> {
    let mut file = File::create(folder.join("raw"))?;
    let record = [b'x'; RECORD];
    rate(|_| {
        file.write_all(&record)?;
        Ok(file.sync_data()?)
    })
}

fn one_by_one(store: &Store) -> Result<f64> {
    rate(|turn| {
        store.commit_blocking(write(turn))?;
        Ok(())
    })
}

fn together(store: &Arc<Store>) -> Result<f64> {
    let runtime = tokio::runtime::Runtime::new()?;
    let begun = Instant::now();
    let written = runtime.block_on(async {
        let mut callers = JoinSet::new();
        for caller in 0..CALLERS {
            let store = Arc::clone(store);
            callers.spawn(async move {
                let mut written = 0;
                while begun.elapsed() < TIME {
                    store.commit(write(written * CALLERS + caller)).await?;
                    written += 1;
                }
                anyhow::Ok(written)
            });
        }
        let mut all = 0;
        while let Some(done) = callers.join_next().await {
            all += done??;
        }
        anyhow::Ok(all)
    })?;
    Ok(written as f64 / begun.elapsed().as_secs_f64())
}

fn write(turn: usize) -> Transaction {
    let number = (turn % RECORDS).to_string();
    Transaction::new().put(Key::new(Kind::Meta, &[&number]), &"x".repeat(RECORD))
}

/// CSRs verified and signed per second on one core.
fn certificates() -> Result<f64> {
    let now = SystemTime::now();
    let ca = Ca::create("bench", TIME * 1_000, now)?;
    let request = KeyRequest::generate()?;
    let leaf = Leaf {
        common_name: "node".to_owned(),
        organization: Vec::new(),
        names: Vec::new(),
        uri: Some("spiffe://quorate/agent/node".to_owned()),
        usage: Usage::Client,
        validity: TIME,
    };
    rate(|_| {
        ca.sign_request(&request.csr_pem, &leaf, now)?;
        Ok(())
    })
}

fn rate(mut work: impl FnMut(usize) -> Result<()>) -> Result<f64> {
    let begun = Instant::now();
    let mut turn = 0;
    while begun.elapsed() < TIME {
        work(turn)?;
        turn += 1;
    }
    Ok(turn as f64 / begun.elapsed().as_secs_f64())
}
