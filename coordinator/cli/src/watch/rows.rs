//! Selects the nodes for the live view. If they do not all fit, failed and working nodes come first.

use super::changes::TrackedNode;
use crate::render::{count, counts};
use quorate_planner::model::Phase;
use quorate_planner::progress::Reason;
use quorate_proto::v1::NodeProgress;
use quorate_text::units::elapsed;
use quorate_text::{Style, Tone, activity, clean, one_line};
use std::collections::BTreeMap;

/// Leaves room for earlier output on a small terminal.
pub const ROWS: usize = 16;
/// Most steps take seconds. The longest, installing packages over a slow link, takes a few minutes.
const SLOW_MS: i64 = 5 * 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Failed,
    Working,
    Waiting,
    Ready,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub state: State,
    pub reason: Option<Reason>,
    pub text: String,
}

pub fn state(node: &NodeProgress) -> State {
    match node.phase.parse() {
        Ok(Phase::Failed) => State::Failed,
        Ok(Phase::Ready) => State::Ready,
        Ok(Phase::Waiting) => State::Waiting,
        Ok(_) | Err(_) => State::Working,
    }
}

/// `None` also for the reason of a newer release.
pub fn reason(node: &NodeProgress) -> Option<Reason> {
    node.reason.parse().ok()
}

/// `300 nodes: 1 failed, 12 install, 287 ready`, with the most urgent phase first.
pub fn summary<'a>(nodes: impl Iterator<Item = &'a TrackedNode>) -> String {
    let mut phases: BTreeMap<(State, &str), usize> = BTreeMap::new();
    for seen in nodes {
        let phase = (state(&seen.node), seen.node.phase.as_str());
        *phases.entry(phase).or_default() += 1;
    }
    let all = count(phases.values().sum(), "node", "nodes");
    let parts = phases.iter().map(|((_, phase), number)| (*number, *phase));
    format!("{all}: {}", clean(&counts(parts)))
}

pub fn is_slow(seen: &TrackedNode, now_ms: i64) -> bool {
    state(&seen.node) == State::Working && now_ms - seen.since_ms >= SLOW_MS
}

/// One row per node in name order if they all fit; otherwise a summary and the most urgent nodes.
pub fn rows<'a>(
    nodes: impl ExactSizeIterator<Item = &'a TrackedNode> + Clone,
    style: &Style,
) -> Vec<Row> {
    let summarized = nodes.len() > ROWS;
    let mut rows = Vec::new();
    let mut visible: Vec<(State, &TrackedNode)> =
        nodes.clone().map(|it| (state(&it.node), it)).collect();
    if summarized {
        // The node that has been in its phase longest may be stuck.
        visible.sort_by_key(|(state, seen)| (*state, seen.since_ms));
        let worst = visible.first().map_or(State::Ready, |(state, _)| *state);
        visible.truncate(ROWS - 1);
        visible.retain(|(state, _)| *state != State::Ready);
        rows.push(Row {
            state: worst,
            reason: None,
            text: summary(nodes),
        });
    }
    let names: Vec<_> = visible.iter().map(|(_, it)| clean(&it.node.node)).collect();
    let widths = names.iter().map(|name| name.chars().count());
    let width = widths.max().unwrap_or_default();
    for ((state, seen), name) in visible.iter().zip(&names) {
        let slow = summarized && is_slow(seen, style.now_ms);
        let slow = slow.then(|| format!("  ({})", elapsed(seen.since_ms, style.now_ms)));
        let text = text(*state, &seen.node, name, width, style);
        rows.push(Row {
            state: *state,
            reason: reason(&seen.node),
            text: text + &slow.unwrap_or_default(),
        });
    }
    rows
}

fn text(state: State, node: &NodeProgress, name: &str, width: usize, style: &Style) -> String {
    let tone = match state {
        State::Failed => Tone::Bad,
        State::Working => Tone::Strong,
        State::Waiting => Tone::Dim,
        State::Ready => Tone::Good,
    };
    let phase = style.paint(tone, format!("{:9}", clean(&node.phase)));
    let line = format!("{name:width$}  {phase}  {}", current(node));
    line.trim_end().to_owned()
}

/// The node's problem, or else its detail, on one line.
pub fn detail(node: &NodeProgress) -> String {
    one_line(node.problem.as_ref().map_or(&node.detail, |it| &it.what))
}

/// Like [`detail`], but prefers the node's activity to the name of its step.
pub fn current(node: &NodeProgress) -> String {
    match node.problem {
        Some(_) => detail(node),
        None => one_line(&activity::or_detail(node)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::progress;
    use quorate_proto::v1::Problem;

    fn node(name: &str, phase: &str, detail: &str) -> TrackedNode {
        TrackedNode {
            node: progress(name, phase, detail),
            since_ms: 0,
        }
    }

    #[test]
    fn a_row_shows_the_activity_in_place_of_the_step() {
        let mut seen = node("n1", "install", "installing");
        seen.node.activity = Some(quorate_proto::v1::Activity {
            task: "refreshing package lists".into(),
            seconds: 65,
            ..Default::default()
        });
        let shown = rows([seen].iter(), &Style::default());
        let expected = "n1  install    refreshing package lists (1m5s)";
        assert_eq!(shown[0].text, expected);
    }

    #[test]
    fn few_nodes_keep_their_order() {
        let mut failed = node("w1", "failed", "ignored");
        failed.node.problem = Some(Problem::unlisted("x", "disk\x07 full"));
        let nodes = [
            node("cp1", "ready", ""),
            node("cp-22", "join", "promotes"),
            failed,
        ];
        let rows = rows(nodes.iter(), &Style::default());
        let visible: Vec<(State, &str)> = rows.iter().map(|r| (r.state, r.text.as_str())).collect();
        assert_eq!(
            visible,
            [
                (State::Ready, "cp1    ready"),
                (State::Working, "cp-22  join       promotes"),
                (State::Failed, "w1     failed     disk\\u{7} full"),
            ]
        );
    }

    #[test]
    fn many_nodes_are_counted_and_the_urgent_ones_shown() {
        let mut nodes: Vec<TrackedNode> = (0..100)
            .map(|i| node(&format!("w{i:03}"), "ready", ""))
            .collect();
        nodes[99] = node("w099", "waiting", "");
        nodes[80] = node("w080", "failed", "no space");
        nodes[70] = node("w070", "install", "unpacks");
        nodes[60] = node("w060", "install", "unpacks");
        nodes[60].since_ms = 360_000;
        let later = Style {
            now_ms: 400_000,
            ..Style::default()
        };
        let visible = rows(nodes.iter(), &later);
        let texts: Vec<&str> = visible.iter().map(|row| row.text.as_str()).collect();
        assert_eq!(
            texts,
            [
                "100 nodes: 1 failed, 2 install, 1 waiting, 96 ready",
                "w080  failed     no space",
                "w070  install    unpacks  (6m40s)",
                "w060  install    unpacks",
                "w099  waiting",
            ]
        );
        assert_eq!(visible[0].state, State::Failed);
        nodes
            .iter_mut()
            .for_each(|it| it.node.phase = "join".into());
        assert_eq!(rows(nodes.iter(), &Style::default()).len(), ROWS);
    }
}
