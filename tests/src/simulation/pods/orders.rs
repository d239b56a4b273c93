//! The orders that taint a node as out of service and untaint it. This models the agent's implementation, one API call at a time.

use super::Run;
use super::api::Api;
use quorate_planner::model::StepKind;

/// Some calls are slow, as they can be when machines are lost.
const CALL_MS: (u64, u64) = (0, 300);
const SLOW_CALL_MS: (u64, u64) = (2_000, 10_000);

/// The next API call.
enum Stage {
    Untaint,
    Taint,
    Recheck,
    /// Deletes this pod, if one was found.
    Free(Option<u64>),
}

pub enum State {
    Underway,
    Done,
    Failed,
}

pub struct Order {
    pub kind: StepKind,
    pub on: usize,
    pub subject: usize,
    /// The Lease's renewal time when the decision was made.
    lease_us: i64,
    stage: Stage,
    next: u64,
}

impl Order {
    /// `kind` is either a taint or an untaint.
    pub fn new(kind: StepKind, on: usize, subject: usize, lease_us: i64, run: &mut Run) -> Self {
        let taints = kind == StepKind::TaintNode;
        Order {
            kind,
            on,
            subject,
            lease_us,
            stage: if taints { Stage::Taint } else { Stage::Untaint },
            next: answered(run),
        }
    }

    /// `api` is `None` if the node that runs the order cannot reach it.
    pub fn step(&mut self, run: &mut Run, api: Option<&mut Api>) -> State {
        if run.now < self.next {
            return State::Underway;
        }
        let Some(api) = api else {
            return State::Failed;
        };
        let lives = api.lease_us(self.subject) != self.lease_us;
        let node = &mut api.nodes[self.subject];
        self.stage = match self.stage {
            Stage::Untaint => {
                node.tainted = false;
                return State::Done;
            }
            Stage::Taint | Stage::Recheck if lives => return State::Failed,
            Stage::Taint if !node.tainted => {
                node.tainted = true;
                Stage::Recheck
            }
            Stage::Taint | Stage::Recheck => {
                let there = api.pod.node == Some(self.subject);
                Stage::Free(there.then_some(api.pod.uid))
            }
            Stage::Free(uid) => {
                if uid == Some(api.pod.uid) {
                    run.trace(&format!("pod {} is deleted", api.pod.uid));
                    api.pod.replace(run.now);
                }
                return State::Done;
            }
        };
        self.next = answered(run);
        State::Underway
    }
}

fn answered(run: &mut Run) -> u64 {
    let slow = !run.calm && run.random.chance(300);
    run.later(if slow { SLOW_CALL_MS } else { CALL_MS })
}
