//! The model that the simulated agents of one cluster share, and the timing of the orders that were applied to it.

use super::arrivals::Arrivals;
use super::durations::Durations;
use super::report;
use quorate_agent::host::clock::now_ms;
use quorate_model::Model;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{JoinMaterial, NodeReport, Order, OrderResult, Pace};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

pub struct World {
    state: Mutex<State>,
    pub arrivals: Arrivals,
}

struct State {
    model: Model<Role>,
    durations: Durations,
    spans: BTreeMap<OrderGroup, Span>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    Member,
    #[default]
    Worker,
}

/// A kind of order, on control planes or on workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OrderGroup {
    pub kind: &'static str,
    pub on_worker: bool,
}

/// The time from the start of the first order to the end of the last.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub begun: Instant,
    pub ended: Instant,
    pub orders: u64,
    pub refused: u64,
}

impl Span {
    pub fn wall(&self) -> Duration {
        self.ended.saturating_duration_since(self.begun)
    }
}

impl World {
    pub fn new(durations: Durations) -> Self {
        World {
            state: Mutex::new(State {
                model: Model::default(),
                durations,
                spans: BTreeMap::new(),
            }),
            arrivals: Arrivals::default(),
        }
    }

    pub fn add(&self, name: &str, address: &str, role: Role) {
        self.state().model.add_node(name, address, role);
    }

    /// Sets the durations of all later orders.
    pub fn take(&self, durations: Durations) {
        self.state().durations = durations;
    }

    /// Returns the orders that have run since the last call.
    pub fn spans(&self) -> BTreeMap<OrderGroup, Span> {
        std::mem::take(&mut self.state().spans)
    }

    pub(super) fn duration(&self, action: &Action) -> Duration {
        self.state().durations.of(action)
    }

    pub(super) fn report(&self, name: &str, sequence: u64, pace: &Pace) -> NodeReport {
        let state = self.state();
        let mut report = state.model.report(name, pace);
        report.sequence = sequence;
        if let Some(node) = state.model.nodes.get(name) {
            report::fill(&mut report, name, &node.address, node.extra);
        }
        report
    }

    /// Applies an order whose time is over. Returns its result and the secret that goes with it.
    pub(super) fn execute(
        &self,
        name: &str,
        order: &Order,
        material: Option<JoinMaterial>,
        begun: Instant,
    ) -> (OrderResult, Option<JoinMaterial>) {
        let mut state = self.state();
        let (mut result, exported) = state.model.execute(name, order, material);
        result.duration_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        state.note(name, order, begun, result.problem.is_some());
        (result, exported)
    }

    /// Locks the state and advances the model's clock.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.model.now_ms = now_ms().unsigned_abs();
        state
    }
}

impl State {
    fn note(&mut self, name: &str, order: &Order, begun: Instant, failed: bool) {
        let Some(action) = &order.action else { return };
        let location = OrderGroup {
            kind: action.kind(),
            on_worker: self
                .model
                .nodes
                .get(name)
                .is_some_and(|it| it.extra == Role::Worker),
        };
        let now = Instant::now();
        let span = self.spans.entry(location).or_insert(Span {
            begun,
            ended: now,
            orders: 0,
            refused: 0,
        });
        span.begun = span.begun.min(begun);
        span.ended = now;
        span.orders += 1;
        span.refused += u64::from(failed);
    }
}
