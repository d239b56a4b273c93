//! Compares this node's clock with the coordinator's.
//!
//! Each side can prove only one direction. A delayed or rerun order makes this clock look ahead, so the agent detects only that it is
//! behind. A delayed report makes it look behind, so the coordinator detects only that it is ahead.

use crate::findings::ok;
use quorate_proto::v1::{CheckName, Code, Finding, Preflight, Problem};
use std::time::{SystemTime, UNIX_EPOCH};

/// A larger offset makes logs and leases misleading.
const WARNING_OFFSET_MS: i64 = 500;
/// With a larger offset, certificates issued elsewhere may not be valid here yet.
const FATAL_OFFSET_MS: i64 = 5_000;

const NAME: CheckName = CheckName::ClockOffset;

/// `arrived` is the local time when the order started, so that time spent in other checks does not count as an offset.
pub fn check(action: &Preflight, arrived: SystemTime) -> Finding {
    if action.coordinator_unix_ms <= 0 {
        return ok(NAME, "not measured: the order carries no time");
    }
    let since = arrived.duration_since(UNIX_EPOCH);
    let arrived = since.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    });
    let behind = action.coordinator_unix_ms.saturating_sub(arrived);
    evaluate(behind, action.clock_ahead_ms)
}

fn evaluate(behind: i64, ahead: i64) -> Finding {
    let (offset, direction) = match behind > ahead {
        true => (behind, "behind"),
        false => (ahead, "ahead of"),
    };
    if offset <= WARNING_OFFSET_MS {
        return ok(NAME, "the clock matches the coordinator's");
    }
    let problem = Problem::new(
        Code::ClockOffset,
        format!("this clock is at least {offset} ms {direction} the coordinator's"),
    )
    .because("one of the two machines does not synchronize its time")
    .next("install and start chrony or systemd-timesyncd on both");
    problem.fatal_if(offset > FATAL_OFFSET_MS, NAME)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};
    use std::time::Duration;

    #[test]
    fn offsets_are_detected_in_both_directions() {
        for (behind, ahead, expected) in [
            (0, 0, Good),
            (500, 500, Good),
            (501, 0, Warning),
            (5_001, 0, Fatal),
            (3_600_000, 0, Fatal),
            (0, 501, Warning),
            (0, 5_001, Fatal),
            // An order from an hour ago, first with a correct clock and then with one that is ahead.
            (-3_600_000, 0, Good),
            (-3_600_000, 7_200_000, Fatal),
            (i64::MIN, i64::MAX, Fatal),
        ] {
            let found = evaluate(behind, ahead).severity();
            assert_eq!(found, expected, "{behind} {ahead}");
        }
    }

    #[test]
    fn a_delayed_order_is_not_a_clock_offset() {
        let arrived = UNIX_EPOCH + Duration::from_secs(100);
        for (sent, expected) in [(0, Good), (80_000, Good), (100_000, Good), (110_000, Fatal)] {
            let action = Preflight {
                coordinator_unix_ms: sent,
                ..Preflight::default()
            };
            let found = check(&action, arrived).severity();
            assert_eq!(found, expected, "{sent}");
        }
    }
}
