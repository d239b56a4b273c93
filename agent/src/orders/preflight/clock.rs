//! This node's clock against the coordinator's.
//!
//! Each side is sure of one direction only. An order that comes late, or runs again after a power cut, makes this clock look ahead: so
//! this side tells that it is behind. A report that comes late makes it look behind: so the coordinator tells that it is ahead.

use crate::findings::{fatal, ok, warning};
use quorate_proto::v1::{Finding, Preflight, Problem};
use std::time::{SystemTime, UNIX_EPOCH};

/// Above this, logs and leases begin to mislead.
const NOTABLE_MS: i64 = 500;
/// Above this, certificates made elsewhere may not be valid here yet.
const TOO_FAR_MS: i64 = 5_000;

const NAME: &str = "ClockOffset";

/// `arrived` is this clock's time when the order began: other checks wait for silent machines, which is no offset.
pub fn check(action: &Preflight, arrived: SystemTime) -> Finding {
    if action.coordinator_unix_ms <= 0 {
        return ok(NAME, "not measured: the order carries no time");
    }
    let since = arrived.duration_since(UNIX_EPOCH);
    let arrived = since.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    });
    let behind = action.coordinator_unix_ms.saturating_sub(arrived);
    judge(behind, action.clock_ahead_ms)
}

fn judge(behind: i64, ahead: i64) -> Finding {
    let (offset, direction) = match behind > ahead {
        true => (behind, "behind"),
        false => (ahead, "ahead of"),
    };
    if offset <= NOTABLE_MS {
        return ok(NAME, "the clock fits the coordinator's");
    }
    let problem = Problem::new(
        "clock-offset",
        format!("this clock is at least {offset} ms {direction} the coordinator's"),
    )
    .because("one of the two machines does not synchronize its time")
    .next("install and start chrony or systemd-timesyncd on both");
    if offset > TOO_FAR_MS {
        fatal(NAME, problem)
    } else {
        warning(NAME, problem)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};
    use std::time::Duration;

    #[test]
    fn each_direction_has_one_that_is_sure_of_it() {
        for (behind, ahead, expected) in [
            (0, 0, Good),
            (500, 500, Good),
            (501, 0, Warning),
            (5_001, 0, Fatal),
            (3_600_000, 0, Fatal),
            (0, 501, Warning),
            (0, 5_001, Fatal),
            // An order of an hour ago, with a clock that is right, and with one that is ahead.
            (-3_600_000, 0, Good),
            (-3_600_000, 7_200_000, Fatal),
            (i64::MIN, i64::MAX, Fatal),
        ] {
            let found = judge(behind, ahead).severity();
            assert_eq!(found, expected, "{behind} {ahead}");
        }
    }

    #[test]
    fn an_order_that_runs_late_says_nothing_of_the_clock() {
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
