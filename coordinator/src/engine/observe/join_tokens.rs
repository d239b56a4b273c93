//! Tracks the bootstrap tokens of `kubeadm join` commands that name an earlier endpoint. quorate cannot change these
//! commands and never sees the tokens' secrets, so it only reports them.

use crate::engine::agents::AgentState;
use crate::engine::state::{ClusterRecord, desired};
use quorate_proto::v1::EndpointCarrier;
use std::collections::{BTreeMap, BTreeSet};

/// On a control plane.
pub const NEW_LINE: &str = "kubeadm token create --print-join-command";

/// Ids of the tokens that are alive, by the newest list that any member has told.
pub fn alive(agents: &BTreeMap<String, AgentState>) -> BTreeSet<String> {
    let lists = agents.values().filter_map(|agent| {
        let report = agent.report.as_ref().filter(|_| agent.connected)?;
        let objects = report.endpoint.as_ref()?.objects.as_ref()?;
        let read_ms = agent.reported_ms.saturating_sub(objects.age_ms.into());
        Some((read_ms, &objects.join_tokens))
    });
    let newest = lists.max_by_key(|(read_ms, _)| *read_ms);
    let tokens = newest.into_iter().flat_map(|(_, tokens)| tokens);
    tokens.cloned().collect()
}

/// Those of before the endpoint moved last.
fn issued_before_move(
    record: &ClusterRecord,
    agents: &BTreeMap<String, AgentState>,
) -> Vec<String> {
    let alive = alive(agents);
    alive.intersection(&record.join_tokens).cloned().collect()
}

/// Their tokens sign the new cluster-info, and the authority is the same.
fn reissued(record: &ClusterRecord) -> String {
    let endpoint = desired::address(record.spec.cluster.endpoint.as_ref());
    format!(
        "begin them with `kubeadm join {endpoint}`, the rest holds; or on a control plane: {NEW_LINE}"
    )
}

pub fn carriers(
    record: &ClusterRecord,
    agents: &BTreeMap<String, AgentState>,
) -> Vec<EndpointCarrier> {
    let tokens = issued_before_move(record, agents).into_iter();
    let carrier = |token: String| EndpointCarrier {
        place: format!("join lines with the token {token}"),
        value: "an earlier endpoint".into(),
        state: "outside".into(),
        next: reissued(record),
        ..EndpointCarrier::default()
    };
    tokens.map(carrier).collect()
}

/// What is said when the earlier address goes.
pub fn drop_warning(
    record: &ClusterRecord,
    agents: &BTreeMap<String, AgentState>,
) -> Option<String> {
    let tokens = issued_before_move(record, agents);
    (!tokens.is_empty()).then(|| {
        format!(
            "join lines with the tokens {} name the address that goes; {}",
            tokens.join(", "),
            reissued(record)
        )
    })
}
