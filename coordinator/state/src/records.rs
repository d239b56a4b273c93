//! The records that the engine stores. Everything else is observed again after a restart.

use super::active::ActiveOperations;
use super::adoption::AdoptionRecord;
use super::backups::Origin;
use super::in_effect::{InEffect, UpdateRecord};
use super::kind::OperationKind;
use quorate_certificate::{Certificate, Issued};
use quorate_planner::model::{
    ActiveOperation, Formation, KeyRotation, MembershipChange, NodeName, OutOfService,
    PodNetworkSources, PublishedService, StepFailure, StepKind,
};
use quorate_proto::v1::{
    Finding, Measured, OperationInfo, OperationState, Order, PendingSettings, Problem, Severity,
};
use quorate_spec::Spec;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The name under which the coordinator itself appears: in the audit log, and as the owner of its certificates.
pub const COORDINATOR: &str = "coordinator";
/// The holder of the virtual IP sends each of them two packets a second.
const MAX_LOST_BALANCERS: usize = 4;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterRecord {
    pub id: String,
    pub name: String,
    /// Increases with each change of the desired state. Orders carry it as their generation.
    pub revision: u64,
    pub spec: Spec,
    /// The only node that may ever bootstrap this cluster.
    #[serde(rename = "founder")]
    pub bootstrap_node: Option<String>,
    #[serde(flatten)]
    pub formation: Formation,
    /// After a restore, the members that may have bootstrapped or joined the cluster since the backup, until they report otherwise.
    #[serde(default, rename = "may_hold")]
    pub may_hold_data: BTreeSet<String>,
    /// Nodes that may hold leftovers of an abandoned join or of a former cluster. Those that do are reset before they are used again.
    pub dirty: BTreeSet<String>,
    /// The dirty nodes of which a recovery has outdated only the etcd data. They may join again without a reset.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub survivors: BTreeSet<String>,
    /// The ID of the running [`OperationRecord`].
    pub operation: Option<String>,
    /// The state of the operation in progress. It can outlive its [`OperationRecord`], as that of a stopped cluster does.
    #[serde(flatten)]
    pub active: ActiveOperations,
    #[serde(flatten)]
    pub endpoint: EndpointRecord,
    /// Dead nodes, from just before they get the out-of-service taint until it is removed.
    #[serde(default)]
    pub out_of_service: BTreeMap<String, OutOfService>,
    #[serde(default)]
    pub isolation: IsolationRecord,
    /// The digest of the last applied add-ons. It is stored here because the node that applied them may be removed, and users may edit
    /// them.
    #[serde(default, rename = "applied")]
    pub applied_addons: Option<String>,
    /// The revision before the add-ons last changed. As a part of their digest, it keeps an earlier set from counting as still applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addons_changed: Option<u64>,
    /// The digest of the image archives that the nodes should have. It follows the artifacts while no operation runs.
    #[serde(default)]
    pub images: String,
    /// Nodes that were removed, with the revision, while a control plane was unreachable. Its label markers do not apply to a replacement.
    #[serde(default, rename = "remembered")]
    pub removed_at_revision: BTreeMap<String, u64>,
    /// Settings that joined nodes have kept although the file has changed.
    #[serde(default)]
    pub in_effect: InEffect,
    #[serde(default)]
    pub update: UpdateRecord,
    /// The `kubernetes.config` that kubeadm's ConfigMaps were written from. None: the one in `spec`.
    #[serde(default)]
    pub uploaded_documents: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adoption: Option<AdoptionRecord>,
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub upkeep: UpkeepRecord,
    /// The snapshot from which the cluster is bootstrapped, until an apply has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
    /// It stays for as long as a restored cluster exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub keys: KeysRecord,
    /// The ports that LoadBalancer Services have on the load balancers, oldest Service first. It follows the cluster's API.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<PublishedService>,
    /// The addresses of the pod network from which Traefik believes a PROXY header. It follows the load balancers' reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_network_sources: Option<PodNetworkSources>,
    /// Whether Traefik's pods may be replaced to give them those addresses. That ends long connections, so a cluster that was stored without
    /// this field waits for its next apply.
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub may_replace_traefik: bool,
    /// The addresses that each load balancer has last reported, while node ports are filtered.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub balancer_addresses: BTreeMap<String, BTreeSet<String>>,
    /// The last HTTPS certificate that quorate has issued. It stays beside a user's own, because browsers may trust its CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued: Option<Issued>,
}

impl ClusterRecord {
    pub fn has_external_balancer(&self) -> bool {
        self.spec.mode == quorate_spec::file::Mode::External || self.endpoint.external
    }

