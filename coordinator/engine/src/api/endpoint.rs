//! `quorate endpoint show`: lists every reference to the endpoint, and the address that each one holds.

mod dns;

use crate::agents::AgentStates;
use crate::observe::{facts_from, join_tokens, pace};
use crate::shared::Shared;
use quorate_planner::health::{reachable, sans};
use quorate_planner::model::{
    Balancing, DesiredNode, DesiredState, EndpointRotationStage, Facts, NodeName, Observed,
};
use quorate_planner::operations::endpoint_rotation;
use quorate_planner::operations::endpoint_rotation::references;
use quorate_proto::coordinators::agent_status;
use quorate_proto::v1::*;
use quorate_state::{ClusterRecord, desired};

pub fn show(shared: &Shared, cluster: &str) -> Result<ShowEndpointResponse, Problem> {
    let record = shared.cluster_entry(cluster)?.value;
    let desired = desired::desired_state(&record);
    let now = shared.now();
    let mut agents = shared.agents_of(&record);
    pace::disconnect_silent(&mut agents, &desired, now);
    let facts = facts_from(shared, &record, &desired, &agents, now)?;
    let decision = endpoint_rotation::next(&facts, &desired, now);
    let rotation = record.active.endpoint_rotation().map(|rotation| {
        let from = rotation.previous.as_ref();
        let to = &rotation.target;
        let quiet = facts
            .old_endpoint_unused_since
            .filter(|_| rotation.stage == EndpointRotationStage::Soak);
        RotationInfo {
            operation: record.operation.clone().unwrap_or_default(),
            from: from.map(desired::endpoint),
            to: Some(desired::endpoint(to)),
            stage: rotation.stage.as_str().to_owned(),
            rolling_back: rotation.rolling_back,
            waiting_on: decision.waits.iter().map(ToString::to_string).collect(),
            behind: reachable::unreachable(&facts, &desired)
                .iter()
                .map(|node| node.0.clone())
                .collect(),
            soak_ends_unix_ms: quiet.map_or(0, |since| {
                i64::try_from(since.plus(rotation.soak_ms).0).unwrap_or(i64::MAX)
            }),
        }
    });
    Ok(ShowEndpointResponse {
        cluster: record.name.clone(),
        endpoint: record.spec.cluster.endpoint.clone(),
        served_by: served_by(&desired).to_owned(),
        rotation,
        references: references(&record, &desired, &facts, &agents),
        members: members(&desired, &facts),
    })
}

fn served_by(desired: &DesiredState) -> &'static str {
    let address = &desired.endpoint.address;
    match desired.balancing {
        _ if desired.control_plane_at(address).is_some() => "first-member",
        Balancing::None => "first-member",
        Balancing::External => "external",
        Balancing::Managed => "managed",
    }
}

fn members(desired: &DesiredState, facts: &Facts) -> Vec<MemberNames> {
    let one = |node: &DesiredNode| {
        let known = facts.node(&node.name);
        let serving = known.endpoint.known().and_then(|it| it.serving.as_ref());
        let served = serving.map(|it| it.names.clone()).unwrap_or_default();
        let (missing, _) = sans::difference(&served, desired, node);
        MemberNames {
            node: node.name.0.clone(),
            names: served.into_iter().collect(),
            missing: missing.into_iter().collect(),
            known: serving.is_some(),
        }
    };
    desired.control_planes().map(one).collect()
}

struct Classifier {
    /// The address for the references that quorate manages.
    wanted: String,
    /// The address for other clients. It differs if the nodes use their local proxies.
    public: String,
    other: Option<String>,
}

impl Classifier {
    fn state(&self, kind: EndpointRefKind, value: &str) -> ReferenceState {
        match kind {
            EndpointRefKind::Local => ReferenceState::Local,
            EndpointRefKind::Outside | EndpointRefKind::User | EndpointRefKind::Unspecified
                if value == self.wanted || value == self.public =>
            {
                ReferenceState::InLine
            }
            EndpointRefKind::Outside | EndpointRefKind::Unspecified => ReferenceState::Outside,
            EndpointRefKind::Follows if value == self.wanted => ReferenceState::InLine,
            EndpointRefKind::User | EndpointRefKind::Follows
                if Some(value) == self.other.as_deref() =>
            {
                ReferenceState::Earlier
            }
            EndpointRefKind::User => ReferenceState::Outside,
            EndpointRefKind::Follows => ReferenceState::Stray,
        }
    }

