//! Durations in the cluster file, such as `30s`, `5m`, `6h` or `1d`.

use super::FieldError;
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
    let seconds = seconds(text).filter(|it| range.contains(it));
    seconds.ok_or_else(|| (field, format!("{text:?} is not a duration {expected}")))
}

/// Parses one whole number with a unit.
fn seconds(text: &str) -> Option<u32> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "s" => 1,
        "m" => MINUTE,
        "h" => HOUR,
        "d" => DAY,
        _ => return None,
    };
    let plain = number.bytes().all(|byte| byte.is_ascii_digit());
    number
        .parse::<u32>()
        .ok()
        .filter(|_| plain)?
        .checked_mul(unit)
}
