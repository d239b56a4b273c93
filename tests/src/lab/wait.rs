//! Polls for a condition with a timeout.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// Timeouts in tests assume an idle machine. This factor allows for builds or other tests running at the same time.
const BUSY: u32 = 2;

/// The time to wait for something that takes up to `time` on an idle machine.
pub fn with_margin(time: Duration) -> Duration {
    time * BUSY
}

/// Polls until `observe` returns `Some`, and returns that value.
///
/// An `Err` counts as "not yet", because a changing cluster often returns errors. The timeout message includes the last
/// error, which reveals a broken check.
pub fn eventually<T>(
    timeout: Duration,
    what: &str,
    mut observe: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let timeout = with_margin(timeout);
    let start = Instant::now();
    let mut pause = FIRST_PAUSE;
    let mut attempts = 0_u32;
    loop {
        attempts += 1;
        let last = match observe() {
            Ok(Some(seen)) => return Ok(seen),
            Ok(None) => "condition not met".to_owned(),
            Err(error) => format!("{error:#}"),
        };
        let waited = start.elapsed();
        if waited >= timeout {
            bail!(
                "timed out after {:.1} s waiting for {what} ({attempts} attempts; last result: {last})",
                waited.as_secs_f64()
            );
        }
        thread::sleep(pause.min(timeout - waited));
        pause = (pause * 3 / 2).min(LONGEST_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    #[test]
    fn returns_the_first_value_observed() {
        let mut attempts = 0;
        let seen = eventually(Duration::from_secs(5), "the third attempt", || {
            attempts += 1;
            match attempts {
                1 => Ok(None),
                2 => Err(anyhow!("not ready")),
                _ => Ok(Some(attempts)),
            }
        });
        assert_eq!(seen.unwrap(), 3);
    }

    #[test]
    fn a_failure_names_what_was_awaited_and_the_last_answer() {
        let error = eventually::<()>(Duration::from_millis(50), "a leader", || {
            Err(anyhow!("connection refused"))
        })
        .unwrap_err()
        .to_string();
        assert!(error.contains("a leader"), "{error}");
        assert!(error.contains("connection refused"), "{error}");
    }
}
