//! Replaces a DaemonSet's pods while a node is down. Its controller counts that node against `maxUnavailable`, and so replaces none.

use crate::context::Context;
use crate::json::array;
use crate::kube::api::{Api, cached};
use crate::kube::objects::{is_ready, kube_proxy};
use quorate_proto::v1::Problem;
use serde_json::Value;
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
    pub async fn advance(&mut self, context: &Context, api: &mut Api) -> Result<bool, Problem> {
        let daemon_set = api.get(kube_proxy::DAEMON_SET).await?.unwrap_or_default();
        let pods = api.get(kube_proxy::PODS).await?.unwrap_or_default();
        let nodes = api.get(&cached("/api/v1/nodes")).await?.unwrap_or_default();
        let next = self.next(&daemon_set, array(&pods["items"]), array(&nodes["items"]));
        if let Next::Delete { pod, node } = next {
            context.say(format!("restarting kube-proxy on {node}"));
            let path = format!("/api/v1/namespaces/kube-system/pods/{pod}");
            api.delete(&path).await?;
            self.0.insert(node.to_owned());
        }
        Ok(next == Next::Done)
    }

    fn next<'a>(&self, daemon_set: &Value, pods: &'a [Value], nodes: &[Value]) -> Next<'a> {
        let (metadata, status) = (&daemon_set["metadata"], &daemon_set["status"]);
        let is_observed = status["observedGeneration"].as_u64() >= metadata["generation"].as_u64();
        if !is_observed || nodes.iter().all(is_ready) {
            return Next::Wait;
        }
        let node_of = |pod: &'a Value| pod["spec"]["nodeName"].as_str().unwrap_or_default();
        let is_up = |name: &str| {
            let mut nodes = nodes.iter();
            nodes.any(|it| it["metadata"]["name"] == name && is_ready(it))
        };
        let template = &metadata["annotations"]["deprecated.daemonset.template.generation"];
        let (new, old): (Vec<&Value>, Vec<&Value>) = pods
            .iter()
            .filter(|it| is_up(node_of(it)))
            .partition(|it| it["metadata"]["labels"]["pod-template-generation"] == *template);
        let has_no_pod = |node: &String| is_up(node) && new.iter().all(|it| node_of(it) != node);
        if self.0.iter().any(has_no_pod) || !new.iter().all(|it| is_ready(it)) {
            return Next::Wait;
        }
        old.first().map_or(Next::Done, |pod| Next::Delete {
            pod: pod["metadata"]["name"].as_str().unwrap_or_default(),
            node: node_of(pod),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A Node, or the pod on it.
    fn object(node: &str, generation: &str, ready: &str) -> Value {
        json!({
            "metadata": {"name": node, "labels": {"pod-template-generation": generation}},
            "spec": {"nodeName": node},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        })
    }

    #[test]
    fn pods_on_ready_nodes_are_replaced_one_at_a_time_while_a_node_is_down() {
        let daemon_set = json!({
            "metadata": {"generation": 2, "annotations": {"deprecated.daemonset.template.generation": "2"}},
            "status": {"observedGeneration": 2},
        });
        let old = |node| object(node, "1", "True");
        let new = |node, ready| object(node, "2", ready);
        let nodes = [object("down", "", "Unknown"), old("a"), old("b")];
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
