//! Lays out the timeline of an operation: a lane for the membership lock, and one for each node (pure).

use super::view::{HasState, State, phase_badge};
use askama::Template;
use askama::filters::HtmlSafe;
use quorate_planner::model::Phase;
use quorate_proto::v1::{NodeProgress, OperationInfo, OperationStep};
use quorate_text::activity;
use quorate_text::units::elapsed;
use std::collections::BTreeMap;

const MAX_LANES: usize = 100;
/// In percent. A step of a few milliseconds must still be visible.
const MIN_WIDTH: f64 = 0.4;

#[derive(Template)]
#[template(path = "timeline.html")]
pub struct Timeline {
    lanes: Vec<Lane>,
    hidden: usize,
    /// The elapsed time at the start of each quarter, and at the end.
    ticks: [String; 5],
}

impl HtmlSafe for Timeline {}

struct Lane {
    /// `None` for the lock.
    node: Option<String>,
    bars: Vec<Bar>,
    state: Option<State>,
    detail: String,
}

struct Bar {
    left: f64,
    width: f64,
    class: &'static str,
    label: String,
    tooltip: String,
    /// It runs beside another step of its node, and is drawn as a strip below that.
    beside: bool,
}

/// A node's turn with the membership lock.
struct Hold<'a> {
    node: &'a str,
    from: i64,
    to: i64,
}

