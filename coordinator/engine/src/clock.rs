//! The engine's monotonic clock, in Unix milliseconds.

use std::sync::LazyLock;
use std::time::Instant;

/// The instant of the first use, and the wall-clock time at that instant.
static START: LazyLock<(Instant, u64)> = LazyLock::new(|| {
    let now = u64::try_from(quorate_system::clock::unix_ms()).unwrap_or_default();
    (Instant::now(), now)
});

/// The planner's clock. It does not jump when the system time is set, which would make every node seem silent or every report fresh.
pub fn now_ms() -> u64 {
    ms_of(Instant::now())
}

/// Converts an instant to this clock, preserving order.
pub fn ms_of(at: Instant) -> u64 {
    let (start, start_ms) = *START;
    let since = at.saturating_duration_since(start).as_millis();
    start_ms.saturating_add(u64::try_from(since).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn conversion_preserves_intervals() {
        let begun = now_ms();
        let now = Instant::now();
        let later = now + Duration::from_millis(1_500);
        assert_eq!(ms_of(later) - ms_of(now), 1_500);
        assert!(begun <= ms_of(now) && ms_of(now) <= now_ms());
    }
}
