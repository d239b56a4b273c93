//! Computes when to renew a certificate. Callers supply the time and the randomness.

use std::time::{Duration, SystemTime};

/// When to renew a certificate: after two thirds of its lifetime, with jitter.
///
/// `jitter` in 0..1 shifts the wait by -10 % to +10 %, so that machines that enrolled together do not renew together.
/// Other values are clamped. NaN counts as the earliest time, because renewing early is harmless.
pub fn renew_at(not_before: SystemTime, not_after: SystemTime, jitter: f64) -> SystemTime {
    let life = not_after.duration_since(not_before).unwrap_or_default();
    let jitter = if jitter.is_nan() {
        0.0
    } else {
        jitter.clamp(0.0, 1.0)
    };
    let wait = life.as_secs_f64() * (2.0 / 3.0) * (0.9 + 0.2 * jitter);
    not_before
        .checked_add(Duration::try_from_secs_f64(wait).unwrap_or(life))
        .unwrap_or(not_after)
}

/// Whether `now` is at or past [`renew_at`], or before the certificate is valid. In the latter case it was issued while
/// the clock was ahead, and peers would reject it until then.
pub fn is_due(not_before: SystemTime, not_after: SystemTime, jitter: f64, now: SystemTime) -> bool {
    now < not_before || now >= renew_at(not_before, not_after, jitter)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    #[test]
    fn two_thirds_of_life_with_a_tenth_of_jitter() {
        let cases = [
            (0.0, 54_000),
            (0.5, 60_000),
            (1.0, 66_000),
            (-3.0, 54_000),
            (7.0, 66_000),
            (f64::NAN, 54_000),
        ];
        for (jitter, expected) in cases {
            let got = renew_at(at(1000), at(91_000), jitter)
                .duration_since(at(1000))
                .unwrap()
                .as_secs_f64();
            assert!((got - f64::from(expected)).abs() < 0.01, "{jitter}: {got}");
        }
    }

    #[test]
    fn due_after_the_renewal_time_or_before_validity() {
        let due = |now| is_due(at(10), at(90_010), 0.5, at(now));
        assert!(due(9), "issued while a clock was ahead");
        assert!(!due(10) && !due(60_009));
        assert!(due(60_011));
        assert!(due(100_000));
    }

    #[test]
    fn a_certificate_with_no_lifetime_is_due_immediately() {
        assert!(is_due(at(10), at(10), 1.0, at(10)));
        assert!(is_due(at(10), at(5), 1.0, at(10)));
    }
}
