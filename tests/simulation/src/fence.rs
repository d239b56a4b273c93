//! What a node's fencing service knows.

use quorate_agent::isolation::decide::Permit;
use quorate_proto::v1::Isolation;
use std::collections::BTreeMap;

/// Unlike a session, this outlives the agent's process.
#[derive(Default)]
pub struct Fence {
    /// The coordinator's settings.
    pub terms: Option<Isolation>,
    /// By how many millionths this machine's clock is slower than the coordinator's.
    pub drift: u64,
    pub permit: Permit,
    pub acknowledged_ms: Option<u64>,
    /// When each node last called this witness.
    pub heard_ms: BTreeMap<String, u64>,
    pub booted_ms: u64,
    pub out_of_touch_ms: u64,
    pub had_stopped: bool,
}

impl Fence {
    pub fn clock(&self, now: u64) -> u64 {
        now - now * self.drift / 1_000_000
    }

    pub fn policy(&self) -> Option<&Isolation> {
        self.terms.as_ref().filter(|terms| terms.fence_ms > 0)
    }

    /// The coordinator has acknowledged the heartbeat that was sent at this time.
    pub fn acknowledged(&mut self, sent_ms: u64) {
        self.acknowledged_ms = Some(self.clock(sent_ms));
    }

    pub fn view(&self) -> Option<Isolation> {
        let has_old_pods = self.is_frozen();
        Some(Isolation {
            has_old_pods,
            ..self.policy()?.clone()
        })
    }

    pub fn unheard_ms(&self, node: &str, now: u64) -> u64 {
        self.clock(now.saturating_sub(*self.heard_ms.get(node).unwrap_or(&self.booted_ms)))
    }

    pub fn is_frozen(&self) -> bool {
        self.policy().is_some() && self.permit.has_expired()
    }

    pub fn boot(&mut self, now: u64) {
        *self = Fence {
            terms: self.terms.take(),
            drift: self.drift,
            booted_ms: now,
            out_of_touch_ms: now,
            ..Fence::default()
        };
    }
}
