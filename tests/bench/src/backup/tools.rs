//! Runs and times the command lines of restic and quorate.

use super::table::Table;
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::product::Fleet;
use quorate_tests::product::backups::{self, LONG, Store, reading, sizes_below};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

const REPOSITORY: &str = "restic";
const RESTORED: &str = "/var/tmp/restored";
/// restic's exit code if a file has vanished during the backup, as a database's files do.
const INCOMPLETE: i32 = 3;
const MIB: f64 = 1_048_576.0;

type Sizes = BTreeMap<PathBuf, u64>;

pub struct Tools<'a> {
    fleet: &'a Fleet,
    store: Store,
    path: String,
}

impl<'a> Tools<'a> {
    /// The store's node must be the coordinator's host.
    pub fn install(fleet: &'a Fleet, store: Store) -> Result<Self> {
        let host = &fleet.coordinator;
        host.push(&kit::restic()?, "/usr/local/bin/restic", 0o755)?;
        let path = store.path(fleet)?;
        let tools = Tools { fleet, store, path };
        tools.restic(&["init"])?;
        Ok(tools)
    }

    /// Backs up the volume with each.
    pub fn back_up(&self, name: &str, table: &mut Table) -> Result<()> {
        let repository = self.fleet.lab.storage().join(REPOSITORY);
        let before = sizes_below(&repository)?;
        let (restic, ()) = self.timed(|| self.restic(&["backup", &self.path]))?;
        let restic_files = new_among(sizes_below(&repository)?, &before);

        let before = backups::stored(self.fleet)?;
        let (quorate, backup) = self.timed(|| self.store.back_up(self.fleet))?;
        let files = new_among(backups::stored(self.fleet)?, &before).into_iter();
        let (packs, point): (Sizes, Sizes) = files.partition(|it| backups::is_in_packs(&it.0));
        let paused = backup["paused_ms"].as_f64().context("no paused_ms")?;

        table.compare(format!("{name}: seconds"), restic, quorate);
        table.compare(format!("{name}: MiB"), mib(&restic_files), mib(&packs));
        table.note(format!("{name}: MiB of the rest of the point"), mib(&point));
        table.note(format!("{name}: seconds paused"), paused / 1_000.0);
        Ok(())
    }

    /// This comes last, because the schedule backs up a restored volume by itself.
    pub fn restore(&self, table: &mut Table) -> Result<()> {
        let claim = self.store.claim();
        let newest = format!("latest:{}", self.path);
        let restic =
            self.extracting(|| self.restic(&["restore", &newest, "--target", RESTORED]))?;
        let extract = format!("backups extract {claim} --to {RESTORED}");
        let extracted = self.extracting(|| self.quorate(&extract))?;
        table.compare("backups extract: seconds".to_owned(), restic, extracted);
        let restore = format!("volume restore {claim} --yes --progress plain");
        let (restored, ()) = self.timed(|| self.quorate(&restore))?;
        table.compare("volume restore: seconds".to_owned(), restic, restored);
        Ok(())
    }

    fn extracting(&self, work: impl FnOnce() -> Result<()>) -> Result<f64> {
        let host = &self.fleet.coordinator;
        host.ok(["mkdir", RESTORED])?;
        let (seconds, ()) = self.timed(work)?;
        host.ok(["rm", "-r", RESTORED])?;
        Ok(seconds)
    }

    /// The work does not have to wait for what was written before it.
    fn timed<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(f64, T)> {
        self.fleet.coordinator.ok(["sync"])?;
        let began = Instant::now();
        let result = work()?;
        Ok((crate::seconds(began.elapsed()), result))
    }

    fn restic(&self, arguments: &[&str]) -> Result<()> {
        let repository = format!("--repo={}/{REPOSITORY}", Lab::STORAGE);
        let program = ["env", "RESTIC_PASSWORD=bench", "restic", "-q", &repository];
        let command = [&program[..], arguments].concat();
        let output = self.fleet.coordinator.run_within(LONG, command)?;
        let has_worked = matches!(output.status, 0 | INCOMPLETE);
        ensure!(has_worked, "restic {arguments:?}: {}", output.printed());
        Ok(())
    }

    fn quorate(&self, words: &str) -> Result<()> {
        let line = reading(words);
        let words = Vec::from_iter(line.split(' '));
        self.fleet.succeeds(&words, LONG).map(drop)
    }
}

fn new_among(mut files: Sizes, before: &Sizes) -> Sizes {
    files.retain(|path, _| !before.contains_key(path));
    files
}

fn mib(files: &Sizes) -> f64 {
    files.values().sum::<u64>() as f64 / MIB
}
