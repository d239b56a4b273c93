//! Shows what each node resolves the endpoint's name to, and which nodes disagree with the others. quorate does not
//! manage DNS.

use crate::agents::AgentStates;
use quorate_proto::v1::{EndpointRefStatus, ReferenceState};
use std::collections::BTreeMap;

/// Empty for an IP address, or for a name that no node has looked up.
pub fn references(host: &str, agents: &AgentStates) -> Vec<EndpointRefStatus> {
    let answers: Vec<(&str, String)> = agents
        .iter()
        .filter(|(_, agent)| agent.connected)
        .filter_map(|(node, agent)| {
            let view = agent.report.as_ref()?.endpoint.as_ref()?;
            let mut resolved = view.resolved.iter();
            let answer = resolved.find(|it| it.host.eq_ignore_ascii_case(host))?;
            Some((node.as_str(), answer.addresses.join(", ")))
        })
        .collect();
    let most_common = most_common(&answers);
    let reference = |(node, value): &(&str, String)| EndpointRefStatus {
        node: (*node).to_owned(),
        location: format!("DNS: {host}"),
        value: value.clone(),
        state: ReferenceState::Outside.to_string(),
        next: next(node, host, value, &most_common),
    };
    answers.iter().map(reference).collect()
}

/// The answer that most nodes get.
fn most_common(answers: &[(&str, String)]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, value) in answers.iter().filter(|(_, value)| !value.is_empty()) {
        *counts.entry(value).or_default() += 1;
    }
    let most = counts.into_iter().max_by_key(|(_, count)| *count);
    most.map(|(value, _)| value.to_owned()).unwrap_or_default()
}

fn next(node: &str, host: &str, value: &str, most_common: &str) -> String {
    let fix = format!("fix the name server or /etc/hosts on {node}: getent ahosts {host}");
    match value {
        "" => format!("the name does not resolve; {fix}"),
        value if value != most_common => format!("other nodes resolve it to {most_common}; {fix}"),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agents::AgentState;
    use quorate_proto::v1::ResolvedName;

    fn agent(addresses: &[&str]) -> AgentState {
        let resolved = ResolvedName {
            host: "api.example".into(),
            addresses: addresses.iter().map(|it| (*it).to_owned()).collect(),
        };
        AgentState {
            connected: true,
            ..AgentState::reporting(|report| {
                report.endpoint.get_or_insert_default().resolved = vec![resolved]
            })
        }
    }

    #[test]
    fn nodes_that_resolve_the_name_differently_are_flagged() {
        let agents: AgentStates = [
            ("n1", agent(&["10.0.0.5"])),
            ("n2", agent(&["10.0.0.5"])),
            ("n3", agent(&["10.0.0.1"])),
            ("n4", agent(&[])),
        ]
        .map(|(name, agent)| (name.to_owned(), agent))
        .into();
        let found = references("API.example", &agents);
        let seen: Vec<_> = found
            .iter()
            .map(|it| (it.node.as_str(), it.value.as_str(), it.next.is_empty()))
            .collect();
        let expected = [
            ("n1", "10.0.0.5", true),
            ("n2", "10.0.0.5", true),
            ("n3", "10.0.0.1", false),
            ("n4", "", false),
        ];
        assert_eq!(seen, expected);
        assert!(references("10.0.0.5", &agents).is_empty());
    }
}
