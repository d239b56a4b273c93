//! Replaces a DaemonSet's pods while a node is down. Its controller counts that node against `maxUnavailable`, and so replaces none.

use crate::context::Context;
use crate::kubernetes::api::{Api, cached};
use crate::kubernetes::objects::kube_proxy;
use crate::kubernetes::objects::nodes::NODES;
use crate::kubernetes::types::{Node, Pod, WorkloadObject};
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
    pub async fn advance(&mut self, context: &Context, api: &mut Api) -> Result<bool, Problem> {
        let daemon_set = api.get_or_empty(kube_proxy::DAEMON_SET).await?;
        let pods = api.list(kube_proxy::PODS).await?;
        let nodes = api.list(&cached(NODES)).await?;
        let next = self.next(&daemon_set, &pods, &nodes);
        if let Next::Delete { pod, node } = next {
            context.say(format!("restarting kube-proxy on {node}"));
            let path = format!("/api/v1/namespaces/kube-system/pods/{pod}");
            api.delete(&path).await?;
            self.0.insert(node.to_owned());
        }
        Ok(next == Next::Done)
    }

    fn next<'a>(&self, daemon_set: &WorkloadObject, pods: &'a [Pod], nodes: &[Node]) -> Next<'a> {
        if !daemon_set.is_observed() || nodes.iter().all(Node::is_ready) {
            return Next::Wait;
        }
        let node_of = |pod: &'a Pod| pod.spec.node_name.as_str();
        let is_up = |name: &str| {
            nodes
                .iter()
                .any(|it| it.metadata.name == name && it.is_ready())
        };
        let annotations = &daemon_set.metadata.annotations;
        let template = annotations.get("deprecated.daemonset.template.generation");
        let (new, old): (Vec<&Pod>, Vec<&Pod>) = pods
            .iter()
            .filter(|it| is_up(node_of(it)))
            .partition(|it| it.metadata.labels.get("pod-template-generation") == template);
        let has_no_pod = |node: &String| is_up(node) && new.iter().all(|it| node_of(it) != node);
        if self.0.iter().any(has_no_pod) || !new.iter().all(|it| it.is_ready()) {
            return Next::Wait;
        }
        old.first().map_or(Next::Done, |pod| Next::Delete {
            pod: &pod.metadata.name,
            node: node_of(pod),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use serde_json::json;

    /// A Node, or the pod on it.
    fn object<T: From<Value>>(node: &str, generation: &str, ready: &str) -> T {
        T::from(json!({
            "metadata": {"name": node, "labels": {"pod-template-generation": generation}},
            "spec": {"nodeName": node},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        }))
    }

    #[test]
    fn pods_on_ready_nodes_are_replaced_one_at_a_time_while_a_node_is_down() {
        let daemon_set = json!({
            "metadata": {"generation": 2, "annotations": {"deprecated.daemonset.template.generation": "2"}},
            "status": {"observedGeneration": 2},
        }).into();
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