    fn reference(
        &self,
        node: &str,
        location: &str,
        value: &str,
        kind: EndpointRefKind,
    ) -> EndpointRefStatus {
        let state = self.state(kind, value);
        let next = match state {
            ReferenceState::Stray => "quorate endpoint repair",
            ReferenceState::Outside => {
                "quorate does not manage this reference: set it to the endpoint manually"
            }
            ReferenceState::InLine
            | ReferenceState::Local
            | ReferenceState::Earlier
            | ReferenceState::Unknown => "",
        };
        EndpointRefStatus {
            node: node.to_owned(),
            location: location.to_owned(),
            value: value.to_owned(),
            state: state.to_string(),
            next: next.to_owned(),
        }
    }
}

pub fn references(
    record: &ClusterRecord,
    desired: &DesiredState,
    facts: &Facts,
    agents: &AgentStates,
) -> Vec<EndpointRefStatus> {
    let other = record.active.endpoint_rotation().and_then(|it| {
        let other = it.previous.as_ref()?;
        let present = &desired.endpoint.address;
        Some(if present == other { &it.target } else { other }.to_string())
    });
    let classifier = Classifier {
        wanted: desired.node_endpoint().to_string(),
        public: desired.endpoint.address.to_string(),
        other,
    };
    let mut references = objects(&classifier, facts, agents);
    for node in desired.workload_nodes() {
        let agent = agents.get(&node.name.0);
        let view = agent.and_then(|it| it.report.as_ref()?.endpoint.as_ref());
        match view.filter(|_| facts.node(&node.name).connected) {
            None => references.push(EndpointRefStatus {
                node: node.name.0.clone(),
                state: ReferenceState::Unknown.to_string(),
                next: agent_status(&node.name.0),
                ..EndpointRefStatus::default()
            }),
            Some(view) => {
                references.extend(view.references.iter().map(|it| {
                    classifier.reference(&node.name.0, &it.location, &it.value, it.kind())
                }))
            }
        }
    }
    let mut hosts = vec![&desired.endpoint.address.host];
    hosts.extend(record.active.endpoint_rotation().map(|it| &it.target.host));
    hosts.dedup();
    for host in hosts {
        references.extend(dns::references(host, agents));
    }
    references.extend(join_tokens::endpoint_references(record, agents));
    references
}

/// The references in the cluster's API objects. Empty for a cluster without an API server.
fn objects(classifier: &Classifier, facts: &Facts, agents: &AgentStates) -> Vec<EndpointRefStatus> {
    let Observed::Known(objects) = &facts.objects else {
        return Vec::new();
    };
    let follows = EndpointRefKind::Follows;
    let config_map = |name: &str, value: &str| {
        classifier.reference("", &format!("ConfigMap {name}"), value, follows)
    };
    let mut references = Vec::new();
    // A cluster that kubeadm has made without a controlPlaneEndpoint gets one with its first rotation.
    if !objects.kubeadm.is_empty() {
        references.push(config_map("kube-system/kubeadm-config", &objects.kubeadm));
    }
    let has_info = references::has_cluster_info(objects);
    if has_info {
        references.push(config_map("kube-public/cluster-info", &objects.info));
    }
    if has_info && !objects.info_signed {
        references.push(EndpointRefStatus {
            location: "signatures of kube-public/cluster-info".into(),
            state: ReferenceState::Stray.to_string(),
            next:
                "check kube-controller-manager, which signs cluster-info for each bootstrap token"
                    .into(),
            ..EndpointRefStatus::default()
        });
    }
    if !objects.proxy.is_empty() {
        references.push(config_map("kube-system/kube-proxy", &objects.proxy));
    }
    for (NodeName(node), value) in &objects.proxies {
        // A pod that predates the first rotation does not record its endpoint, so assume the one in the ConfigMap.
        let value = if value.is_empty() {
            &objects.proxy
        } else {
            value
        };
        references.push(classifier.reference(node, "kube-proxy's pod", value, follows));
    }
    let outside = agents
        .values()
        .filter_map(|agent| agent.report.as_ref()?.endpoint.as_ref()?.objects.as_ref())
        .flat_map(|objects| &objects.outside);
    let mut seen = std::collections::BTreeSet::new();
    for it in outside.filter(|it| seen.insert(it.location.clone())) {
        let kind = EndpointRefKind::Outside;
        references.push(classifier.reference("", &it.location, &it.value, kind));
    }
    references
}
