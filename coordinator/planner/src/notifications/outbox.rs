//! What waits for one channel, and how its last attempt has ended.

use super::incidents::Event;
use crate::model::Time;
use quorate_proto::v1::Problem;
use serde::{Deserialize, Serialize};

/// Beyond so many events, the oldest are dropped.
const MAX_WAITING: usize = 200;
/// The pause doubles with each failure.
const FIRST_PAUSE_MS: u64 = 15_000;
const LONGEST_PAUSE_MS: u64 = 10 * 60_000;
/// These take over three days, which outlasts a weekend. The waiting events are then dropped.
const MAX_ATTEMPTS: u32 = 500;

#[derive(Clone, Debug, PartialEq)]
pub enum Attempt {
    Delivered,
    /// Some recipients have the message. It is not repeated, because they would get it again.
    Partly(Problem),
    Failed(Problem),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outbox {
    /// Oldest first. One message takes them all, so none holds up another.
    pub waiting: Vec<Event>,
    pub delivered: Option<Time>,
    /// It stays until an attempt succeeds.
    pub failure: Option<(Time, Problem)>,
    failed_attempts: u32,
}

impl Outbox {
    pub fn add(&mut self, events: &[Event]) {
        self.waiting.extend_from_slice(events);
        let surplus = self.waiting.len().saturating_sub(MAX_WAITING);
        self.waiting.drain(..surplus);
    }

    pub fn is_due(&self, now: Time) -> bool {
        let pause_ms = match self.failed_attempts.checked_sub(1) {
            Some(doublings) => LONGEST_PAUSE_MS.min(FIRST_PAUSE_MS << doublings.min(16)),
            None => 0,
        };
        // A clock that was set back must not stop the attempts.
        let has_paused = |(at, _): &(Time, Problem)| now.0.abs_diff(at.0) >= pause_ms;
        !self.waiting.is_empty() && self.failure.as_ref().is_none_or(has_paused)
    }

    /// Records an attempt to send the waiting events.
    pub fn record_sending(&mut self, attempt: Attempt, now: Time) {
        self.failed_attempts += 1;
        if !matches!(attempt, Attempt::Failed(_)) || self.failed_attempts >= MAX_ATTEMPTS {
            self.waiting.clear();
            self.failed_attempts = 0;
        }
        self.record_call(attempt, now);
    }

    /// Records an attempt that carried no event, such as a test.
    pub fn record_call(&mut self, attempt: Attempt, now: Time) {
        (self.delivered, self.failure) = match attempt {
            Attempt::Delivered => (Some(now), None),
            Attempt::Partly(problem) => (Some(now), Some((now, problem))),
            Attempt::Failed(problem) => (self.delivered, Some((now, problem))),
        };
    }
}
