//! Plain progress lines for a few nodes. Nodes that wait for the same thing share a line.

use super::changes::without_numbers;
use super::rows::{State, detail, state};
use crate::text::clean;
use quorate_proto::v1::NodeProgress;
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Lines {
    /// The nodes that were last printed as ready.
    ready: BTreeSet<String>,
    /// The last operation-wide wait that was printed, without its countdown.
    wait: String,
}

impl Lines {
    /// The lines for the nodes that changed in one event.
    pub fn of(&mut self, cluster: &str, changed: &[NodeProgress]) -> Vec<String> {
        // The names of the nodes, and the rest of their line.
        let mut lines: Vec<(String, String)> = Vec::new();
        let mut wait = None;
        for node in changed {
            let mut detail = detail(node);
            if state(node) == State::Ready {
                // The coordinator attaches what the whole operation waits for to every ready node.
                if !detail.is_empty() {
                    wait = Some(std::mem::take(&mut detail));
                }
                if !self.ready.insert(node.node.clone()) {
                    continue;
                }
            } else {
                self.ready.remove(&node.node);
            }
            let name = clean(&node.node);
            let rest = format!("{}  {detail}", clean(&node.phase));
            match lines.iter_mut().find(|(_, other)| *other == rest) {
                Some((names, _)) if state(node) == State::Waiting => {
                    *names = format!("{names}, {name}");
                }
                Some(_) | None => lines.push((name.into_owned(), rest)),
            }
        }
        if let Some(wait) = wait.filter(|wait| without_numbers(wait) != self.wait) {
            self.wait = without_numbers(&wait);
            lines.push((clean(cluster).into_owned(), format!("waiting  {wait}")));
        }
        let line = |(names, rest): (String, String)| format!("{names}  {}", rest.trim_end());
        lines.into_iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::changes::Changes;
    use super::*;
    use crate::cli::fixtures::progress;
    use quorate_proto::v1::OperationEvent;

    /// Each event lists nodes as name, phase and detail.
    fn printed(events: &[&[(&str, &str, &str)]]) -> Vec<String> {
        let (mut changes, mut lines) = (Changes::default(), Lines::default());
        let of_event = |nodes: &&[(&str, &str, &str)]| {
            let nodes = nodes
                .iter()
                .map(|&(node, phase, detail)| progress(node, phase, detail));
            let event = OperationEvent {
                nodes: nodes.collect(),
                ..OperationEvent::default()
            };
            lines.of("prod", &changes.take(&event, 0))
        };
        events.iter().flat_map(of_event).collect()
    }

    #[test]
    fn the_wait_of_a_rotation_is_printed_once() {
        let lines = printed(&[
            &[("cp1", "endpoint", "probing"), ("w1", "ready", "")],
            &[("w1", "ready", "soaking for 60 s")],
            &[("cp1", "ready", "soaking for 59 s")],
            &[("cp1", "ready", "dialed"), ("w1", "ready", "dialed")],
            &[("cp1", "ready", ""), ("w1", "ready", "")],
        ]);
        let expected = [
            "cp1  endpoint  probing",
            "w1  ready",
            "prod  waiting  soaking for 60 s",
            "cp1  ready",
            "prod  waiting  dialed",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn nodes_with_the_same_wait_share_a_line() {
        let waits = |name, detail| (name, "waiting", detail);
        let lines = printed(&[
            &[
                waits("cp2", "cp1 joins first"),
                waits("cp3", "cp1 joins first"),
            ],
            &[
                ("cp2", "join", "a\x1b[K\nb"),
                waits("cp3", "cp2 joins first"),
            ],
        ]);
        let expected = [
            "cp2, cp3  waiting  cp1 joins first",
            "cp2  join  a\\u{1b}[K; b",
            "cp3  waiting  cp2 joins first",
        ];
        assert_eq!(lines, expected);
    }
}
