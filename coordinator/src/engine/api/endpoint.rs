//! `quorate endpoint show`: lists every reference to the endpoint, and the address that each one holds.

mod dns;

use crate::engine::agents::AgentState;
use crate::engine::observe::{facts_from, join_tokens, pace};
use crate::engine::shared::Shared;
use crate::engine::state::{ClusterRecord, desired};
use crate::spec::file::Mode;
use quorate_planner::health::{reachable, sans};
use quorate_planner::model::{DesiredNode, DesiredState, Facts, NodeName, Observed, RotationStage};
use quorate_planner::operations::rotation;
use quorate_planner::operations::rotation::references;
use quorate_proto::v1::*;
use std::collections::BTreeMap;

pub fn show(shared: &Shared, cluster: &str) -> Result<ShowEndpointResponse, Problem> {
    let record = shared.cluster_entry(cluster)?.value;
    let intent = desired::desired_state(&record);
    let now = shared.now();
    let mut agents = shared.agents_of(&record);
    pace::disconnect_silent(&mut agents, &intent, now);
    let facts = facts_from(shared, &record, &intent, &agents, now)?;
    let decision = rotation::next(&facts, &intent, now);
    let rotation = record.active.rotation().map(|rotation| {
        let (from, to) = (rotation.previous.as_ref(), &rotation.target);
        let quiet = facts
            .old_endpoint_unused_since
            .filter(|_| rotation.stage == RotationStage::Soak);
        RotationInfo {
            operation: record.operation.clone().unwrap_or_default(),
            from: from.map(desired::endpoint),
            to: Some(desired::endpoint(to)),
            stage: rotation.stage.as_str().to_owned(),
            rolling_back: rotation.rolling_back,
            waiting_on: decision.waits.iter().map(ToString::to_string).collect(),
            behind: reachable::unreachable(&facts, &intent)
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
        served_by: served_by(&record).to_owned(),
        rotation,
        carriers: references(&record, &intent, &facts, &agents),
        members: members(&intent, &facts),
    })
}

fn served_by(record: &ClusterRecord) -> &'static str {
    let host = record.spec.cluster.endpoint.as_ref().map(|it| &it.host);
    let member = record
        .spec
        .members()
        .any(|node| Some(&node.config.address) == host);
    if member {
        return "first-member";
    }
    match record.spec.mode {
        Mode::None | Mode::External | Mode::Managed if record.external => "external",
        Mode::None => "first-member",
        Mode::External => "external",
        Mode::Managed => "managed",
    }
}

fn members(intent: &DesiredState, facts: &Facts) -> Vec<MemberNames> {
    let one = |node: &DesiredNode| {
        let known = facts.node(&node.name);
        let serving = known.endpoint.known().and_then(|it| it.serving.as_ref());
        let served = serving.map(|it| it.names.clone()).unwrap_or_default();
        let (missing, _) = sans::difference(&served, intent, node);
        MemberNames {
            node: node.name.0.clone(),
            names: served.into_iter().collect(),
            missing: missing.into_iter().collect(),
            known: serving.is_some(),
        }
    };
    intent.control_planes().map(one).collect()
}

struct Classifier {
    wanted: String,
    other: Option<String>,
}

impl Classifier {
    fn state(&self, kind: CarrierKind, value: &str) -> &'static str {
        match kind {
            CarrierKind::Local => "local",
            CarrierKind::Outside | CarrierKind::User | CarrierKind::Unspecified
                if value == self.wanted =>
            {
                "in-line"
            }
            CarrierKind::Outside | CarrierKind::Unspecified => "outside",
            CarrierKind::User | CarrierKind::Follows if value == self.wanted => "in-line",
            CarrierKind::User | CarrierKind::Follows if Some(value) == self.other.as_deref() => {
                "earlier"
            }
            CarrierKind::User => "outside",
            CarrierKind::Follows => "stray",
        }
    }

    fn reference(
        &self,
        node: &str,
        place: &str,
        value: &str,
        kind: CarrierKind,
    ) -> EndpointCarrier {
        let state = self.state(kind, value);
        let next = match state {
            "stray" => "quorate endpoint repair",
            "outside" => "quorate does not manage this reference: set it to the endpoint manually",
            _ => "",
        };
        EndpointCarrier {
            node: node.to_owned(),
            place: place.to_owned(),
            value: value.to_owned(),
            state: state.to_owned(),
            next: next.to_owned(),
        }
    }
}

