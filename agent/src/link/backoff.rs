//! Reconnect delays. The first retry is immediate; later ones use exponential backoff with full jitter, to spread the agents out.

use std::time::Duration;

/// The upper bound of the first delay.
const BASE: Duration = Duration::from_millis(500);
/// An agent finds a restarted coordinator within ten seconds. The coordinator briefly rejects agents if too many arrive at once.
const CEILING: Duration = Duration::from_secs(10);
/// A session that lasts this long resets the backoff. Shorter sessions count as flapping.
const STABLE_SESSION: Duration = Duration::from_secs(60);
/// The longest delay that the server can request.
const MAX_REQUESTED: Duration = Duration::from_secs(300);

#[derive(Default, Debug)]
pub struct Backoff {
    attempt: u32,
}

/// How the last attempt ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct AttemptEnd {
    /// How long the session lasted, if one was established.
    pub lasted: Option<Duration>,
    /// The server's retry-after.
    pub retry_after: Option<Duration>,
    /// A window that the coordinator gave to all agents. Each reconnects at a random moment within it.
    pub retry_within: Option<Duration>,
    /// The coordinator sent a goodbye, so an immediate reconnect would be rejected again.
    pub goodbye: bool,
}

impl Backoff {
    /// Returns the delay before the next attempt. `random` is between 0 and 1.
    pub fn next(&mut self, ended: AttemptEnd, random: f64) -> Duration {
        if ended.lasted.is_some_and(|lasted| lasted >= STABLE_SESSION) {
            self.attempt = 0;
        }
        // Otherwise an agent that was rejected twice would reconnect long after the others, while the coordinator is idle.
        if ended.retry_within.is_some() && !ended.goodbye {
            self.attempt = 0;
        }
        if ended.goodbye {
            self.attempt = self.attempt.max(1);
        }
        let random = random.clamp(0.0, 1.0);
        let wait = match self.attempt {
            0 => Duration::ZERO,
            attempt => BASE
                .saturating_mul(1 << (attempt - 1).min(16))
                .min(CEILING)
                .mul_f64(random),
        };
        self.attempt = self.attempt.saturating_add(1);
        // Add jitter here too, because all agents were given the same delay.
        let asked = ended.retry_after.unwrap_or_default().min(MAX_REQUESTED);
        let within = ended.retry_within.unwrap_or_default().min(MAX_REQUESTED);
        let wait = wait.max(within.mul_f64(random));
        wait.max(asked.mul_f64(1.0 + random / 2.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    fn waits(backoff: &mut Backoff, count: usize, random: f64) -> Vec<Duration> {
        (0..count)
            .map(|_| backoff.next(AttemptEnd::default(), random))
            .collect()
    }

    #[test]
    fn first_retry_is_immediate_then_delays_double_up_to_the_ceiling() {
        let upper = waits(&mut Backoff::default(), 9, 1.0);
        let expected = [0, 500, 1000, 2000, 4000, 8000, 10_000, 10_000, 10_000];
        assert_eq!(upper, expected.map(MS));
        assert_eq!(waits(&mut Backoff::default(), 5, 0.0), [Duration::ZERO; 5]);
        assert!(
            waits(&mut Backoff::default(), 100, 1.0)
                .iter()
                .all(|wait| *wait <= CEILING)
        );
    }

    #[test]
    fn only_a_healthy_session_resets() {
        let mut backoff = Backoff::default();
        waits(&mut backoff, 4, 1.0);
        let after = |seconds| AttemptEnd {
            lasted: Some(Duration::from_secs(seconds)),
            ..AttemptEnd::default()
        };
        assert_eq!(backoff.next(after(59), 1.0), MS(4000));
        assert_eq!(backoff.next(after(60), 1.0), MS(0));
        assert_eq!(backoff.next(after(1), 1.0), MS(500));
    }

    #[test]
    fn a_goodbye_prevents_an_immediate_retry() {
        let mut backoff = Backoff::default();
        let ended = AttemptEnd {
            lasted: Some(Duration::from_secs(3600)),
            goodbye: true,
            ..AttemptEnd::default()
        };
        assert_eq!(backoff.next(ended, 1.0), MS(500));
    }

    #[test]
    fn retries_spread_over_the_whole_requested_window() {
        let within = |seconds| AttemptEnd {
            retry_within: Some(Duration::from_secs(seconds)),
            ..AttemptEnd::default()
        };
        for (random, wait) in [(0.0, 0), (0.25, 2_000), (1.0, 8_000)] {
            assert_eq!(Backoff::default().next(within(8), random), MS(wait));
        }
        assert_eq!(Backoff::default().next(within(1 << 40), 1.0), MAX_REQUESTED);
        let mut backed_off = Backoff::default();
        waits(&mut backed_off, 7, 1.0);
        assert_eq!(
            backed_off.next(within(8), 1.0),
            MS(8_000),
            "no later than others"
        );
    }

    #[test]
    fn retry_after_is_a_lower_bound() {
        let asked = |seconds| AttemptEnd {
            retry_after: Some(Duration::from_secs(seconds)),
            ..AttemptEnd::default()
        };
        assert_eq!(Backoff::default().next(asked(10), 0.0), MS(10_000));
        assert_eq!(Backoff::default().next(asked(10), 1.0), MS(15_000));
        assert_eq!(Backoff::default().next(asked(1 << 40), 0.0), MAX_REQUESTED);
    }
}
