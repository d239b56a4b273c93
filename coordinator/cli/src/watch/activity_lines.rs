//! Plain lines for the nodes' activities. They change every second, which is too often for a log.

use super::changes::TrackedNode;
use super::rows::{ROWS, current};
use quorate_proto::v1::NodeProgress;
use quorate_text::clean;
use std::collections::BTreeMap;

const INTERVAL_MS: i64 = 10_000;

#[derive(Default)]
pub struct ActivityLines {
    /// When each task of a node was last printed.
    printed: BTreeMap<(String, String), i64>,
    last_ms: i64,
}

impl ActivityLines {
    /// A few nodes get a line when a task begins and then in each interval. Of many nodes, only the slowest gets one.
    pub fn due<'a>(
        &mut self,
        nodes: impl ExactSizeIterator<Item = &'a TrackedNode>,
        now_ms: i64,
    ) -> Vec<String> {
        let many = nodes.len() > ROWS;
        let active = nodes.filter_map(|it| Some((&it.node, it.node.activity.as_ref()?)));
        let line = |node: &NodeProgress| {
            let name = clean(&node.node);
            let phase = clean(&node.phase);
            format!("{name}  {phase}  {}", current(node))
        };
        let mut lines = Vec::new();
        if !many {
            self.printed.retain(|_, at| now_ms - *at < INTERVAL_MS);
            for (node, activity) in active {
                let key = (node.node.clone(), activity.task.clone());
                self.printed.entry(key).or_insert_with(|| {
                    lines.push(line(node));
                    now_ms
                });
            }
        } else if now_ms - self.last_ms >= INTERVAL_MS
            && let Some((node, _)) = active.max_by_key(|(_, activity)| activity.seconds)
        {
            self.last_ms = now_ms;
            lines.push(line(node));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::progress;
    use quorate_proto::v1::Activity;

    fn node(name: &str, task: &str, unit: &str, item: &str, seconds: u64) -> TrackedNode {
        let activity = Activity {
            task: task.into(),
            unit: unit.into(),
            done: 2,
            total: if unit == "bytes" { 3 << 20 } else { 6 },
            item: item.into(),
            seconds,
        };
        TrackedNode {
            node: NodeProgress {
                activity: Some(activity),
                ..progress(name, "install", "")
            },
            since_ms: 0,
        }
    }

    #[test]
    fn a_task_is_printed_when_it_begins_and_every_ten_seconds() {
        let mut lines = ActivityLines::default();
        let mut printed = Vec::new();
        for second in 0..15 {
            let node = match second {
                ..12 => node("n1", "downloading artifacts", "bytes", "", second),
                _ => node("n1", "pulling images", "images", "etcd\x1b", second - 12),
            };
            printed.extend(lines.due([node].iter(), second as i64 * 1_000));
        }
        let expected = [
            "n1  install  downloading artifacts: 2 B of 3 MiB",
            "n1  install  downloading artifacts: 2 B of 3 MiB (10s)",
            "n1  install  pulling images: 2 of 6 done, now etcd\\u{1b}",
        ];
        assert_eq!(printed, expected);
    }

    #[test]
    fn of_many_nodes_only_the_slowest_is_printed() {
        let one = |n| node(&format!("w{n}"), "importing images", "images", "", n);
        let nodes = Vec::from_iter((0..50).map(one));
        let mut lines = ActivityLines::default();
        let printed = [10_000, 11_000].map(|now| lines.due(nodes.iter(), now));
        let slowest = "w49  install  importing images: 2 of 6 done (49s)";
        assert_eq!(printed.concat(), [slowest]);
    }
}