/// `progress` is empty once the operation has finished.
pub fn of(
    operation: &OperationInfo,
    steps: &[OperationStep],
    progress: &[NodeProgress],
    now_ms: i64,
) -> Timeline {
    let start = operation.started_unix_ms;
    let or_now = |finished| if finished == 0 { now_ms } else { finished };
    let end = or_now(operation.finished_unix_ms).max(start + 1);
    let percent = |at: i64| (at.clamp(start, end) - start) as f64 * 100.0 / (end - start) as f64;
    let bar = |from: i64, to: i64, class, label: &str| {
        let width = (percent(to) - percent(from)).max(MIN_WIDTH);
        Bar {
            left: percent(from).min(100.0 - width),
            width,
            class,
            label: label.to_owned(),
            beside: false,
            tooltip: format!("{label} ({})", elapsed(from, to)),
        }
    };

    let mut holds: Vec<Hold> = Vec::new();
    let mut nodes: BTreeMap<&str, Vec<&OperationStep>> = BTreeMap::new();
    for step in steps {
        nodes.entry(&step.node).or_default().push(step);
        let to = or_now(step.finished_unix_ms);
        match holds.last_mut() {
            _ if !step.membership_change => {}
            Some(hold) if hold.node == step.node => hold.to = to,
            Some(_) | None => holds.push(Hold {
                node: &step.node,
                from: step.started_unix_ms,
                to,
            }),
        }
    }
    let progress = BTreeMap::from_iter(progress.iter().map(|it| (it.node.as_str(), it)));
    for (node, _) in progress
        .iter()
        .filter(|(_, it)| it.phase.parse() != Ok(Phase::Ready))
    {
        nodes.entry(node).or_default();
    }
    let mut nodes = Vec::from_iter(nodes);
    // In the order of the lock, so that it is seen passing downward.
    nodes.sort_by_key(|(node, _)| {
        holds
            .iter()
            .position(|it| it.node == *node)
            .unwrap_or(usize::MAX)
    });

    let lane = |(node, steps): &(&str, Vec<&OperationStep>)| {
        let idle_since = |before: i64| {
            steps
                .iter()
                .filter(|it| it.started_unix_ms < before)
                .map(|it| or_now(it.finished_unix_ms))
                .max()
                .unwrap_or(start)
        };
        let mut bars = Vec::new();
        for own in holds.iter().filter(|it| it.node == *node) {
            let since = idle_since(own.from);
            let ahead = holds
                .iter()
                .filter(|it| it.to > since && it.from < own.from);
            bars.push(bar(own.from, own.to, "held", "holds the membership lock"));
            bars.extend(ahead.map(|it| {
                bar(
                    it.from.max(since),
                    it.to,
                    "wait",
                    &format!("waits for {}", it.node),
                )
            }));
        }
        let now = progress.get(node);
        if let Some(now) = now.filter(|it| it.phase.parse() == Ok(Phase::Waiting)) {
            bars.push(bar(idle_since(i64::MAX), end, "wait", &now.detail));
        }
        let mut busy_until = 0;
        bars.extend(steps.iter().map(|it| {
            let (class, label) = match it.outcome.badge().tone {
                "bad" => ("bad", format!("✕ {}", it.description)),
                _ if it.membership_change => ("lock", it.description.clone()),
                "busy" => ("busy", it.description.clone()),
                _ => ("step", it.description.clone()),
            };
            let from = it.started_unix_ms;
            let to = or_now(it.finished_unix_ms);
            let beside = from < busy_until && !it.membership_change;
            busy_until = if beside { busy_until } else { to };
            Bar {
                beside,
                ..bar(from, to, class, &label)
            }
        }));
        let state = match now {
            Some(now) => Some(phase_badge(&now.phase)),
            None => steps.last().map(|it| it.outcome.badge()),
        };
        Lane {
            node: Some((*node).to_owned()),
            bars,
            state,
            detail: now.copied().map(activity::or_detail).unwrap_or_default(),
        }
    };
    let lock = holds.last().map(|last| Lane {
        node: None,
        bars: holds
            .iter()
            .map(|it| bar(it.from, it.to, "lock", it.node))
            .collect(),
        state: None,
        detail: if last.to == now_ms {
            format!("held by {}", last.node)
        } else {
            String::new()
        },
    });
    Timeline {
        lanes: lock
            .into_iter()
            .chain(nodes.iter().take(MAX_LANES).map(lane))
            .collect(),
        hidden: nodes.len().saturating_sub(MAX_LANES),
        ticks: [0, 1, 2, 3, 4].map(|at| elapsed(0, (end - start) * at / 4)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_passes_on_and_each_wait_names_its_holder() {
        let step =
            |node: &str, started_unix_ms, finished_unix_ms, membership_change| OperationStep {
                node: node.to_owned(),
                description: "step".to_owned(),
                started_unix_ms,
                finished_unix_ms,
                membership_change,
                ..Default::default()
            };
        let steps = [
            step("a", 100, 120, false),
            step("b", 110, 130, true),
            step("b", 135, 150, true),
            step("a", 150, 0, true),
        ];
        let waiting = NodeProgress {
            node: "c".to_owned(),
            phase: "waiting".to_owned(),
            detail: "waiting for a to join".to_owned(),
            ..Default::default()
        };
        let installing = NodeProgress {
            node: "d".to_owned(),
            phase: "install".to_owned(),
            activity: Some(quorate_proto::v1::Activity {
                task: "importing images".to_owned(),
                total: 7,
                ..Default::default()
            }),
            ..Default::default()
        };
        let timeline = of(
            &OperationInfo {
                started_unix_ms: 100,
                ..Default::default()
            },
            &steps,
            &[waiting, installing],
            200,
        );
        let bars = |at: usize| {
            Vec::from_iter(
                timeline.lanes[at]
                    .bars
                    .iter()
                    .map(|it| (it.left, it.width, it.label.as_str())),
            )
        };
        assert_eq!(bars(0), [(10.0, 40.0, "b"), (50.0, 50.0, "a")]);
        assert_eq!(timeline.lanes[0].detail, "held by a");
        assert_eq!(bars(2)[1], (20.0, 30.0, "waits for b"));
        assert_eq!(bars(3), [(0.0, 100.0, "waiting for a to join")]);
        assert_eq!(timeline.lanes[4].detail, "importing images: 0 of 7 done");
    }
}
