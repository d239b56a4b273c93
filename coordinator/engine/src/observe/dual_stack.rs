//! Gives the nodes of a dual-stack cluster an address of the other IP family, if the cluster file names only one (pure).

use crate::agents::AgentState;
use quorate_proto::v1::{ClusterConfig, NodeConfig, Problem};
use quorate_spec::{Spec, SpecNode, compare};

/// The secondary address of a node that is about to join. It is empty if the machine has none.
pub fn detect(cluster: &ClusterConfig, node: &NodeConfig, agent: Option<&AgentState>) -> String {
    let is_needed = cluster.pod_subnet.contains(',') && (node.member || node.worker);
    let host = agent.and_then(AgentState::host).filter(|_| is_needed);
    let found = host.and_then(|it| it.secondary_addresses.get(&node.address));
    let is_other_family = |it: &std::net::IpAddr| it.is_ipv6() != node.address.contains(':');
    let found = found.and_then(|it| it.parse().ok()).filter(is_other_family);
    found.map(|it| it.to_string()).unwrap_or_default()
}

/// Completes the nodes of `spec`, and returns the refusals. A node keeps what it has joined with, even if that is a single address.
pub fn complete(
    spec: &mut Spec,
    formed: Option<&Spec>,
    agent_of: impl Fn(&str) -> Option<AgentState>,
) -> Vec<Problem> {
    let mut nodes = Vec::from_iter(spec.nodes.iter().cloned());
    let mut refusals = Vec::new();
    for SpecNode { config } in &mut nodes {
        let agent = agent_of(&config.name);
        let markers = agent.as_ref().and_then(|it| it.markers());
        let may_have_joined = markers.is_none_or(|it| !it.cluster_id.is_empty());
        let stored = formed.and_then(|it| it.node(&config.name));
        match stored.filter(|_| may_have_joined).map(|it| &it.config) {
            Some(stored) if config.secondary_address.is_empty() => {
                config
                    .secondary_address
                    .clone_from(&stored.secondary_address);
            }
            // A change of the first address is refused with the other fields.
            Some(stored)
                if stored.address == config.address
                    && stored.secondary_address != config.secondary_address =>
            {
                refusals.push(compare::changed_address(stored, config));
            }
            None if config.secondary_address.is_empty() => {
                config.secondary_address = detect(&spec.cluster, config, agent.as_ref());
            }
            Some(_) | None => {}
        }
    }
    spec.nodes = nodes.into();
    refusals
}

/// Names the nodes of a dual-stack cluster that have one address only.
pub fn warning(spec: &Spec) -> Option<String> {
    let nodes = spec.nodes.iter().map(|it| &it.config);
    let single = nodes.filter(|it| (it.member || it.worker) && it.secondary_address.is_empty());
    let names = Vec::from_iter(single.map(|it| it.name.as_str()));
    (spec.cluster.pod_subnet.contains(',') && !names.is_empty()).then(|| {
        format!(
            "the pod subnet is dual-stack, but these nodes have an address of one IP family only, as will their host-network pods: {}; before a node joins, give its interface both, or write both in nodes[].address",
            names.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::kubeadm::documents::Kind;
    use quorate_proto::kubeadm::ours;
    use quorate_spec::{export, resolve};

    const DUAL: &str = "10.244.0.0/16,fd00:244::/56";

    fn resolved(pods: &str, address: &str) -> Result<Spec, Vec<Problem>> {
        let file = format!(
            "name: c\ndistribution: kubeadm\nversion: v1.33.4\nkubernetes: {{podSubnet: '{pods}'}}\n\
             nodes:\n- {{name: n1, address: '{address}', roles: [control-plane]}}\n"
        );
        resolve::resolve(&file, &Default::default(), &|_| None)
    }

    fn agent(cluster_id: &str) -> AgentState {
        AgentState::reporting(|report| {
            let host = report.host.get_or_insert_default();
            host.secondary_addresses = [("10.0.0.1".to_owned(), "fd00::1".to_owned())].into();
            report.markers.get_or_insert_default().cluster_id = cluster_id.to_owned();
        })
    }

    #[test]
    fn a_node_gets_both_families_when_it_joins_and_keeps_what_it_has() {
        let one = "10.0.0.1";
        let found = "10.0.0.1,fd00::1";
        let other = "10.0.0.1,fd00::2";
        for (pods, written, stored, cluster_id, expected) in [
            (DUAL, one, None, "", Some(found)),
            (DUAL, "10.0.0.1, FD00::2", None, "", Some(other)),
            ("10.244.0.0/16", one, None, "", Some(one)),
            (DUAL, one, Some(one), "c1", Some(one)),
            (DUAL, one, Some(other), "c1", Some(other)),
            (DUAL, one, Some(other), "", Some(found)),
            (DUAL, found, Some(other), "c1", None),
        ] {
            let mut spec = resolved(pods, written).unwrap();
            let formed = stored.map(|it| resolved(pods, it).unwrap());
            let refusals = complete(&mut spec, formed.as_ref(), |_| Some(agent(cluster_id)));
            assert_eq!(
                refusals.is_empty(),
                expected.is_some(),
                "{written} {stored:?}"
            );
            let Some(expected) = expected else { continue };
            let join = ours::document(Kind::Join, &spec.cluster, &spec.node("n1").unwrap().config);
            assert_eq!(
                join["nodeRegistration"]["kubeletExtraArgs"][0]["value"],
                expected
            );
            assert_eq!(warning(&spec).is_some(), pods == DUAL && expected == one);
            assert!(export::file(&spec, None).contains(expected));
        }
    }

    #[test]
    fn two_addresses_must_be_of_different_families() {
        for wrong in [
            "10.0.0.1,10.0.0.2",
            "10.0.0.1,",
            "10.0.0.1,fe80::1",
            "10.0.0.1,fd00::1,fd00::2",
        ] {
            let problems = resolved(DUAL, wrong).unwrap_err();
            assert!(problems[0].r#where.contains("nodes[0]"), "{problems:?}");
        }
    }
}
