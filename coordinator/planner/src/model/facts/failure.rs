//! Step failures, and when to stop retrying.

use crate::model::{Keyed, NodeName, StepKind, Time};
use serde::{Deserialize, Serialize};

/// The failed attempts of one step in the current operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepFailure {
    pub subject: NodeName,
    pub kind: StepKind,
    pub attempts: u32,
    pub last_error: String,
    pub retry_at: Time,
    /// A retry cannot succeed.
    pub permanent: bool,
}

impl Keyed for StepFailure {
    fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.subject.0.as_str())
    }
}

impl StepFailure {
    /// Whether the operation ends at once, without waiting for the other nodes.
    pub fn is_fatal(&self) -> bool {
        // Workers and add-ons would wait for the upload, or for the endpoint.
        let blocks = [
            StepKind::UploadConfig,
            StepKind::Probe,
            StepKind::ProbeVirtualIp,
        ]
        .contains(&self.kind)
            && self.is_exhausted();
        blocks || (self.permanent && self.kind.properties().fails_fast)
    }

    pub fn is_exhausted(&self) -> bool {
        self.permanent || self.attempts >= self.kind.properties().max_attempts
    }
}
