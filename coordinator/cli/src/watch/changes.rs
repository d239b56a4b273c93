//! Detects which nodes changed in an event. A changed countdown does not count.

use quorate_proto::v1::{NodeProgress, OperationEvent};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Changes {
    nodes: BTreeMap<String, TrackedNode>,
}

/// A node's progress and the time at which it entered its phase.
#[derive(Clone, Debug, PartialEq)]
pub struct TrackedNode {
    pub node: NodeProgress,
    pub since_ms: i64,
}

impl Changes {
    /// Records the event and returns the nodes that changed.
    pub fn take(&mut self, event: &OperationEvent, now_ms: i64) -> Vec<NodeProgress> {
        let mut changed = Vec::new();
        for node in &event.nodes {
            let before = self.nodes.get(&node.node);
            let same = before.filter(|before| before.node.phase == node.phase);
            let seen = TrackedNode {
                since_ms: same.map_or(now_ms, |before| before.since_ms),
                node: node.clone(),
            };
            if before.is_none_or(|before| !only_counts_down(&before.node, node)) {
                changed.push(node.clone());
            }
            self.nodes.insert(node.node.clone(), seen);
        }
        changed
    }

    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &TrackedNode> + Clone {
        self.nodes.values()
    }
}

/// Whether the two differ at most in the numbers of their detail.
fn only_counts_down(before: &NodeProgress, now: &NodeProgress) -> bool {
    let same = |node: &NodeProgress| {
        (
            node.phase.clone(),
            without_numbers(&node.detail),
            node.problem.clone(),
        )
    };
    same(before) == same(now)
}

/// Removes standalone numbers. Digits in names and addresses stay, so that cp2 and cp3 still differ.
pub fn without_numbers(text: &str) -> String {
    let is_number = |word: &&str| {
        word.trim_matches(['(', ')', ',', ';'])
            .parse::<f64>()
            .is_ok()
    };
    text.split(' ').filter(|word| !is_number(word)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{event, progress};

    #[test]
    fn reports_only_changed_nodes() {
        let mut changes = Changes::default();
        let a = progress("a", "install", "");
        let b = progress("b", "waiting", "");
        assert_eq!(
            changes.take(&event(&[a.clone(), b.clone()]), 5),
            [a.clone(), b.clone()]
        );
        assert_eq!(changes.take(&event(&[a.clone(), b]), 5), []);
        let joins = progress("b", "join", "");
        assert_eq!(
            changes.take(&event(&[a.clone(), joins.clone()]), 5),
            vec![joins.clone()]
        );
        let waits = |seconds: u32| NodeProgress {
            detail: format!("tried again in {seconds} s after: no"),
            ..progress("c", "waiting", "")
        };
        assert_eq!(changes.take(&event(&[waits(10)]), 5), [waits(10)]);
        assert_eq!(changes.take(&event(&[waits(9)]), 5), [], "a countdown");
        assert_eq!(changes.take(&event(&[]), 5), [], "a log event has no nodes");
        let shown: Vec<_> = changes.nodes().map(|it| it.node.clone()).collect();
        assert_eq!(shown, [a, joins, waits(9)]);
    }
}
