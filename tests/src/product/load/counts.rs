//! Counts the outcomes of requests.

use crate::locked;
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

/// Only the first errors are kept, because a cluster that is down causes thousands.
const KEPT: usize = 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub sent: u64,
    pub ok: u64,
    pub failed: u64,
    /// Failed requests whose handshake or certificate verification failed.
    pub tls_errors: u64,
    pub handshakes: u64,
    /// Requests that were not sent because too many were in flight.
    pub skipped: u64,
    /// Retries that the server asked for, because it was overloaded or stopping.
    pub retried: u64,
    /// Watches that ended unexpectedly.
    pub watches_ended: u64,
    pub first_errors: Vec<String>,
    /// The longest time that a request has taken, with its retries.
    pub slowest: Duration,
    /// For how long requests have been sent.
    pub lasted: Duration,
}

impl Counts {
    /// The actual requests per second.
    pub fn rate(&self) -> f64 {
        self.sent as f64 / self.lasted.as_secs_f64().max(0.001)
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} requests ({:.0} per second, the slowest in {:.1?}), {} handshakes, {} failed ({} in TLS), {} skipped, {} retried, {} watches ended {:?}",
            self.sent,
            self.rate(),
            self.slowest,
            self.handshakes,
            self.failed,
            self.tls_errors,
            self.skipped,
            self.retried,
            self.watches_ended,
            self.first_errors
        )
    }
}

#[derive(Clone, Debug)]
pub enum CallFailure {
    Tls(String),
    /// The server asked for a retry.
    Busy,
    Other(String),
}

impl fmt::Display for CallFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallFailure::Tls(what) => write!(f, "TLS: {what}"),
            CallFailure::Busy => f.write_str("the server asked for a retry"),
            CallFailure::Other(what) => f.write_str(what),
        }
    }
}

#[derive(Default)]
pub struct Tally(Mutex<Counts>);

impl Tally {
    pub fn counts(&self) -> Counts {
        locked(&self.0).clone()
    }

    pub fn handshake(&self) {
        locked(&self.0).handshakes += 1;
    }

    pub fn lasted(&self, time: Duration) {
        locked(&self.0).lasted = time;
    }

    pub fn skipped(&self) {
        locked(&self.0).skipped += 1;
    }

    pub fn retried(&self) {
        locked(&self.0).retried += 1;
    }

    pub fn answered(&self, through: &str, took: Duration, result: Result<(), CallFailure>) {
        let mut all = locked(&self.0);
        all.sent += 1;
        all.slowest = all.slowest.max(took);
        match result {
            Ok(()) => all.ok += 1,
            Err(failure) => {
                all.failed += 1;
                all.tls_errors += u64::from(matches!(failure, CallFailure::Tls(_)));
                keep(&mut all, format!("request through {through}: {failure}"));
            }
        }
    }

    pub fn watch_ended(&self, through: &str, why: &str) {
        let mut all = locked(&self.0);
        all.watches_ended += 1;
        keep(&mut all, format!("watch through {through}: {why}"));
    }
}

/// Records an error with its time, for matching with the hosts' journals.
fn keep(counts: &mut Counts, error: String) {
    if counts.first_errors.len() < KEPT {
        let now = jiff::Timestamp::now().strftime("%H:%M:%S%.3f");
        counts.first_errors.push(format!("{now} {error}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_each_once_and_keeps_the_first_errors() {
        let tally = Tally::default();
        tally.answered("a", Duration::from_secs(1), Ok(()));
        for number in 0..20 {
            tally.answered(
                "a",
                Duration::ZERO,
                Err(CallFailure::Tls(format!("number {number}"))),
            );
        }
        tally.answered("a", Duration::ZERO, Err(CallFailure::Other("late".into())));
        tally.lasted(Duration::from_secs(2));
        let counts = tally.counts();
        assert_eq!(counts.rate(), 11.0);
        assert_eq!(counts.slowest, Duration::from_secs(1));
        assert_eq!((counts.sent, counts.ok), (22, 1));
        assert_eq!((counts.failed, counts.tls_errors), (21, 20));
        assert_eq!(counts.first_errors.len(), KEPT);
        assert!(counts.first_errors[0].ends_with(" request through a: TLS: number 0"));
    }
}
