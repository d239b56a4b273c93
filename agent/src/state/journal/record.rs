//! The format of one order's file, and how it is read and written.

use crate::host::clock::now_ms;
use crate::host::files;
use crate::paths::Paths;
use crate::state::order_id::is_order_id;
use quorate_proto::v1::{Code, Order, OrderResult, Problem};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};

/// The most damaged copies of one entry to keep for inspection.
const MAX_DAMAGED: usize = 16;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub order: Order,
    /// Whether the order came with secrets, which are kept only in memory.
    #[serde(default)]
    pub sealed: bool,
    /// How many times the order has been started.
    #[serde(default)]
    pub attempts: u32,
    pub state: State,
    /// When it was accepted.
    pub at: i64,
    #[serde(default)]
    pub acknowledged: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum State {
    Accepted,
    Running { unit: String },
    Finished { result: Box<OrderResult> },
}

/// What a journal file contains. A failed read is an error instead, because it does not show that the file is damaged.
#[derive(Debug)]
pub(super) enum FileContent {
    Nothing,
    Entry(Box<Entry>),
    Damaged(Problem),
}

impl Entry {
    pub fn new(order: Order, state: State) -> Self {
        Entry {
            order,
            sealed: false,
            attempts: 0,
            state,
            at: now_ms(),
            acknowledged: None,
        }
    }
}

pub fn path_of(folder: &Path, id: &str) -> PathBuf {
    folder.join(format!("{id}.json"))
}

/// Reads one entry without opening the journal. The executor uses this inside a unit.
pub fn read(paths: &Paths, id: &str) -> Result<Option<Entry>, Problem> {
    if !is_order_id(id) {
        return Err(missing(id));
    }
    match find(&path_of(&paths.journal(), id))? {
        FileContent::Nothing => Ok(None),
        FileContent::Entry(entry) => Ok(Some(*entry)),
        FileContent::Damaged(problem) => Err(problem),
    }
}

/// Records the result of the order that the executor was started for.
pub fn write_result(paths: &Paths, entry: &Entry, result: OrderResult) -> Result<(), Problem> {
    let mut entry = entry.clone();
    entry.state = State::Finished {
        result: Box::new(result),
    };
    write(&paths.journal(), &entry)
}

/// Lists unfinished orders for `quorate-agent status`. It writes nothing, because the daemon may be running.
pub fn unfinished(paths: &Paths) -> Result<Vec<String>, Problem> {
    let folder = paths.journal();
    let listing = match fs::read_dir(&folder) {
        Ok(listing) => listing,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(unusable(&folder, &error.to_string())),
    };
    let mut ids = Vec::new();
    for file in listing.flatten() {
        if let Ok(FileContent::Entry(entry)) = find(&file.path())
            && !matches!(entry.state, State::Finished { .. })
        {
            ids.push(entry.order.id);
        }
    }
    ids.sort();
    Ok(ids)
}

pub(super) fn write(folder: &Path, entry: &Entry) -> Result<(), Problem> {
    files::write_json(&path_of(folder, &entry.order.id), entry)
}

pub(super) fn find(file: &Path) -> Result<FileContent, Problem> {
    let Some(bytes) = files::read_optional(file)? else {
        return Ok(FileContent::Nothing);
    };
    let entry: Entry = match serde_json::from_slice(&bytes) {
        Ok(entry) => entry,
        Err(error) => {
            let cause = format!("cannot parse the file: {error}");
            return Ok(FileContent::Damaged(unusable(file, &cause)));
        }
    };
    let id = &entry.order.id;
    if !is_order_id(id) || file.file_stem().and_then(|stem| stem.to_str()) != Some(id) {
        let cause = "the order ID in the file does not match the file name";
        return Ok(FileContent::Damaged(unusable(file, cause)));
    }
    Ok(FileContent::Entry(Box::new(entry)))
}

pub(super) fn quarantine(file: &Path) -> Result<(), Problem> {
    for number in 0..MAX_DAMAGED {
        let aside = file.with_extension(format!("damaged-{number}"));
        if !aside.exists() {
            return fs::rename(file, &aside).map_err(|error| {
                unusable(file, &format!("cannot rename the damaged file: {error}"))
            });
        }
    }
    files::remove(file)
}

pub(super) fn missing(id: &str) -> Problem {
    Problem::new(Code::OrderUnknown, "the order is not in the journal").at(id)
}

pub(super) fn unusable(path: &Path, cause: &str) -> Problem {
    Problem::new(Code::Journal, "cannot use the order journal")
        .at(path.display().to_string())
        .because(cause)
}
