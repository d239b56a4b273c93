//! Progress for many nodes: counts by phase, and a line for each node that failed or is slow.

use super::changes::TrackedNode;
use super::rows::{State, detail, is_slow, state, summary};
use quorate_text::clean;
use quorate_text::units::elapsed;
use std::collections::BTreeSet;

/// The minimum interval between summary lines.
const INTERVAL_MS: i64 = 10_000;

/// Remembers what was printed.
#[derive(Default)]
pub struct SummaryLines {
    summary: String,
    at_ms: i64,
    /// The failed or slow steps that were printed, by node and start time, because a node can fail again.
    reported: BTreeSet<(String, i64)>,
}

impl SummaryLines {
    /// `last` is set once the operation has finished.
    pub fn lines<'a>(
        &mut self,
        nodes: impl Iterator<Item = &'a TrackedNode> + Clone,
        last: bool,
        now_ms: i64,
    ) -> Vec<String> {
        let mut lines = Vec::new();
        for seen in nodes.clone() {
            let slow = is_slow(seen, now_ms);
            if !slow && state(&seen.node) != State::Failed {
                continue;
            }
            let step = (seen.node.node.clone(), seen.since_ms);
            if self.reported.insert(step) {
                lines.push(node_line(seen, slow, now_ms));
            }
        }
        if last || now_ms - self.at_ms >= INTERVAL_MS {
            let summary = summary(nodes);
            if summary != self.summary {
                lines.push(summary.clone());
                self.summary = summary;
                self.at_ms = now_ms;
            }
        }
        lines
    }
}

fn node_line(seen: &TrackedNode, slow: bool, now_ms: i64) -> String {
    let since = match slow {
        true => format!(" for {}", elapsed(seen.since_ms, now_ms)),
        false => String::new(),
    };
    let name = clean(&seen.node.node);
    let phase = clean(&seen.node.phase);
    let line = format!("{name}  {phase}{since}  {}", detail(&seen.node));
    line.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::progress;

    fn seen(name: usize, phase: &str, since_ms: i64) -> TrackedNode {
        TrackedNode {
            node: progress(&format!("w{name:04}"), phase, "unpacks"),
            since_ms,
        }
    }

    #[test]
    fn thousands_of_nodes_take_few_lines() {
        let mut plain = SummaryLines::default();
        let mut nodes: Vec<TrackedNode> = (0..5_000).map(|n| seen(n, "waiting", 0)).collect();
        let mut lines = Vec::new();
        // One joins every 100 ms.
        for n in 0..5_000 {
            let now = 100_000 + i64::try_from(n).unwrap() * 100;
            nodes[n] = seen(n, "ready", now);
            if n == 10 {
                nodes[4_999] = seen(4_999, "failed", now);
                nodes[4_998] = seen(4_998, "install", now);
            }
            lines.extend(plain.lines(nodes.iter(), n == 4_999, now));
        }
        assert!(lines.len() < 60, "{} lines", lines.len());
        assert_eq!(lines[0], "5000 nodes: 4999 waiting, 1 ready");
        assert_eq!(lines[1], "w4999  failed  unpacks");
        assert_eq!(
            lines[2],
            "5000 nodes: 1 failed, 1 install, 4897 waiting, 101 ready"
        );
        let slow = lines.iter().filter(|line| line.starts_with("w4998"));
        assert_eq!(slow.collect::<Vec<_>>(), ["w4998  install for 5m  unpacks"]);
        assert_eq!(lines.last().unwrap(), "5000 nodes: 5000 ready");
        let mut fails = |since_ms| {
            nodes[0] = seen(0, "failed", since_ms);
            plain.lines(nodes.iter(), false, 600_000)
        };
        assert_eq!(fails(600_000).len(), 1);
        assert!(fails(600_000).is_empty());
        assert_eq!(fails(600_001), ["w0000  failed  unpacks"], "once more");
    }
}
