//! A location at which one chosen write or deletion goes wrong.

use crate::backup::files::Files;
use crate::backup::storage::{Fill, Object, Storage};
use quorate_proto::v1::{Code, Problem};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Neither this change nor a later one reaches the location.
    Crash,
    /// Only this change fails.
    Refusal,
    /// The change is made, but is reported to have failed.
    LostAnswer,
}

pub struct Fault {
    kind: Kind,
    /// So many changes succeed first.
    after: usize,
    changes: AtomicUsize,
}

impl Fault {
    pub fn new(kind: Kind, after: usize) -> Self {
        Fault {
            kind,
            after,
            changes: AtomicUsize::new(0),
        }
    }

    pub fn none() -> Self {
        Fault::new(Kind::Crash, usize::MAX)
    }

    pub fn has_happened(&self) -> bool {
        self.changes.load(Ordering::Relaxed) > self.after
    }

    fn change(&self, make: impl FnOnce() -> Result<(), Problem>) -> Result<(), Problem> {
        let number = self.changes.fetch_add(1, Ordering::Relaxed);
        if number < self.after || (number > self.after && self.kind != Kind::Crash) {
            return make();
        }
        if self.kind == Kind::LostAnswer {
            make()?;
        }
        Err(Problem::new(
            Code::BackupLocation,
            "the location has failed",
        ))
    }
}

pub struct Faulty<'a> {
    pub storage: Storage,
    pub fault: &'a Fault,
}

impl Files for Faulty<'_> {
    fn url(&self, name: &str) -> String {
        self.storage.url(name)
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, Problem> {
        self.storage.list(folder)
    }

    fn objects(&self, folder: &str) -> Result<Vec<Object>, Problem> {
        self.storage.objects(folder)
    }

    fn read_small(&self, name: &str) -> Result<Vec<u8>, Problem> {
        self.storage.read_small(name)
    }

    fn read_range(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, Problem> {
        self.storage.read_range(name, range)
    }

    fn write(&self, name: &str, fill: Fill<'_>) -> Result<(), Problem> {
        self.fault.change(|| self.storage.write(name, fill))
    }

    fn delete(&self, name: &str) -> Result<(), Problem> {
        self.fault.change(|| self.storage.delete(name))
    }
}
