//! The records that the engine stores. Everything else is observed again after a restart.

use super::active::ActiveOperations;
use super::in_effect::InEffect;
use super::kind::OperationKind;
use crate::spec::Spec;
use quorate_planner::model::{ActiveOperation, Change, OutOfService, StepKind, Trouble};
use quorate_proto::v1::{
    Finding, Measured, OperationInfo, Order, PendingSettings, Problem, Severity,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The name under which the coordinator itself appears: in the audit log, and as the owner of its certificates.
pub const COORDINATOR: &str = "coordinator";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterRecord {
    pub id: String,
    pub name: String,
    /// Grows with each change of the wish; orders carry it as their generation.
    pub revision: u64,
    pub spec: Spec,
    /// The only node that may ever form this cluster.
    pub founder: Option<String>,
    /// Nodes that may hold what is left of a join that was given up, or of a cluster that is no more: reset before they are used again,
    /// if they do.
    pub dirty: BTreeSet<String>,
    /// The ID of the running [`OperationRecord`].
    pub operation: Option<String>,
    /// The state of the operation in progress. It can outlive its [`OperationRecord`], as that of a stopped cluster does.
    #[serde(flatten)]
    pub active: ActiveOperations,
    /// Nodes that were away when the endpoint moved and have not caught up.
    #[serde(default)]
    pub behind: BTreeSet<String>,
    /// Names that were dropped without them.
    #[serde(default)]
    pub gone: BTreeSet<String>,
    /// Bootstrap tokens that were alive when the endpoint moved last: join lines with them name an earlier one.
    #[serde(default)]
    pub join_tokens: BTreeSet<String>,
    /// A load balancer of somebody else's that no apply has proven yet.
    #[serde(default)]
    pub unproven: bool,
    /// The endpoint is a load balancer of somebody else's, whatever the file's mode is.
    #[serde(default)]
    pub external: bool,
    /// Load balancers that serve the API no more, since the endpoint left them.
    #[serde(default)]
    pub retired: BTreeSet<String>,

    /// A second member has joined, a node has left or been replaced, or the cluster was recovered: the founder may be another machine by
    /// now, and nobody forms the cluster again.
    #[serde(default)]
    pub formed: bool,
    /// Its founder has formed it.
    #[serde(default)]
    pub founded: bool,
    /// Of a record out of a backup: members that may have formed the cluster since, or joined it, until they tell that they have not.
    #[serde(default)]
    pub may_hold: BTreeSet<String>,
    /// Dead nodes, from before they are declared out of service until that is taken back.
    #[serde(default)]
    pub out_of_service: BTreeMap<String, OutOfService>,
    #[serde(default)]
    pub isolation: IsolationRecord,
    /// The digest of the add-ons that were applied last. The member that did it may leave, and they are their users' to change from then on.
    #[serde(default)]
    pub applied: Option<String>,
    /// The digest of the image archives at the last apply. Archives that were added since reach running nodes with the next one.
    #[serde(default)]
    pub images: String,
    /// Nodes that left, at this revision, while a member could not be told: what that remembers of their labels is not of a successor.
    #[serde(default)]
    pub remembered: BTreeMap<String, u64>,
    /// Settings that joined nodes have kept although the file has changed.
    #[serde(default)]
    pub in_effect: InEffect,
    /// The `kubernetes.config` that kubeadm's ConfigMaps were written from. None: the one in `spec`.
    #[serde(default)]
    pub uploaded_documents: Option<Vec<String>>,
}

impl ClusterRecord {
    /// A cluster of which nothing exists yet.
    pub fn new(id: String, spec: Spec) -> Self {
        ClusterRecord {
            id,
            name: spec.cluster.name.clone(),
            revision: 0,
            spec,
            founder: None,
            dirty: BTreeSet::new(),
            operation: None,
            active: ActiveOperations::default(),
            behind: BTreeSet::new(),
            gone: BTreeSet::new(),
            join_tokens: BTreeSet::new(),
            unproven: false,
            external: false,
            retired: BTreeSet::new(),
            formed: false,
            founded: false,
            may_hold: BTreeSet::new(),
            out_of_service: BTreeMap::new(),
            isolation: IsolationRecord::default(),
            applied: None,
            images: String::new(),
            remembered: BTreeMap::new(),
            in_effect: InEffect::default(),
            uploaded_documents: None,
        }
    }

    /// A copy of the record with `operation` as its active operation.
    pub fn with(&self, operation: ActiveOperation) -> Self {
        let mut record = self.clone();
        record.active.set(operation);
        record
    }

    /// A copy of the record without an active operation.
    pub fn idle(&self) -> Self {
        ClusterRecord {
            active: ActiveOperations::default(),
            ..self.clone()
        }
    }
}

/// The terms on which nodes stop their own pods when nobody can see them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsolationRecord {
    /// 0: they do not.
    pub fence_ms: u64,
    /// Grows with each change of the terms; 0: there never were any.
    pub generation: u64,
    /// Who has taken them on, by its own word.
    pub armed: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OperationState {
    Running,
    Done,
    Failed,
    /// A later apply of the same cluster took over.
    Superseded,
    /// On an operator's word.
    Cancelled,
}

impl OperationState {
    pub fn word(self) -> &'static str {
        match self {
            OperationState::Running => "running",
            OperationState::Done => "done",
            OperationState::Failed => "failed",
            OperationState::Superseded => "superseded",
            OperationState::Cancelled => "cancelled",
        }
    }
}