fn references(
    record: &ClusterRecord,
    intent: &DesiredState,
    facts: &Facts,
    agents: &BTreeMap<String, AgentState>,
) -> Vec<EndpointCarrier> {
    let other = record.active.rotation().and_then(|it| {
        let other = it.previous.as_ref()?;
        let present = &intent.endpoint.address;
        Some(if present == other { &it.target } else { other }.to_string())
    });
    let classifier = Classifier {
        wanted: intent.endpoint.address.to_string(),
        other,
    };
    let mut carriers = objects(&classifier, facts, agents);
    for node in intent
        .nodes
        .iter()
        .filter(|node| node.control_plane || node.worker)
    {
        let reported = facts.node(&node.name).connected;
        let report = agents.get(&node.name.0).and_then(|it| it.report.as_ref());
        match report
            .and_then(|it| it.endpoint.as_ref())
            .filter(|_| reported)
        {
            None => carriers.push(EndpointCarrier {
                node: node.name.0.clone(),
                state: "unknown".into(),
                next: format!("on {}: systemctl status quorate-agent", node.name),
                ..EndpointCarrier::default()
            }),
            Some(view) => carriers.extend(
                view.carriers
                    .iter()
                    .map(|it| classifier.reference(&node.name.0, &it.place, &it.value, it.kind())),
            ),
        }
    }
    let mut hosts = vec![&intent.endpoint.address.host];
    hosts.extend(
        record
            .active
            .rotation()
            .into_iter()
            .map(|it| &it.target.host),
    );
    hosts.dedup();
    for host in hosts {
        carriers.extend(dns::references(host, agents));
    }
    carriers.extend(join_tokens::endpoint_references(record, agents));
    carriers
}

/// The references in the cluster's API objects. Empty for a cluster without an API server.
fn objects(
    classifier: &Classifier,
    facts: &Facts,
    agents: &BTreeMap<String, AgentState>,
) -> Vec<EndpointCarrier> {
    let Observed::Known(objects) = &facts.objects else {
        return Vec::new();
    };
    let follows = CarrierKind::Follows;
    let mut carriers = vec![classifier.reference(
        "",
        "ConfigMap kube-system/kubeadm-config",
        &objects.kubeadm,
        follows,
    )];
    let has_info = references::has_cluster_info(objects);
    if has_info {
        carriers.push(classifier.reference(
            "",
            "ConfigMap kube-public/cluster-info",
            &objects.info,
            follows,
        ));
    }
    if has_info && !objects.info_signed {
        carriers.push(EndpointCarrier {
            place: "signatures of kube-public/cluster-info".into(),
            state: "stray".into(),
            next:
                "check kube-controller-manager, which signs cluster-info for each bootstrap token"
                    .into(),
            ..EndpointCarrier::default()
        });
    }
    if !objects.proxy.is_empty() {
        carriers.push(classifier.reference(
            "",
            "ConfigMap kube-system/kube-proxy",
            &objects.proxy,
            follows,
        ));
    }
    for (NodeName(node), value) in &objects.proxies {
        // A pod that predates the first rotation does not record its endpoint, so assume the one in the ConfigMap.
        let value = if value.is_empty() {
            &objects.proxy
        } else {
            value
        };
        carriers.push(classifier.reference(node, "kube-proxy's pod", value, follows));
    }
    let outside = agents
        .values()
        .filter_map(|agent| agent.report.as_ref()?.endpoint.as_ref()?.objects.as_ref())
        .flat_map(|objects| &objects.outside);
    let mut seen = std::collections::BTreeSet::new();
    for carrier in outside {
        if seen.insert(&carrier.place) {
            carriers.push(classifier.reference(
                "",
                &carrier.place,
                &carrier.value,
                CarrierKind::Outside,
            ));
        }
    }
    carriers
}
