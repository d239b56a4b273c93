//! Tracks the bootstrap tokens of `kubeadm join` commands that name an earlier endpoint. quorate cannot change these
//! commands and never sees the tokens' secrets, so it only reports them.

use crate::agents::AgentStates;
use quorate_proto::v1::{EndpointRefStatus, ReferenceState};
use quorate_state::{ClusterRecord, desired};
use std::collections::BTreeSet;

/// The command that prints a new join command on a control plane.
pub const PRINT_JOIN_COMMAND: &str = "kubeadm token create --print-join-command";

/// The IDs of the valid tokens, from the newest list that a control plane has reported.
pub fn valid_tokens(agents: &AgentStates) -> BTreeSet<String> {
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

/// The valid tokens that were issued before the last rotation.
fn issued_before_move(record: &ClusterRecord, agents: &AgentStates) -> Vec<String> {
    let alive = valid_tokens(agents);
    alive
        .intersection(&record.endpoint.join_tokens)
        .cloned()
        .collect()
}

/// How to update a join command. Only the endpoint changes: the old tokens sign the new cluster-info, and the CA is the same.
fn update_hint(record: &ClusterRecord) -> String {
    let endpoint = desired::address(record.spec.cluster.endpoint.as_ref());
    format!(
        "change them to start with `kubeadm join {endpoint}`, or run on a control plane: {PRINT_JOIN_COMMAND}"
    )
}

pub fn endpoint_references(record: &ClusterRecord, agents: &AgentStates) -> Vec<EndpointRefStatus> {
    let tokens = issued_before_move(record, agents).into_iter();
    let reference = |token: String| EndpointRefStatus {
        location: format!("join commands with the token {token}"),
        value: "an earlier endpoint".into(),
        state: ReferenceState::Outside.to_string(),
        next: update_hint(record),
        ..EndpointRefStatus::default()
    };
    tokens.map(reference).collect()
}

/// The warning to show when the old address is dropped.
pub fn drop_warning(record: &ClusterRecord, agents: &AgentStates) -> Option<String> {
    let tokens = issued_before_move(record, agents);
    (!tokens.is_empty()).then(|| {
        format!(
            "join commands with the tokens {} use the old address; {}",
            tokens.join(", "),
            update_hint(record)
        )
    })
}
