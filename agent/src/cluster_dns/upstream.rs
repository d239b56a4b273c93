//! Finds the DNS pods on this node that forward to other name servers than the node has now. A pod keeps the resolv.conf of its creation.

use super::node_resolver::NodeResolver;
use super::snapshot::DNS_PODS;
use crate::containerd::containers;
use crate::host::{files, resolv_conf};
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::Pod;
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
    let pods = pods(&client::kubelet(paths)?, node).await?;
    let outdated = pods.into_iter().filter(follows_node).filter_map(|pod| {
        let (has, node_has) = differing.remove(pod.uid_str())?;
        Some(Outdated { pod, has, node_has })
    });
    Ok(outdated.collect())
}

/// The DNS pods on a node.
pub async fn pods(client: &Client, node: &str) -> Result<Vec<Pod>, Problem> {
    let selected = on_node(node).labels(DNS_PODS);
    Api::all(client.clone()).list_all(&selected).await
}

fn follows_node(pod: &Pod) -> bool {
    let config = pod.spec().dns_config.as_ref();
    let has_own_servers = config.is_some_and(|it| !items(&it.nameservers).is_empty());
    text(&pod.spec().dns_policy) == "Default" && !has_own_servers && !pod.is_terminating()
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
    use crate::kubernetes::testing::object;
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
            assert_eq!(follows_node(&object(json!({"spec": spec}))), follows);
        }
    }
}