/// Troubles of an operation that has ended: hundreds of them are kept, and each may have failed on thousands of nodes.
const TROUBLES_KEPT: usize = 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OperationRecord {
    pub id: String,
    pub cluster: String,
    pub kind: OperationKind,
    pub state: OperationState,
    pub ordered_by: String,
    pub started_ms: u64,
    pub finished_ms: u64,
    pub problem: Option<Problem>,
    pub troubles: Vec<Trouble>,
    pub rejected_calls: u32,
    pub membership_held_ms: u64,
    /// Of a drill.
    #[serde(default)]
    pub measured: Option<Measured>,
    /// On whose word nothing of it begins any more.
    #[serde(default)]
    pub cancelled_by: Option<String>,
    /// What the cluster still lacked of its file when this apply was done.
    #[serde(default)]
    pub pending_settings: Vec<PendingSettings>,
}

impl OperationRecord {
    pub fn info(&self) -> OperationInfo {
        OperationInfo {
            id: self.id.clone(),
            cluster: self.cluster.clone(),
            kind: self.kind.to_string(),
            state: self.state.word().to_owned(),
            ordered_by: self.ordered_by.clone(),
            started_unix_ms: self.started_ms as i64,
            finished_unix_ms: self.finished_ms as i64,
            problem: self.problem.clone(),
            rejected_etcd_calls: self.rejected_calls,
            membership_held_ms: self.membership_held_ms,
            measured: self.measured.clone(),
            pending_settings: self.pending_settings.clone(),
        }
    }

    pub fn ended(self, state: OperationState, now_ms: u64) -> Self {
        let mut troubles = self.troubles;
        troubles.truncate(TROUBLES_KEPT);
        OperationRecord {
            state,
            finished_ms: now_ms,
            troubles,
            ..self
        }
    }
}

/// An order that was sent and has no result yet. Written before it is sent, deleted with its result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OrderRecord {
    pub order: Order,
    pub step: StepKind,
    pub on: String,
    pub subject: String,
    pub sent_ms: u64,
}

/// The one membership change of a cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SlotRecord {
    pub change: Change,
}

/// What a node's last preflight found, for the wish with this digest.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindingsRecord {
    pub digest: String,
    pub findings: Vec<Finding>,
}

impl FindingsRecord {
    pub fn fatal(&self) -> Vec<String> {
        let findings = self.findings.iter();
        let fatal = findings.filter(|it| it.severity() == Severity::Fatal);
        let line = |it: &Finding| {
            format!(
                "{}: {}",
                it.name,
                it.problem.as_ref().map_or("", |it| &it.what)
            )
        };
        fatal.map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::order::Action;
    use quorate_proto::v1::{DeleteNode, Preflight};

    /// An order outlives an upgrade of the coordinator, and the release that wrote it did not know the newest fields.
    #[test]
    fn orders_of_an_earlier_release_are_read() {
        let delete = DeleteNode {
            name: "n3".to_owned(),
            ..DeleteNode::default()
        };
        let earlier = [
            (Action::DeleteNode(delete), r#","unwritten_only":false"#),
            (
                Action::Preflight(Preflight::default()),
                r#","clock_ahead_ms":0"#,
            ),
        ];
        for (action, newer) in earlier {
            let record = OrderRecord {
                order: Order {
                    action: Some(action),
                    ..Order::default()
                },
                step: StepKind::DeleteNode,
                on: "n1".to_owned(),
                subject: "n3".to_owned(),
                sent_ms: 1,
            };
            let text = serde_json::to_string(&record).expect("written");
            assert!(text.contains(newer), "{text}");
            let read = serde_json::from_str::<OrderRecord>(&text.replace(newer, ""));
            assert_eq!(read.expect("read").order, record.order);
        }
    }
}
