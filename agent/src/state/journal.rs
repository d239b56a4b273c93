//! The durable record of orders. Each has one file, written before it starts. Sealed parts are never stored.
//!
//! While an order runs in a unit, only that unit writes its file. At all other times only the daemon does.

mod record;

use super::fence::Fence;
use crate::host::clock::now_ms;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Order, OrderResult, Problem};
pub use record::{Entry, State, path_of, read, unfinished, write_result};
use record::{FileContent, find, missing, quarantine, unusable, write};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long an acknowledged result is kept for redelivery. A coordinator restored from a backup asks within days.
const RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// The most entries to keep. Forming a cluster takes about a dozen orders per node.
const MAX_ENTRIES: usize = 512;

/// The part of an entry that is kept in memory. Whole orders can be large.
struct Summary {
    finished: bool,
    at: i64,
    acknowledged: Option<i64>,
    /// False for a sealed result, which cannot be resent. The coordinator must deliver that order again.
    resendable: bool,
    /// A result that could not be written to disk. It is sent from here instead.
    unsaved: Option<Box<OrderResult>>,
}

pub struct Journal {
    folder: PathBuf,
    index: BTreeMap<String, Summary>,
}

/// An opened journal, with the problems to report and the fence that its entries imply.
pub struct Opened {
    pub journal: Journal,
    pub fence: Fence,
    pub problems: Vec<Problem>,
}

impl Summary {
    fn of(entry: &Entry) -> Self {
        let sealed_result = entry.order.action.as_ref().map(|a| a.result_is_sealed());
        Summary {
            finished: matches!(entry.state, State::Finished { .. }),
            at: entry.at,
            acknowledged: entry.acknowledged,
            resendable: sealed_result == Some(false),
            unsaved: None,
        }
    }
}

impl Journal {
    pub fn open(paths: &Paths) -> Result<Opened, Problem> {
        let folder = paths.journal();
        files::make_folder(&folder, 0o700)?;
        let mut opened = Opened {
            journal: Journal {
                folder: folder.clone(),
                index: BTreeMap::new(),
            },
            fence: Fence::default(),
            problems: Vec::new(),
        };
        let listing = fs::read_dir(&folder)
            .and_then(Iterator::collect::<Result<Vec<_>, _>>)
            .map_err(|error| unusable(&folder, &error.to_string()))?;
        for file in listing.iter().map(fs::DirEntry::path) {
            opened.load_file(&file)?;
        }
        opened.journal.prune()?;
        Ok(opened)
    }

    pub fn get(&mut self, id: &str) -> Result<Option<Entry>, Problem> {
        let Some(summary) = self.index.get(id) else {
            return Ok(None);
        };
        let unsaved = summary.unsaved.clone();
        let file = path_of(&self.folder, id);
        match find(&file)? {
            FileContent::Entry(mut entry) => {
                if let Some(result) = unsaved {
                    entry.state = State::Finished { result };
                }
                Ok(Some(*entry))
            }
            FileContent::Nothing => {
                self.index.remove(id);
                Ok(None)
            }
            FileContent::Damaged(problem) => {
                tracing::error!(%problem, "quarantined a damaged journal entry");
                quarantine(&file)?;
                self.index.remove(id);
                Ok(None)
            }
        }
    }

    pub fn result(&mut self, id: &str) -> Option<OrderResult> {
        match self.get(id).ok()??.state {
            State::Finished { result } => Some(*result),
            State::Accepted | State::Running { .. } => None,
        }
    }

    /// Records a new order. The entry is durable when this returns.
    pub fn accept(&mut self, order: Order, sealed: bool) -> Result<(), Problem> {
        self.prune()?;
        if self.index.len() >= MAX_ENTRIES && !self.index.contains_key(&order.id) {
            return Err(Problem::new(
                Code::JournalFull,
                format!("{MAX_ENTRIES} order results are waiting for the coordinator to acknowledge them"),
            )
            .at(self.folder.display().to_string())
            .next("check the coordinator's log to see why it does not store results"));
        }
        let mut entry = Entry::new(order, State::Accepted);
        entry.sealed = sealed;
        self.put(&entry)
    }

