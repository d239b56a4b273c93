//! Durations in the cluster file, such as `30s`, `5m`, `1h30m` or `1d`.

use super::FieldError;
use quorate_text::units::{parse_duration, seconds};
use std::ops::RangeInclusive;

pub const MINUTE: u32 = 60;
pub const HOUR: u32 = 60 * MINUTE;
pub const DAY: u32 = 24 * HOUR;

/// Parses a field's value as seconds. `expected` describes `range` in the error message.
pub fn seconds_in(
    field: &'static str,
    text: &str,
    range: RangeInclusive<u32>,
    expected: &str,
) -> Result<u32, FieldError> {
    let parsed = parse_duration(text).ok().map(seconds);
    let allowed = parsed.filter(|it| range.contains(it));
    allowed.ok_or_else(|| (field, format!("{text:?} is not a duration {expected}")))
}
