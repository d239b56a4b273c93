//! What has failed, and how often it is tried.

use crate::intent::NodeName;
use crate::named::Has;
use crate::step::StepKind;
use crate::time::Time;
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

/// A step is tried this often: a tool's hiccup passes, a wrong configuration does not.
pub const MAX_ATTEMPTS: u32 = 3;
/// A look changes nothing, and what it found may mend itself: a member that is slow for a minute is out of the load balancer for
/// that long. Two minutes of tries.
pub const MAX_PROBES: u32 = 12;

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
        blocks || (self.permanent && self.kind.brings_up())
    }

    pub fn given_up(&self) -> bool {
        let most = match self.kind {
            StepKind::Probe => MAX_PROBES,
            StepKind::Preflight
            | StepKind::Install
            | StepKind::ConfigureBalancer
            | StepKind::CreateAuthority
            | StepKind::Prepare
            | StepKind::Finish
            | StepKind::JoinWorker
            | StepKind::ApplyManifests
            | StepKind::UploadConfig
            | StepKind::ConfigureNode
            | StepKind::DeleteNode
            | StepKind::Reset
            | StepKind::Found
            | StepKind::AddMember
            | StepKind::StartMember
            | StepKind::PromoteMember
            | StepKind::RemoveMember
            | StepKind::SetNames
            | StepKind::SetObjects
            | StepKind::SetCarriers
            | StepKind::RestartProxies
            | StepKind::Renew
            | StepKind::Drain
            | StepKind::HandOver
            | StepKind::StopServing
            | StepKind::Recover
            | StepKind::ApproveServing => MAX_ATTEMPTS,
            // Wanted for as long as the node is dead, or back: there is no operation that could fail of it.
            StepKind::TaintNode | StepKind::UntaintNode => u32::MAX,
            // Wanted for as long as the cluster is to stand still, or to run: half of it is neither.
            StepKind::StopNode | StepKind::StartNode => u32::MAX,
            // What was missed is missed.
            StepKind::Measure | StepKind::TakeDown => 1,
            // A no is an answer, and whoever does not answer is asked again.
            StepKind::CheckStorage => u32::MAX,
        };
        self.permanent || self.attempts >= most
    }
}