    pub fn set_running(&mut self, id: &str, unit: &str) -> Result<Entry, Problem> {
        let mut entry = self.get(id)?.ok_or_else(|| missing(id))?;
        entry.attempts += 1;
        entry.state = State::Running {
            unit: unit.to_owned(),
        };
        self.put(&entry)?;
        Ok(entry)
    }

    /// Records the result, or keeps it in memory if the write fails.
    pub fn finish(&mut self, result: OrderResult) -> Result<(), Problem> {
        let id = result.id.clone();
        let mut entry = self.get(&id)?.ok_or_else(|| missing(&id))?;
        if let State::Finished { result: known } = &entry.state
            && **known == result
        {
            self.index.insert(id, Summary::of(&entry));
            return Ok(());
        }
        entry.state = State::Finished {
            result: Box::new(result.clone()),
        };
        entry.acknowledged = None;
        let written = self.put(&entry);
        if written.is_err() {
            self.keep_in_memory(&entry, result);
        }
        written
    }

    fn keep_in_memory(&mut self, entry: &Entry, result: OrderResult) {
        let mut summary = Summary::of(entry);
        summary.unsaved = Some(Box::new(result));
        self.index.insert(entry.order.id.clone(), summary);
    }

    pub fn acknowledge(&mut self, id: &str) -> Result<(), Problem> {
        let due = self
            .index
            .get(id)
            .is_some_and(|summary| summary.finished && summary.acknowledged.is_none());
        if !due {
            return Ok(());
        }
        if let Some(mut entry) = self.get(id)? {
            entry.acknowledged = Some(now_ms());
            self.put(&entry)?;
        }
        Ok(())
    }

    pub fn forget(&mut self, id: &str) -> Result<(), Problem> {
        self.index.remove(id);
        files::remove(&path_of(&self.folder, id))
    }

    /// Returns the IDs of accepted and running orders, oldest first.
    pub fn unfinished(&self) -> Vec<String> {
        self.select(|summary| !summary.finished)
    }

    /// Returns the IDs of results that must be resent until the coordinator acknowledges them, oldest first.
    pub fn unacknowledged(&self) -> Vec<String> {
        self.select(|summary| {
            summary.finished && summary.acknowledged.is_none() && summary.resendable
        })
    }

    fn select(&self, wanted: impl Fn(&Summary) -> bool) -> Vec<String> {
        // ULIDs sort by time.
        self.index
            .iter()
            .filter(|(_, summary)| wanted(summary))
            .map(|(id, _)| id.clone())
            .collect()
    }

    fn put(&mut self, entry: &Entry) -> Result<(), Problem> {
        write(&self.folder, entry)?;
        self.index
            .insert(entry.order.id.clone(), Summary::of(entry));
        Ok(())
    }

    fn prune(&mut self) -> Result<(), Problem> {
        let kept_since = now_ms() - i64::try_from(RETENTION.as_millis()).unwrap_or(i64::MAX);
        let mut done: Vec<(i64, String)> = self
            .index
            .iter()
            .filter(|(_, summary)| summary.finished)
            // A sealed result ages from when its order was accepted. The coordinator never asks for one this old.
            .filter_map(|(id, summary)| {
                let since = summary
                    .acknowledged
                    .or((!summary.resendable).then_some(summary.at))?;
                Some((since, id.clone()))
            })
            .collect();
        done.sort();
        let surplus = (self.index.len() + 1).saturating_sub(MAX_ENTRIES);
        for (position, (since, id)) in done.into_iter().enumerate() {
            if position < surplus || since < kept_since {
                self.forget(&id)?;
            }
        }
        Ok(())
    }
}

impl Opened {
    fn load_file(&mut self, file: &Path) -> Result<(), Problem> {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with(".quorate-") {
            return files::remove(file); // left by a crash during a write
        }
        if !name.ends_with(".json") {
            return Ok(());
        }
        match find(file)? {
            FileContent::Entry(entry) => {
                self.fence.raise(&entry.order);
                let summary = Summary::of(&entry);
                self.journal.index.insert(entry.order.id, summary);
                Ok(())
            }
            FileContent::Nothing => Ok(()),
            FileContent::Damaged(problem) => {
                self.problems.push(problem);
                quarantine(file)
            }
        }
    }
}

#[cfg(test)]
mod tests;
