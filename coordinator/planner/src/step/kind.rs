//! Kinds of steps, and what a step of each kind means for others.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StepKind {
    Preflight,
    Install,
    ConfigureBalancer,
    CreateAuthority,
    Prepare,
    Finish,
    JoinWorker,
    ApplyManifests,
    ConfigureNode,
    DeleteNode,
    Reset,
    Found,
    AddMember,
    StartMember,
    PromoteMember,
    RemoveMember,
    SetNames,
    Probe,
    SetObjects,
    SetCarriers,
    RestartProxies,
    Renew,
    ApproveServing,
    Drain,
    HandOver,
    StopServing,
    TaintNode,
    UntaintNode,
    Recover,
    StopNode,
    StartNode,
    CheckStorage,
    Measure,
    TakeDown,
    UploadConfig,
}

impl StepKind {
    /// Whether a node does nothing else meanwhile. The others are short calls made for another node.
    pub fn fills_node(self) -> bool {
        match self {
            StepKind::Preflight
            | StepKind::Install
            | StepKind::ConfigureBalancer
            | StepKind::CreateAuthority
            | StepKind::Prepare
            | StepKind::Finish
            | StepKind::JoinWorker
            | StepKind::Reset
            | StepKind::Found
            | StepKind::StartMember
            | StepKind::SetNames
            | StepKind::SetCarriers
            | StepKind::StopServing
            | StepKind::StopNode
            | StepKind::StartNode
            | StepKind::Recover
            | StepKind::TakeDown
            | StepKind::Renew => true,
            StepKind::ApplyManifests
            | StepKind::UploadConfig
            | StepKind::ConfigureNode
            | StepKind::DeleteNode
            | StepKind::AddMember
            | StepKind::PromoteMember
            | StepKind::RemoveMember
            | StepKind::Probe
            | StepKind::SetObjects
            | StepKind::RestartProxies
            | StepKind::Drain
            | StepKind::HandOver
            | StepKind::TaintNode
            | StepKind::UntaintNode
            | StepKind::CheckStorage
            | StepKind::Measure
            | StepKind::ApproveServing => false,
        }
    }

    /// Whether it is part of bringing up a node or an add-on. If such a step fails permanently, the operation ends at once.
    pub fn brings_up(self) -> bool {
        matches!(
            self,
            StepKind::Found
                | StepKind::Prepare
                | StepKind::AddMember
                | StepKind::StartMember
                | StepKind::Finish
                | StepKind::JoinWorker
                | StepKind::ApplyManifests
        )
    }

    /// Whether it changes what a rotation looks at.
    pub fn moves_endpoint(self) -> bool {
        match self {
            StepKind::SetNames
            | StepKind::SetCarriers
            | StepKind::SetObjects
            | StepKind::RestartProxies
            | StepKind::Probe => true,
            StepKind::Preflight
            | StepKind::Install
            | StepKind::ConfigureBalancer
            | StepKind::CreateAuthority
            | StepKind::Prepare
            | StepKind::Finish
            | StepKind::JoinWorker
            | StepKind::Reset
            | StepKind::Found
            | StepKind::StartMember
            | StepKind::ApplyManifests
            | StepKind::UploadConfig
            | StepKind::ConfigureNode
            | StepKind::DeleteNode
            | StepKind::AddMember
            | StepKind::PromoteMember
            | StepKind::RemoveMember
            | StepKind::Renew
            | StepKind::Drain
            | StepKind::HandOver
            | StepKind::StopServing
            | StepKind::TaintNode
            | StepKind::UntaintNode
            | StepKind::StopNode
            | StepKind::StartNode
            | StepKind::Recover
            | StepKind::CheckStorage
            | StepKind::Measure
            | StepKind::TakeDown
            | StepKind::ApproveServing => false,
        }
    }

    /// Whether a member that serves is changed by it: one member at a time.
    pub fn touches_member(self) -> bool {
        match self {
            StepKind::SetNames
            | StepKind::SetCarriers
            | StepKind::Renew
            | StepKind::StopServing => true,
            StepKind::Preflight
            | StepKind::Install
            | StepKind::ConfigureBalancer
            | StepKind::CreateAuthority
            | StepKind::Prepare
            | StepKind::Finish
            | StepKind::JoinWorker
            | StepKind::Reset
            | StepKind::Found
            | StepKind::StartMember
            | StepKind::ApplyManifests
            | StepKind::UploadConfig
            | StepKind::ConfigureNode
            | StepKind::DeleteNode
            | StepKind::AddMember
            | StepKind::PromoteMember
            | StepKind::RemoveMember
            | StepKind::Probe
            | StepKind::SetObjects
            | StepKind::RestartProxies
            | StepKind::Drain
            | StepKind::HandOver
            | StepKind::TaintNode
            | StepKind::UntaintNode
            | StepKind::StopNode
            | StepKind::StartNode
            | StepKind::Recover
            | StepKind::CheckStorage
            | StepKind::Measure
            | StepKind::TakeDown
            | StepKind::ApproveServing => false,
        }
    }
}
