//! Says what a step is doing, to someone who knows no Kubernetes (pure).

use quorate_planner::model::Phase;
use quorate_planner::progress::Reason;
use quorate_proto::v1::NodeProgress;
use quorate_text::names::named;
use quorate_text::{activity, group_by};

/// Machines that do the same share a line, which names them unless the cluster has only one.
pub fn lines(nodes: &[NodeProgress]) -> Vec<String> {
    let busy = nodes
        .iter()
        .filter_map(|node| Some((&node.node, doing(node)?)));
    let line = |(what, group): (String, Vec<(&String, String)>)| {
        let names = Vec::from_iter(group.iter().map(|(name, _)| name));
        match nodes.len() {
            1 => what,
            _ => format!("{}: {what}", named(&names)),
        }
    };
    let groups = group_by(busy, |(_, what)| what.clone());
    groups.into_iter().map(line).collect()
}

fn doing(node: &NodeProgress) -> Option<String> {
    if let Some(activity) = &node.activity {
        return Some(activity::describe(activity));
    }
    let phase: Phase = node.phase.parse().ok()?;
    let is_transient = matches!(
        node.reason.parse(),
        Ok(Reason::Importing | Reason::NextReport)
    );
    if phase == Phase::Failed || is_transient {
        return None;
    }
    let what = phase.for_customer().unwrap_or(&node.detail);
    (!what.is_empty()).then(|| what.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Activity;

    fn node(name: &str, phase: Phase, detail: &str) -> NodeProgress {
        NodeProgress {
            node: name.to_owned(),
            phase: phase.as_str().to_owned(),
            detail: detail.to_owned(),
            ..NodeProgress::default()
        }
    }

    #[test]
    fn machines_are_named_only_among_several_and_an_activity_comes_before_the_step() {
        let mut first = node("n1", Phase::Finish, "applying add-on manifests");
        assert_eq!(lines(&[first.clone()]), ["applying the configuration"]);
        first.activity = Some(Activity {
            task: "waiting for a migration".to_owned(),
            seconds: 65,
            ..Activity::default()
        });
        let others = ["n2", "n3"].map(|name| node(name, Phase::Preflight, ""));
        let all = [&[first, node("n4", Phase::Ready, "")], &others[..]].concat();
        let expected = [
            "n1: waiting for a migration (1m5s)",
            "n2, n3: checking the machine",
        ];
        assert_eq!(lines(&all), expected);
    }
}