    /// The HTTPS certificate, unless there is no host name or it has yet to be issued.
    pub fn https_certificate(&self) -> Option<&Certificate> {
        let own = self.spec.https.as_ref()?.certificate.as_ref();
        own.or(self.issued_in_use().map(|issued| &issued.certificate))
    }

    pub fn issued_in_use(&self) -> Option<&Issued> {
        let https = self.spec.https.as_ref()?;
        let issued = self.issued.as_ref()?;
        (https.certificate.is_none() && issued.hostname == https.hostname).then_some(issued)
    }

    /// The record of a new cluster.
    pub fn new(id: String, spec: Spec) -> Self {
        ClusterRecord {
            id,
            name: spec.cluster.name.clone(),
            revision: 0,
            spec,
            bootstrap_node: None,
            dirty: BTreeSet::new(),
            survivors: BTreeSet::new(),
            operation: None,
            active: ActiveOperations::default(),
            endpoint: EndpointRecord::default(),
            formation: Formation::New,
            may_hold_data: BTreeSet::new(),
            out_of_service: BTreeMap::new(),
            isolation: IsolationRecord::default(),
            applied_addons: None,
            addons_changed: None,
            images: String::new(),
            removed_at_revision: BTreeMap::new(),
            in_effect: InEffect::default(),
            update: UpdateRecord::default(),
            uploaded_documents: None,
            adoption: None,
            upkeep: UpkeepRecord::default(),
            restore: None,
            origin: None,
            keys: KeysRecord::default(),
            services: Vec::new(),
            pod_network_sources: None,
            may_replace_traefik: true,
            balancer_addresses: BTreeMap::new(),
            issued: None,
        }
    }

    /// Whether an apply has to run to its end, even if the cluster matches its file.
    pub fn awaits_apply(&self) -> bool {
        self.endpoint.balancer_unverified || self.restore.is_some()
    }

    pub fn is_rehearsal(&self) -> bool {
        self.origin.as_ref().is_some_and(|it| it.is_rehearsal)
    }

    pub fn is_etcd_member(&self, node: &str) -> bool {
        let mut members = self.spec.etcd_members();
        members.any(|member| member.config.name == node)
    }

    /// The nodes that were found in an adopted cluster, and whose agents have yet to record that.
    pub fn unadopted(&self) -> impl Iterator<Item = &String> {
        self.adoption.iter().flat_map(|it| &it.pending)
    }

    /// Why no node may be added without a changed cluster file: it would lack settings that the adoption could not read.
    pub fn unread_settings(&self) -> Vec<Problem> {
        self.adoption
            .iter()
            .flat_map(|it| it.lacking(&self.spec, &self.name))
            .collect()
    }

    /// Call this when a node has been adopted, or leaves the cluster.
    pub fn end_adoption_of(&mut self, node: &str) {
        if let Some(adoption) = &mut self.adoption {
            adoption.pending.remove(node);
        }
    }

    /// Call this before a node that was not reset leaves the desired state.
    pub fn remember_lost(&mut self, node: &str) {
        let node = self.spec.node(node).map(|it| &it.config);
        if let Some(node) = node.filter(|it| it.load_balancer && self.spec.virtual_ip.is_some()) {
            let lost = &mut self.endpoint.lost_balancers;
            lost.push(node.address.clone());
            lost.drain(..lost.len().saturating_sub(MAX_LOST_BALANCERS));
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

/// What rotations, applies and removals have left of the endpoint and its load balancers, beyond what the cluster file says.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointRecord {
    /// Nodes that were unreachable during an endpoint rotation and have not been updated since.
    #[serde(rename = "behind")]
    pub missed_rotation: BTreeSet<String>,
    /// The SANs that were dropped while those nodes were unreachable.
    #[serde(rename = "gone")]
    pub dropped_sans: BTreeSet<String>,
    /// The bootstrap tokens that were valid at the last rotation. Join commands with these tokens name an earlier endpoint.
    pub join_tokens: BTreeSet<String>,
    /// No apply has verified the external load balancer or the virtual IP yet.
    #[serde(rename = "unproven")]
    pub balancer_unverified: bool,
    /// `loadBalancer.nodeLocal` has changed, and no apply has finished since.
    pub switching_nodes: bool,
    /// The endpoint is an external load balancer, regardless of the mode in the cluster file.
    pub external: bool,
    /// Load balancers that no longer serve the API, because the endpoint has moved away from them.
    pub retired: BTreeSet<String>,
    /// The addresses of load balancers that were removed without a reset, oldest first. They stay peers of the virtual IP: if one starts
    /// again and hears no holder, it takes the address too.
    pub lost_balancers: Vec<String>,
}

/// What outlives the operations of a key rotation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeysRecord {
    /// The unfinished rotation, as its current part began. While it is paused or interrupted, it blocks no other operation.
    pub rotation: Option<KeyRotation>,
    /// The workers that were away. They take no part in a rotation until they have caught up.
    pub behind: BTreeSet<NodeName>,
}

/// What the coordinator has repaired and patched without a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpkeepRecord {
    /// The start times of the automatic repairs whose symptom remains, by node and kind.
    pub attempts: BTreeMap<String, BTreeMap<String, Vec<u64>>>,
    /// The end of the last maintenance window that was used.
    pub window_end_ms: u64,
    /// The nodes that the last window ended before. They go first in the next one.
    pub unpatched: BTreeSet<String>,
    /// The nodes that could not be taken down in that window so far.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub left_out: BTreeSet<NodeName>,
    /// The nodes that a patch has changed and not brought back. No window is used until another patch has succeeded.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub failed_patch: BTreeSet<NodeName>,
}

