//! Store errors and their conversion to problems.

use quorate_proto::v1::{Code, Problem};
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    #[error("another coordinator is using {0}")]
    Locked(PathBuf),
    #[error("cannot {what} {path}: {reason}")]
    Io {
        what: &'static str,
        path: PathBuf,
        reason: String,
    },
    #[error("damaged: {0}")]
    Corrupt(String),
    /// A precondition of a transaction did not hold; nothing of it was written.
    #[error("{0} was modified concurrently")]
    Conflict(String),
    #[error("cannot encode {key}: {reason}")]
    Encode { key: String, reason: String },
    #[error("cannot decode {key}: {reason}")]
    Decode { key: String, reason: String },
    #[error("the disk that holds {0} is full")]
    NoSpace(PathBuf),
    /// The outcome of a write is unknown, and the next leader finds it whole or not at all.
    #[error("this coordinator no longer leads: {0}")]
    NotLeader(String),
    #[error("the store is closed")]
    Closed,
}

impl StoreError {
    pub(crate) fn io(what: &'static str, path: &Path, error: &std::io::Error) -> Self {
        if error.kind() == std::io::ErrorKind::StorageFull {
            return StoreError::NoSpace(path.to_owned());
        }
        StoreError::Io {
            what,
            path: path.to_owned(),
            reason: error.to_string(),
        }
    }

    pub(crate) fn encode(key: impl ToString, error: impl ToString) -> Self {
        StoreError::Encode {
            key: key.to_string(),
            reason: error.to_string(),
        }
    }

    pub fn is_conflict(&self) -> bool {
        matches!(self, StoreError::Conflict(_))
    }
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        let what = error.to_string();
        let problem = |code| Problem::new(code, what);
        let restart =
            "restart the coordinator: it restores its newest export and reports the result";
        match error {
            StoreError::Locked(_) => problem(Code::StoreLocked)
                .because("the coordinator service is running")
                .next("systemctl status quorate-coordinator"),
            StoreError::Conflict(_) => problem(Code::ConflictChanged)
                .because("two requests changed the same record at the same time")
                .next("check the current state and try again"),
            StoreError::NoSpace(path) => problem(Code::ExhaustedDisk)
                .at(path.display().to_string())
                .next("free up disk space; the coordinator resumes automatically"),
            StoreError::Corrupt(_) => problem(Code::StoreCorrupt).next(restart),
            StoreError::Decode { .. } => problem(Code::StoreDecode).next(restart),
            StoreError::Io { .. } => problem(Code::StoreIo),
            StoreError::Encode { .. } => problem(Code::StoreEncode),
            StoreError::Closed | StoreError::NotLeader(_) => problem(Code::UnavailableStore),
        }
    }
}
