//! What has failed, and how often it is tried.

use crate::model::{Has, NodeName, StepKind, Time};
use serde::{Deserialize, Serialize};

/// What failed before, in this operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trouble {
    pub subject: NodeName,
    pub kind: StepKind,
    pub attempts: u32,
    pub last_error: String,
    pub retry_at: Time,
    /// Trying again cannot help.
    pub permanent: bool,
}

impl Has for Trouble {
    fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.subject.0.as_str())
    }
}

impl Trouble {
    /// Whether the operation ends at once, without waiting for the other nodes.
    pub fn is_fatal(&self) -> bool {
        // Workers and add-ons would wait for the upload.
        let blocks = self.kind == StepKind::UploadConfig && self.given_up();
        blocks || (self.permanent && self.kind.properties().fails_fast)
    }

    pub fn given_up(&self) -> bool {
        self.permanent || self.attempts >= self.kind.properties().max_attempts
    }
}