/// The fencing settings, under which nodes freeze pods when they are isolated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsolationRecord {
    /// 0 disables fencing.
    pub fence_ms: u64,
    /// Increases with each change of the settings. 0 means that fencing was never enabled.
    pub generation: u64,
    /// The nodes that have confirmed the settings.
    pub armed: BTreeSet<String>,
    /// When each node last fenced itself.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last: BTreeMap<String, quorate_proto::v1::Fencing>,
}

/// The limit on failures in a finished operation. Hundreds of operations are kept, and each may have failed on thousands of nodes.
const FAILURES_KEPT: usize = 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OperationRecord {
    pub id: String,
    pub cluster: String,
    pub kind: OperationKind,
    /// The nodes or claims that it was started for. It is empty if the operation is about the whole cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subject: String,
    pub state: OperationState,
    pub ordered_by: String,
    pub started_ms: u64,
    pub finished_ms: u64,
    pub problem: Option<Problem>,
    /// The nodes that the problem is about.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problem_nodes: Vec<String>,
    #[serde(rename = "troubles")]
    pub failures: Vec<StepFailure>,
    pub rejected_calls: u32,
    pub membership_held_ms: u64,
    /// The measurements of a drill.
    #[serde(default)]
    pub measured: Option<Measured>,
    /// Who cancelled the operation. No new step starts once this is set.
    #[serde(default)]
    pub cancelled_by: Option<String>,
    /// The settings of the cluster file that were not in effect when this apply finished.
    #[serde(default)]
    pub pending_settings: Vec<PendingSettings>,
}

impl OperationRecord {
    /// `n1 in prod`, or only the cluster.
    pub fn place(&self) -> String {
        match self.subject.as_str() {
            "" => self.cluster.clone(),
            subject => format!("{subject} in {}", self.cluster),
        }
    }

    pub fn info(&self) -> OperationInfo {
        OperationInfo {
            id: self.id.clone(),
            cluster: self.cluster.clone(),
            kind: self.kind.to_string(),
            subject: self.subject.clone(),
            state: self.state.to_string(),
            ordered_by: self.ordered_by.clone(),
            started_unix_ms: self.started_ms as i64,
            finished_unix_ms: self.finished_ms as i64,
            problem: self.problem.clone(),
            problem_nodes: self.problem_nodes.clone(),
            rejected_etcd_calls: self.rejected_calls,
            membership_held_ms: self.membership_held_ms,
            measured: self.measured.clone(),
            pending_settings: self.pending_settings.clone(),
        }
    }

    pub fn into_finished(self, state: OperationState, now_ms: u64) -> Self {
        let mut failures = self.failures;
        failures.truncate(FAILURES_KEPT);
        OperationRecord {
            state,
            finished_ms: now_ms,
            failures,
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

/// The membership lock: the one etcd membership change that a cluster may have in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MembershipLockRecord {
    pub change: MembershipChange,
}

/// The findings of a node's last preflight check, with the digest of the desired state that it checked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindingsRecord {
    pub digest: String,
    pub findings: Vec<Finding>,
}

impl FindingsRecord {
    pub fn fatal(&self) -> Vec<String> {
        let findings = self.findings.iter();
        let fatal = findings.filter(|it| it.severity() == Severity::Fatal);
        let line = |finding: &Finding| {
            let problem = finding.problem.clone().unwrap_or_default();
            match problem.next.as_str() {
                "" => format!("{}: {}", finding.name, problem.what),
                next => format!("{}: {} (next: {next})", finding.name, problem.what),
            }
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
