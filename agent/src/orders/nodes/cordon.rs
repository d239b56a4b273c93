//! Cordons and uncordons a Node. An annotation records that quorate cordoned it, so that an administrator's cordon is kept.

use crate::context::{Context, Done, Outcome};
use crate::kubeadm::ownership;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Node;

use quorate_proto::v1::{Problem, UncordonNode};
use serde_json::{Value, json};

const ANNOTATION: &str = "quorate.dev/cordoned";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Temporary,
    Requested,
    Removal,
}

impl Purpose {
    fn value(self) -> &'static str {
        match self {
            Purpose::Temporary => "temporary",
            Purpose::Requested => "requested",
            Purpose::Removal => "removal",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Cordon(Purpose),
    /// Uncordons only a Node that quorate cordoned for this purpose.
    Undo(Purpose),
    Uncordon,
}

pub async fn uncordon(context: &Context, order: &UncordonNode) -> Done {
    ownership::require(context)?;
    let change = match order.only_temporary {
        true => Change::Undo(Purpose::Temporary),
        false => Change::Uncordon,
    };
    let client = &client::admin(&context.paths)?;
    apply(client, &order.name, change).await?;
    if order.after_removal {
        apply(client, &order.name, Change::Undo(Purpose::Removal)).await?;
    }
    Ok(Outcome::done())
}

/// Does nothing if the Node does not exist.
pub async fn apply(client: &Client, name: &str, change: Change) -> Result<(), Problem> {
    let nodes = Api::<Node>::all(client.clone());
    nodes.update(name, |node| Ok(patch(node, change))).await?;
    Ok(())
}

/// Whether a rollout has yet to put the node back.
pub fn is_temporary(node: &Node) -> bool {
    node.spec().unschedulable == Some(true)
        && node.annotation(ANNOTATION) == Some(Purpose::Temporary.value())
}

fn patch(node: &Node, change: Change) -> Option<Value> {
    let cordoned = node.spec().unschedulable == Some(true);
    let recorded = node.annotation(ANNOTATION);
    let (needed, purpose) = match change {
        Change::Cordon(purpose) => {
            let takes_over =
                purpose == Purpose::Requested && recorded == Some(Purpose::Temporary.value());
            (!cordoned || takes_over, Some(purpose.value()))
        }
        Change::Undo(purpose) => (recorded == Some(purpose.value()), None),
        Change::Uncordon => (cordoned || recorded.is_some(), None),
    };
    let patch = json!({"metadata": {"annotations": {ANNOTATION: purpose}}, "spec": {"unschedulable": purpose.map(|_| true)}});
    needed.then(|| node.unless_changed(patch))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;

    #[test]
    fn an_administrators_cordon_is_neither_claimed_nor_undone() {
        let cordon = Change::Cordon(Purpose::Temporary);
        let undo = Change::Undo(Purpose::Temporary);
        let theirs = testing::object(json!({"spec": {"unschedulable": true}}));
        assert_eq!(patch(&theirs, cordon), None);
        assert_eq!(patch(&theirs, undo), None);
        assert!(patch(&theirs, Change::Uncordon).is_some());
        let ours = testing::object::<Node>(patch(&Node::default(), cordon).unwrap());
        assert!(is_temporary(&ours));
        assert!(patch(&ours, undo).unwrap()["spec"]["unschedulable"].is_null());
        assert_eq!(patch(&ours, Change::Undo(Purpose::Removal)), None);
    }
}
