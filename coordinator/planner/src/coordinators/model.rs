//! The facts, steps and decisions of operations on the coordinators.

use quorate_proto::v1::Problem;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub trait CoordinatorOperation {
    /// A cancelled operation undoes what must not stay, and is then done.
    fn next(&self, facts: &CoordinatorFacts) -> CoordinatorDecision;

    /// Why it cannot be cancelled now.
    fn cancel_refusal(&self, _facts: &CoordinatorFacts) -> Option<&'static str> {
        None
    }
}

/// What the running operation is to achieve. It is stored, so the next leader continues it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// The stages of the members say what changes.
    Change,
    /// The stage of the CA's rotation says where it goes.
    RotateCa,
    /// The coordinator of the last release stores this, and a new leader continues it. So its form is frozen.
    Upgrade(Release),
    UpgradeAgents {
        release: Release,
        batch_size: usize,
    },
}

impl Request {
    pub fn release(&self) -> Option<&Release> {
        match self {
            Request::Upgrade(release) | Request::UpgradeAgents { release, .. } => Some(release),
            Request::Change | Request::RotateCa => None,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    pub version: String,
    /// The digests of the only artifacts that the upgrade may install.
    pub digests: Vec<String>,
    /// The nodes whose agents are to get it.
    pub agents: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoordinatorDecision {
    pub steps: Vec<CoordinatorStep>,
    /// What the operation waits for, by node.
    pub waits: BTreeMap<String, String>,
    pub is_done: bool,
}

#[derive(Clone, Debug, Default)]
pub struct CoordinatorFacts {
    /// The node of the leader. Empty if its machine is not enrolled.
    pub own: String,
    /// The store is in etcd.
    pub is_shared: bool,
    /// The agents have had the time to find this leader.
    pub has_settled: bool,
    /// The coordinators use an etcd of the user's.
    pub is_external: bool,
    pub etcd: Option<Etcd>,
    /// Empty for a single coordinator.
    pub members: Vec<Machine>,
    /// The former members whose machines have yet to be cleaned up.
    pub departed: Vec<Machine>,
    pub request: Option<Request>,
    pub is_cancelled: bool,
    pub ca: CaFacts,
    /// During an upgrade, the coordinators that are not known to run its release.
    pub old_coordinators: Vec<String>,
    pub old_agents: Vec<OldAgent>,
}

/// An agent that is older than the leader, or that is not known to run the package that it was to get.
#[derive(Clone, Debug, Default)]
pub struct OldAgent {
    pub node: String,
    /// The cluster in which it is a control plane, an etcd member or a load balancer.
    pub server_of: Option<String>,
    pub reports: bool,
    pub silent_ms: u64,
    /// It runs an order, behind which its upgrade would wait.
    pub is_busy: bool,
    /// The running operation names it.
    pub is_asked: bool,
    pub has_package: bool,
    /// Another agent has connected with that version.
    pub is_proven: bool,
    /// It may have been ordered to install the package. This is stored.
    pub is_begun: bool,
    /// Why its last attempt has failed.
    pub failure: Option<Problem>,
}

/// Each text is the name of a node.
#[derive(Clone, Debug, Default)]
pub struct CaFacts {
    pub stage: CaStage,
    /// The CAs of the current or the last rotation both open the store in etcd.
    pub both_open_store: bool,
    /// The standbys that are not known to have the leader's CA.
    pub standbys_behind: Vec<String>,
    /// The nodes whose agents are moving to the CA that will remain.
    pub renewing: Vec<String>,
    /// Root's context there is from an earlier stage.
    pub old_contexts: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CaStage {
    /// There is no rotation.
    #[default]
    One,
    Forward,
    Back,
}

/// The coordinators' own etcd.
#[derive(Clone, Copy, Debug, Default)]
pub struct Etcd {
    /// 0 if the member list is unknown.
    pub voters: usize,
    pub is_busy: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Machine {
    pub node: String,
    pub node_id: String,
    pub stage: Stage,
    pub enrolled: bool,
    pub connected: bool,
    pub has_user: bool,
    pub etcd_agent_enrolled: bool,
    pub etcd_agent_reports: bool,
    /// Whether its etcd member has joined. `None` if the coordinators' etcd does not have its node.
    pub in_etcd: Option<bool>,
    /// Whether the machine's etcd member is a healthy voter. Also true if the coordinators have no etcd of their own.
    pub votes: bool,
    /// How many artifacts its standby lacks. `None` if that does not report.
    pub lacks_artifacts: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    #[default]
    Added,
    /// The machine has the software, and joins etcd.
    Prepared,
    Running,
    Leaving,
}

impl CoordinatorFacts {
    /// Nothing is known to work on a machine that is no member.
    pub fn of(&self, node: &str) -> Machine {
        self.members
            .iter()
            .find(|member| member.node == node)
            .cloned()
            .unwrap_or_default()
    }

    /// Whether it is a standby that can take over.
    pub fn is_ready(&self, member: &Machine) -> bool {
        member.node != self.own
            && member.stage == Stage::Running
            && member.lacks_artifacts == Some(0)
    }
}

/// Each text is the name of a node. Every step is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CoordinatorStep {
    Prepare(String),
    FormEtcd,
    MoveToEtcd,
    Start(String),
    /// Its certificate was revoked, or its addition was cancelled.
    Expel(String),
    Resign,
    RemoveFromEtcd(String),
    Depart(String),
    MoveToDisk,
    Dissolve,
    ForgetEtcd,
    Revoke(String),
    CleanUp(String),
    ShareKey,
    ReplaceKey,
    RenewContext(String),
    Upgrade(String),
    /// Like `Resign`, but it fails if the leadership keeps coming back.
    HandOver,
    UpgradeAgent {
        node: String,
        is_asked: bool,
    },
    /// It fails unless the agent reports in time.
    AwaitAgent(String),
}

impl CoordinatorStep {
    /// `None` stands for the leader.
    pub fn node(&self) -> Option<&str> {
        use CoordinatorStep::*;
        match self {
            Prepare(node)
            | Start(node)
            | Expel(node)
            | RemoveFromEtcd(node)
            | Depart(node)
            | Revoke(node)
            | CleanUp(node)
            | RenewContext(node)
            | Upgrade(node)
            | UpgradeAgent { node, .. }
            | AwaitAgent(node) => Some(node),
            FormEtcd | MoveToEtcd | Resign | MoveToDisk | Dissolve | ForgetEtcd | ShareKey
            | ReplaceKey | HandOver => None,
        }
    }

    /// Whether the step only waits for an agent or for the engine. Other steps run beside such a step, and its wait may be given up.
    pub fn waits(&self) -> bool {
        use CoordinatorStep::*;
        matches!(
            self,
            Prepare(_)
                | FormEtcd
                | Start(_)
                | RemoveFromEtcd(_)
                | ForgetEtcd
                | CleanUp(_)
                | RenewContext(_)
                | Upgrade(_)
                | HandOver
                | UpgradeAgent { .. }
                | AwaitAgent(_)
        )
    }

    /// Whether the step runs outside any operation, because its machine may never return.
    pub fn is_background(&self) -> bool {
        matches!(
            self,
            CoordinatorStep::CleanUp(_)
                | CoordinatorStep::ShareKey
                | CoordinatorStep::ReplaceKey
                | CoordinatorStep::RenewContext(_)
                | CoordinatorStep::UpgradeAgent {
                    is_asked: false,
                    ..
                }
        )
    }

    pub fn description(&self) -> &'static str {
        match self {
            CoordinatorStep::Prepare(_) => "installing the software",
            CoordinatorStep::FormEtcd => "adding the members of etcd",
            CoordinatorStep::MoveToEtcd => "moving the state to etcd",
            CoordinatorStep::Start(_) => "starting",
            CoordinatorStep::ShareKey => "letting the new CA open the store",
            CoordinatorStep::ReplaceKey => "replacing the store's key",
            CoordinatorStep::RenewContext(_) => "renewing root's context",
            CoordinatorStep::Upgrade(_) => "upgrading the coordinator",
            CoordinatorStep::UpgradeAgent { .. } => "upgrading the agent",
            CoordinatorStep::AwaitAgent(_) => "waiting for its agent",
            CoordinatorStep::Resign | CoordinatorStep::HandOver => "handing over to a standby",
            CoordinatorStep::Expel(_)
            | CoordinatorStep::RemoveFromEtcd(_)
            | CoordinatorStep::Depart(_) => "leaving etcd",
            CoordinatorStep::MoveToDisk | CoordinatorStep::Dissolve => {
                "moving the state to its disk"
            }
            CoordinatorStep::ForgetEtcd
            | CoordinatorStep::Revoke(_)
            | CoordinatorStep::CleanUp(_) => "cleaning up",
        }
    }
}

/// The wait after a step has failed this often. It doubles from 3 seconds to 13 minutes.
pub fn backoff_ms(attempts: u32) -> u64 {
    3_000 << attempts.saturating_sub(1).min(8)
}
