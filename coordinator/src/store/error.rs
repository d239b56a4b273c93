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
        let problem = Problem::new(error.code(), error.to_string());
        match error {
            StoreError::Locked(_) => problem
                .because("the coordinator service is running")
                .next("systemctl status quorate-coordinator"),
            StoreError::Conflict(_) => problem
                .because("two requests changed the same record at the same time")
                .next("check the current state and try again"),
            StoreError::NoSpace(path) => problem
                .at(path.display().to_string())
                .next("free up disk space; the coordinator resumes automatically"),
            StoreError::Corrupt(_) | StoreError::Decode { .. } => problem.next(
                "restart the coordinator: it restores its newest export and reports the result",
            ),
            StoreError::Io { .. } | StoreError::Encode { .. } | StoreError::Closed => problem,
        }
    }
}

impl StoreError {
    fn code(&self) -> Code {
        match self {
            StoreError::Locked(_) => Code::StoreLocked,
            StoreError::Io { .. } => Code::StoreIo,
            StoreError::Corrupt(_) => Code::StoreCorrupt,
            StoreError::Conflict(_) => Code::ConflictChanged,
            StoreError::Encode { .. } => Code::StoreEncode,
            StoreError::Decode { .. } => Code::StoreDecode,
            StoreError::NoSpace(_) => Code::ExhaustedDisk,
            StoreError::Closed => Code::UnavailableStore,
        }
    }
}
