//! Whether the licence of a vendor's application is about to expire.

use crate::model::Time;
use quorate_proto::check::ok;
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use quorate_text::units::{ms, rfc3339};

const WARN_WITHIN_SECONDS: i64 = 30 * 24 * 3_600;

/// An expired licence is only a warning, because quorate keeps the application running.
pub fn finding(expires_unix: i64, now: Time) -> Finding {
    let date = rfc3339(ms(expires_unix));
    let what = match expires_unix.saturating_sub(now.unix()) {
        ..=0 => format!("the licence expired at {date}"),
        1..WARN_WITHIN_SECONDS => format!("the licence expires at {date}"),
        WARN_WITHIN_SECONDS.. => {
            return ok(CheckName::Licence, format!("it is valid until {date}"));
        }
    };
    Problem::new(Code::LicenceExpiring, what)
        .because("no new version can be installed with an expired licence")
        .next("get a new licence from the vendor, and give it under Licence in the console")
        .warning(CheckName::Licence)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity;

    #[test]
    fn a_licence_warns_for_thirty_days_and_never_degrades() {
        const DAY: i64 = 24 * 3_600;
        let now = Time(1_800_000_000_000);
        for (left, severity, says) in [
            (30 * DAY, Severity::Ok, "valid until"),
            (29 * DAY, Severity::Warning, "expires at"),
            (0, Severity::Warning, "expired at"),
        ] {
            let found = finding(now.unix() + left, now);
            assert_eq!((found.severity(), found.truth()), (severity, Some(true)));
            assert!(found.problem.unwrap().what.contains(says));
        }
    }
}
