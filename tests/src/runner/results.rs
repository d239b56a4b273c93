//! The record of each step's runs, in the target directory.

use crate::product::packages::target;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;

/// How much of an error is recorded. The test's output has all of it.
const ERROR_LINES: usize = 12;
const ERROR_COLUMNS: usize = 400;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Outcome {
    Passed,
    /// With the error.
    Failed(String),
    /// It has not run, for this reason.
    Blocked(String),
}

impl Outcome {
    pub fn word(&self) -> &'static str {
        match self {
            Outcome::Passed => "passed",
            Outcome::Failed(_) => "FAILED",
            Outcome::Blocked(_) => "blocked",
        }
    }

    pub fn cause(&self) -> Option<&str> {
        match self {
            Outcome::Passed => None,
            Outcome::Failed(cause) | Outcome::Blocked(cause) => Some(cause),
        }
    }

    pub fn shortened(self) -> Self {
        let Outcome::Failed(error) = &self else {
            return self;
        };
        let lines = error.lines().take(ERROR_LINES);
        let lines = lines.map(|line| format!("{line:.ERROR_COLUMNS$}"));
        Outcome::Failed(Vec::from_iter(lines).join("\n"))
    }
}

impl From<Result<()>> for Outcome {
    fn from(result: Result<()>) -> Self {
        match result {
            Ok(()) => Outcome::Passed,
            Err(error) => Outcome::Failed(format!("{error:#}")),
        }
    }
}

/// One run of one step.
#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub step: String,
    pub outcome: Outcome,
    pub seconds: u64,
    pub ended: jiff::Timestamp,
    /// With a `+` if there were uncommitted changes.
    pub commit: String,
    /// A run on kept hosts has none, because nothing says what happened to them before. Neither has a step that was edited
    /// after the run began.
    pub fingerprint: Option<String>,
}

pub(super) fn folder() -> PathBuf {
    target().join("hosts")
}

fn file() -> PathBuf {
    folder().join("results.jsonl")
}

/// Several tests append at once, so a record is one write.
pub(super) fn append(record: &Record) -> Result<()> {
    let line = serde_json::to_string(record)? + "\n";
    fs::create_dir_all(folder())?;
    let opened = OpenOptions::new().create(true).append(true).open(file());
    let written = opened.and_then(|mut file| file.write_all(line.as_bytes()));
    written.with_context(|| format!("cannot write {}", file().display()))
}

/// The latest run of each step, by the step's name.
pub(super) fn latest() -> Result<BTreeMap<String, Record>> {
    let text = match fs::read_to_string(file()) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        read => read.with_context(|| format!("cannot read {}", file().display()))?,
    };
    // A line that a full disk has cut off only makes its step run again.
    let parse = |line| serde_json::from_str::<Record>(line).ok();
    let records = text.lines().filter_map(parse);
    Ok(records.map(|run| (run.step.clone(), run)).collect())
}
