//! Reads the time since boot. It includes suspension, because a suspended machine is isolated for that whole time.

use nix::time::{ClockId, clock_gettime};

/// Milliseconds since boot. The clock is monotonic.
pub fn now_ms() -> u64 {
    let time = clock_gettime(ClockId::CLOCK_BOOTTIME).map(std::time::Duration::from);
    // Every kernel that runs containers has this clock. The fallback looks like a long loss of contact, which is safe.
    time.map_or(u64::MAX, |it| {
        u64::try_from(it.as_millis()).unwrap_or(u64::MAX)
    })
}
