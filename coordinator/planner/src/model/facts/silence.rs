//! When a silent node counts as unreachable.
//!
//! Agents take some seconds to reconnect to a restarted coordinator, and those of the previous release up to half a minute. Until then
//! their silence says nothing about their nodes.

use super::NodeFacts;
use crate::model::Time;

/// An agent of the previous release redials within 30 s. The rest is for its session and its first report.
pub const RECONNECT_WITHIN_MS: u64 = 35_000;
/// After this much silence, operations go on without the node. At rest agents report every 15 s, so that much silence is normal when an
/// operation begins. A connection that was cut for 10 s recovers after 13 s.
pub const UNREACHABLE_AFTER_MS: u64 = 20_000;

impl NodeFacts {
    /// Whether the node is known to have been silent for this long.
    pub fn is_silent(&self, ms: u64, now: Time) -> bool {
        !self.connected && self.reconnect_grace_ms(now) == 0 && now.since(self.last_seen) >= ms
    }

    /// How much longer its agent may take to reconnect to a restarted coordinator.
    pub fn reconnect_grace_ms(&self, now: Time) -> u64 {
        match self.seen_since_start {
            true => 0,
            false => RECONNECT_WITHIN_MS.saturating_sub(now.since(self.last_seen)),
        }
    }

    /// Whether the node is disconnected but not yet unreachable. Decisions that depend on the difference wait.
    pub fn may_reconnect(&self, now: Time) -> bool {
        self.enrolled && !self.connected && !self.is_silent(UNREACHABLE_AFTER_MS, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, fresh_node};

    #[test]
    fn silence_counts_once_an_agent_could_have_returned() {
        // connected, seen since the coordinator started, silence; expected: silent for 8 s, awaited
        for (connected, met, ms, silent, awaited) in [
            (true, true, 60_000, false, false),
            (false, true, 7_999, false, true),
            (false, true, 8_000, true, true),
            (false, true, UNREACHABLE_AFTER_MS - 1, true, true),
            (false, true, UNREACHABLE_AFTER_MS, true, false),
            (false, false, 8_000, false, true),
            (false, false, RECONNECT_WITHIN_MS - 1, false, true),
            (false, false, RECONNECT_WITHIN_MS, true, false),
        ] {
            let node = NodeFacts {
                connected,
                seen_since_start: met,
                last_seen: Time(NOW.0 - ms),
                ..fresh_node()
            };
            let actual = (node.is_silent(8_000, NOW), node.may_reconnect(NOW));
            assert_eq!(actual, (silent, awaited), "{connected} {met} {ms}");
        }
        assert!(
            !NodeFacts::default().may_reconnect(NOW),
            "a node that never enrolled is not awaited"
        );
    }
}
