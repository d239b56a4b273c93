//! What silence says of a node: nothing, before whoever listens has listened for long enough.
//!
//! Agents look for a coordinator that was restarted for some seconds, those of the last release for up to half a minute, and all that it
//! knows of those that have not come yet is that there was nobody to hear them.

use super::NodeFacts;
use crate::model::Time;

/// An agent of the last release that has lost its coordinator dials again within 30 s; some time more is for the session and its first
/// report.
pub const RECONNECT_WITHIN_MS: u64 = 35_000;
/// From when one that was heard before is away, so that others go on without it. At rest agents speak every 15 s, so that much silence is
/// none when an operation begins; and a line that was cut for ten seconds carries again after thirteen.
pub const UNREACHABLE_AFTER_MS: u64 = 20_000;

impl NodeFacts {
    /// Whether it has been silent for this long, as far as can be told.
    pub fn is_silent(&self, ms: u64, now: Time) -> bool {
        !self.connected && self.reconnect_grace_ms(now) == 0 && now.since(self.heard) >= ms
    }

    /// For how long it may still be on its way back to a coordinator that was restarted.
    pub fn reconnect_grace_ms(&self, now: Time) -> u64 {
        match self.met {
            true => 0,
            false => RECONNECT_WITHIN_MS.saturating_sub(now.since(self.heard)),
        }
    }

    /// Neither here nor away: whatever depends on which of the two waits for it.
    pub fn is_awaited(&self, now: Time) -> bool {
        self.enrolled && !self.connected && !self.is_silent(UNREACHABLE_AFTER_MS, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, fresh_node};

    #[test]
    fn silence_counts_once_an_agent_could_have_returned() {
        // connected, met since the coordinator's start, silent for so long; whether 8 s of silence are told, whether it is awaited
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
                met,
                heard: Time(NOW.0 - ms),
                ..fresh_node()
            };
            let said = (node.is_silent(8_000, NOW), node.is_awaited(NOW));
            assert_eq!(said, (silent, awaited), "{connected} {met} {ms}");
        }
        assert!(
            !NodeFacts::default().is_awaited(NOW),
            "nobody who never enrolled"
        );
    }
}
