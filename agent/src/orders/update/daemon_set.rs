//! Replaces a DaemonSet's pods while a node is down. Its controller counts that node against `maxUnavailable`, and so replaces none.

use crate::context::Context;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::kube_proxy;
use crate::kubernetes::objects::pods::BriefPod;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{Node, Pod};
use quorate_proto::v1::Problem;
use std::collections::BTreeSet;

#[derive(Debug, PartialEq, Eq)]
enum Next<'a> {
    Wait,
    Delete {
        pod: &'a str,
        node: &'a str,
    },
    /// Every Ready node runs the new template.
    Done,
}

/// The nodes whose pods have been deleted.
#[derive(Default)]
pub struct Replaced(BTreeSet<String>);

impl Replaced {
    /// Takes kube-proxy's rollout one step further if a node is down. Returns whether only such nodes are left.
    pub async fn advance(&mut self, context: &Context, client: &Client) -> Result<bool, Problem> {
        let Some(daemon_set) = in_system::<DaemonSet>(client)
            .find(kube_proxy::NAME)
            .await?
        else {
            return Ok(false);
        };
        let pods = in_system(client).list_all(&kube_proxy::pods()).await?;
        let nodes = Api::all(client.clone()).list_cached(&everything()).await?;
        let next = self.next(&daemon_set, &pods, &nodes);
        if let Next::Delete { pod, node } = next {
            context.say(format!("restarting kube-proxy on {node}"));
            let objects = in_system::<Pod>(client);
            objects
                .delete_if_present(pod, &DeleteParams::default())
                .await?;
            self.0.insert(node.to_owned());
        }
        Ok(next == Next::Done)
    }

    fn next<'a>(&self, daemon_set: &DaemonSet, pods: &'a [BriefPod], nodes: &[Node]) -> Next<'a> {
        if !kube_proxy::is_observed(daemon_set) || nodes.iter().all(Node::is_ready) {
            return Next::Wait;
        }

        let is_up = |name: &str| nodes.iter().any(|it| it.name() == name && it.is_ready());
        let template = daemon_set.annotation("deprecated.daemonset.template.generation");
        let (new, old): (Vec<_>, Vec<_>) = pods
            .iter()
            .filter(|it| is_up(it.node_name()))
            .partition(|it| it.label("pod-template-generation") == template);
        let has_no_pod = |node: &String| is_up(node) && new.iter().all(|it| it.node_name() != node);
        if self.0.iter().any(has_no_pod) || !new.iter().all(|it| it.is_ready()) {
            return Next::Wait;
        }
        old.first().map_or(Next::Done, |pod| Next::Delete {
            pod: pod.name(),
            node: pod.node_name(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde::de::DeserializeOwned;
    use serde_json::json;

    /// A Node, or the pod on it.
    fn object<T: DeserializeOwned>(node: &str, generation: &str, ready: &str) -> T {
        testing::object(json!({
            "metadata": {"name": node, "labels": {"pod-template-generation": generation}},
            "spec": {"nodeName": node},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        }))
    }

    #[test]
    fn pods_on_ready_nodes_are_replaced_one_at_a_time_while_a_node_is_down() {
        let daemon_set = testing::object(json!({
            "metadata": {"generation": 2, "annotations": {"deprecated.daemonset.template.generation": "2"}},
            "status": {"observedGeneration": 2},
        }));
        let old = |node| object(node, "1", "True");
        let new = |node, ready| object(node, "2", ready);
        let nodes = [("down", "Unknown"), ("a", "True"), ("b", "True")]
            .map(|(name, ready)| object(name, "", ready));
        let delete = |node| Next::Delete { pod: node, node };

        let all_old = [old("down"), old("a"), old("b")];
        let none = Replaced::default();
        assert_eq!(none.next(&daemon_set, &all_old, &nodes), delete("a"));
        assert_eq!(none.next(&daemon_set, &all_old, &nodes[1..]), Next::Wait);

        let replaced = Replaced(["a".to_owned()].into());
        for (pods, next) in [
            (&all_old[..], Next::Wait),
            (&[old("b")], Next::Wait),
            (&[new("a", "False"), old("b")], Next::Wait),
            (&[new("a", "True"), old("b")], delete("b")),
            (
                &[old("down"), new("a", "True"), new("b", "True")],
                Next::Done,
            ),
        ] {
            assert_eq!(replaced.next(&daemon_set, pods, &nodes), next, "{pods:?}");
        }
    }
}
