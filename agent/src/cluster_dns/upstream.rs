//! Finds the DNS pods on this node that forward to other name servers than the node has now. A pod keeps the resolv.conf of its creation.

use super::node_resolver::NodeResolver;
use crate::containerd::containers;
use crate::host::{files, resolv_conf};
use crate::kubernetes::api::{Api, kubelet_target};
use crate::kubernetes::objects::nodes::pods_path;
use crate::kubernetes::types::Pod;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use std::collections::{BTreeMap, BTreeSet};

/// The kubelet gives a pod no more name servers.
pub const MAX_SERVERS: usize = 3;

pub struct Outdated {
    pub pod: Pod,
    pub has: String,
    pub node_has: String,
}

/// The API is asked only about a pod whose file differs, with the kubelet's credentials.
pub async fn outdated(
    paths: &Paths,
    node: &str,
    resolver: &NodeResolver,
) -> Result<Vec<Outdated>, Problem> {
    let read = |file: &str| files::text_or_empty(&paths.at(file));
    let of_node = read(&resolver.file);
    if !resolver.suits_dns(&of_node) {
        return Ok(Vec::new());
    }
    let mut differing = BTreeMap::new();
    for (pod, file) in containers::resolver_files("coredns").await? {
        differing.extend(difference(&read(&file), &of_node).map(|servers| (pod, servers)));
    }
    if differing.is_empty() {
        return Ok(Vec::new());
    }
    let pods = pods(&mut Api::at(kubelet_target(paths)?), node).await?;
    let outdated = pods.into_iter().filter(follows_node).filter_map(|pod| {
        let (has, node_has) = differing.remove(&pod.metadata.uid)?;
        Some(Outdated { pod, has, node_has })
    });
    Ok(outdated.collect())
}

/// The DNS pods on a node.
pub async fn pods(api: &mut Api, node: &str) -> Result<Vec<Pod>, Problem> {
    let path = format!("{}&labelSelector=k8s-app%3Dkube-dns", pods_path(node));
    api.list(&path).await
}

fn follows_node(pod: &Pod) -> bool {
    let has_own_servers = !pod.spec.dns_config.nameservers.is_empty();
    pod.spec.dns_policy == "Default" && !has_own_servers && !pod.metadata.is_terminating()
}

/// Both lists of name servers, if they differ.
fn difference(of_pod: &str, of_node: &str) -> Option<(String, String)> {
    let [pod, node] = [of_pod, of_node].map(resolv_conf::name_servers);
    let first = |servers: &[&str]| {
        BTreeSet::from_iter(servers.iter().take(MAX_SERVERS).map(ToString::to_string))
    };
    let differs = !pod.is_empty() && first(&pod) != first(&node);
    differs.then(|| (pod.join(", "), node.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_other_servers_differ() {
        let file = |servers: &str| {
            let lines = servers.split_whitespace();
            String::from_iter(lines.map(|it| format!("nameserver {it}\n")))
        };
        for (of_pod, of_node, differs) in [
            ("10.0.0.1", "10.0.0.2", true),
            ("10.0.0.1", "10.0.0.1 10.0.0.2", true),
            ("10.0.0.1 10.0.0.2", "10.0.0.2 10.0.0.1", false),
            ("::a ::b ::c", "::a ::b ::c ::d", false),
            ("", "10.0.0.1", false),
        ] {
            let found = difference(&file(of_pod), &file(of_node));
            assert_eq!(found.is_some(), differs, "{of_pod} and {of_node}");
        }
    }

    #[test]
    fn a_pod_with_its_own_name_servers_is_left_alone() {
        let own = json!({"nameservers": ["192.0.2.1"]});
        for (spec, follows) in [
            (json!({"dnsPolicy": "Default"}), true),
            (json!({"dnsPolicy": "Default", "dnsConfig": own}), false),
            (json!({"dnsPolicy": "None"}), false),
        ] {
            assert_eq!(follows_node(&json!({"spec": spec}).into()), follows);
        }
    }
}
