//! Plain progress lines for a few nodes. Nodes that do the same thing share a line.

use super::changes::without_numbers;
use super::rows::{State, detail, reason, state};
use quorate_planner::model::Phase;
use quorate_planner::progress::Reason;
use quorate_proto::v1::NodeProgress;
use quorate_text::clean;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Lines {
    /// The last line of each node, without its countdown. The empty name stands for the whole operation.
    printed: BTreeMap<String, String>,
    /// The nodes that have had a line, and are ready now. A rollout may return to them, so only the last line says so.
    ready: BTreeSet<String>,
    /// The nodes and their [`Reason::Routine`] lines so far. Only the first of each is printed.
    routine: BTreeSet<(String, String)>,
}

impl Lines {
    /// The lines for the nodes that changed in one event.
    pub fn of(&mut self, cluster: &str, changed: &[NodeProgress], last: bool) -> Vec<String> {
        // The names of the nodes, and the rest of their line.
        let mut lines: Vec<(String, String)> = Vec::new();
        let mut wait = None;
        for node in changed {
            let name = clean(&node.node).into_owned();
            let detail = detail(node);
            let reason = reason(node);
            if state(node) == State::Ready {
                // The coordinator attaches what the whole operation waits for to every ready node.
                if !detail.is_empty() && reason != Some(Reason::Importing) {
                    wait = Some(text(Phase::Waiting.as_str(), &detail));
                }
                self.ready
                    .extend(self.printed.contains_key(&name).then_some(name));
                continue;
            }
            self.ready.remove(&name);
            let rest = text(&clean(&node.phase), &detail);
            let is_between_steps = detail.is_empty() && node.phase == Phase::Removal.as_str();
            let was_stopped =
                node.phase == Phase::Stopped.as_str() && !self.printed.contains_key(&name);
            // An operation that has ended waits for no report.
            let is_over = last && reason == Some(Reason::NextReport);
            let is_repeated =
                reason == Some(Reason::Routine) && !self.routine.insert((name.clone(), detail));
            let is_silent = is_between_steps || was_stopped || is_over || is_repeated;
            if is_silent || !self.is_new(&name, &rest) {
                continue;
            }
            match lines.iter_mut().find(|(_, other)| *other == rest) {
                Some((names, _)) => *names = format!("{names}, {name}"),
                None => lines.push((name, rest)),
            }
        }
        if let Some(wait) = wait.filter(|wait| self.is_new("", wait)) {
            lines.push((clean(cluster).into_owned(), wait));
        }
        if last && !self.ready.is_empty() {
            let names = Vec::from_iter(std::mem::take(&mut self.ready));
            lines.push((names.join(", "), "ready".to_owned()));
        }
        let line = |(names, rest): (String, String)| format!("{names}  {}", rest.trim_end());
        lines.into_iter().map(line).collect()
    }

    fn is_new(&mut self, name: &str, line: &str) -> bool {
        let line = without_numbers(line);
        self.printed.insert(name.to_owned(), line.clone()) != Some(line)
    }
}

/// The detail does not repeat the phase, as "waiting for cp1" would.
fn text(phase: &str, detail: &str) -> String {
    let detail = detail.trim_start_matches(&format!("{phase} "));
    format!("{phase}  {detail}")
}

#[cfg(test)]
mod tests {
    use super::super::changes::Changes;
    use super::*;
    use crate::fixtures::{event, progress};

    const IMPORTING: &str = "importing images";
    const NEXT_REPORT: &str = "waiting for its next report";
    const ROUTINE: [&str; 2] = [
        "configuring the load balancer",
        "configuring the node-local proxy",
    ];

    /// The progress with the reason that a coordinator sends for this detail.
    fn sent(node: &str, phase: &str, detail: &str) -> NodeProgress {
        let reason = match detail {
            IMPORTING => Some(Reason::Importing),
            NEXT_REPORT => Some(Reason::NextReport),
            _ => ROUTINE.contains(&detail).then_some(Reason::Routine),
        };
        NodeProgress {
            reason: reason.map(|it| it.to_string()).unwrap_or_default(),
            ..progress(node, phase, detail)
        }
    }

    /// Each event lists nodes as name, phase and detail. An empty one ends the operation.
    fn printed(events: &[&[(&str, &str, &str)]]) -> Vec<String> {
        let mut changes = Changes::default();
        let mut lines = Lines::default();
        let of_event = |nodes: &&[(&str, &str, &str)]| {
            let nodes = nodes
                .iter()
                .map(|&(node, phase, detail)| sent(node, phase, detail));
            let event = event(&Vec::from_iter(nodes));
            lines.of("prod", &changes.take(&event, 0), event.nodes.is_empty())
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
            "prod  waiting  soaking for 60 s",
            "prod  waiting  dialed",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn nothing_is_said_between_steps_or_twice() {
        let lines = printed(&[
            &[("cp1", "update", "draining"), ("w1", "ready", IMPORTING)],
            &[("cp1", "ready", ""), ("w2", "leave", "")],
            &[("cp1", "update", "draining")],
            &[("cp1", "waiting", "waiting for w1")],
            &[("cp1", "ready", "")],
            &[],
        ]);
        assert_eq!(
            lines,
            [
                "cp1  update  draining",
                "cp1  waiting  for w1",
                "cp1  ready"
            ]
        );
    }

    #[test]
    fn a_rollout_names_the_load_balancers_of_a_node_once() {
        let [balancer, proxy] = ROUTINE;
        let lines = printed(&[
            &[("n1", "prepare", proxy), ("n2", "prepare", proxy)],
            &[("n1", "finish", balancer)],
            &[("n1", "update", "draining")],
            &[("n1", "prepare", proxy), ("n2", "finish", balancer)],
            &[("n1", "finish", balancer)],
            &[("n1", "update", "draining")],
        ]);
        let expected = [
            "n1, n2  prepare  configuring the node-local proxy",
            "n1  finish  configuring the load balancer",
            "n1  update  draining",
            "n2  finish  configuring the load balancer",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn the_states_before_and_after_an_operation_are_no_progress() {
        let mut lines = Lines::default();
        let mut count = |phase: &str, detail: &str, last: bool| {
            lines.of("prod", &[sent("n1", phase, detail)], last).len()
        };
        assert_eq!(count("stopped", "", false), 0);
        assert_eq!(count("waiting", NEXT_REPORT, false), 1);
        assert_eq!(count("stopped", "", false), 1);
        assert_eq!(count("waiting", NEXT_REPORT, true), 0);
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
