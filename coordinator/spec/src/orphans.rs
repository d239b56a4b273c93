//! The `orphans` section: when something that belongs to no node in the file is cleaned up.

use super::duration::seconds_in;
use super::{FieldError, file};
use quorate_planner::membership::orphans::DEFAULT_DELAY_MS;
use std::ops::RangeInclusive;

/// A shorter time could remove a member that is about to be started. A much longer one is useless.
const AFTER: RangeInclusive<u32> = 10..=24 * 3_600;

/// Returns the delay in milliseconds.
pub fn resolve(section: &file::Orphans) -> Result<u64, FieldError> {
    let Some(text) = section.after.as_deref() else {
        return Ok(DEFAULT_DELAY_MS);
    };
    let after = seconds_in("orphans.after", text, AFTER, "from 10s to 1d, such as 5m")?;
    Ok(u64::from(after) * 1_000)
}

/// The default for records that were written before this setting existed.
pub fn default_after_ms() -> u64 {
    DEFAULT_DELAY_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_must_be_in_range() {
        for (text, expected) in [
            (None, Some(DEFAULT_DELAY_MS)),
            (Some("10s"), Some(10_000)),
            (Some("1d"), Some(24 * 3_600_000)),
            (Some("9s"), None),
            (Some("25h"), None),
            (Some("soon"), None),
        ] {
            let section = file::Orphans {
                after: text.map(str::to_owned),
            };
            assert_eq!(resolve(&section).ok(), expected, "{text:?}");
        }
    }
}
