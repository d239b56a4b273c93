//! Human-readable sizes, durations and times.

use jiff::{Span, SpanRelativeTo};
pub use quorate_system::clock::rfc3339;
use std::time::Duration;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// `512 B`, `20.5 MiB`, `3 GiB`.
pub fn bytes(count: u64) -> String {
    if count < 1024 {
        return format!("{count} B");
    }
    let mut value = count as f64;
    let mut unit = "B";
    for next in ["KiB", "MiB", "GiB", "TiB", "PiB"] {
        if value < 1023.95 {
            break;
        }
        value /= 1024.0;
        unit = next;
    }
    let number = format!("{value:.1}");
    format!("{} {unit}", number.strip_suffix(".0").unwrap_or(&number))
}

/// The two largest units: `350ms`, `45s`, `3m12s`, `2h5m`, `3d4h`.
pub fn duration(length: Duration) -> String {
    let seconds = length.as_secs();
    let pair = |big: u64, big_unit, small: u64, small_unit| match small {
        0 => format!("{big}{big_unit}"),
        _ => format!("{big}{big_unit}{small}{small_unit}"),
    };
    match seconds {
        0 if length.is_zero() => "0s".to_owned(),
        0 => format!("{}ms", length.as_millis()),
        1..MINUTE => format!("{seconds}s"),
        MINUTE..HOUR => pair(seconds / MINUTE, "m", seconds % MINUTE, "s"),
        HOUR..DAY => pair(seconds / HOUR, "h", seconds % HOUR / MINUTE, "m"),
        DAY.. => pair(seconds / DAY, "d", seconds % DAY / HOUR, "h"),
    }
}

/// `3m12s ago`, `in 23h59m` or `now`. The API uses 0 for unset, which is `never`.
pub fn relative(now_ms: i64, then_ms: i64) -> String {
    if then_ms == 0 {
        return "never".to_owned();
    }
    let seconds = Duration::from_secs(now_ms.abs_diff(then_ms) / 1000);
    if seconds.is_zero() {
        "now".to_owned()
    } else if then_ms < now_ms {
        format!("{} ago", duration(seconds))
    } else {
        format!("in {}", duration(seconds))
    }
}

/// Converts seconds from the API to milliseconds without overflowing.
pub fn ms(unix_seconds: i64) -> i64 {
    unix_seconds.saturating_mul(1000)
}

/// The time from `start_ms` to `end_ms`, or `0s` if that is negative.
pub fn elapsed(start_ms: i64, end_ms: i64) -> String {
    let ms = u64::try_from(end_ms.saturating_sub(start_ms)).unwrap_or_default();
    duration(Duration::from_millis(ms))
}

/// How long something took, or has taken until `now_ms` if it has no end yet, which the API gives as 0.
pub fn took(start_ms: i64, end_ms: i64, now_ms: i64) -> String {
    elapsed(start_ms, if end_ms == 0 { now_ms } else { end_ms })
}

/// The duration in the API's unit.
pub fn seconds(length: Duration) -> u32 {
    u32::try_from(length.as_secs()).unwrap_or(u32::MAX)
}

/// Parses `90m`, `1h30m` or `7d` into a positive, whole number of seconds that fits the API.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let days = SpanRelativeTo::days_are_24_hours();
    let length = text.parse::<Span>().and_then(|span| span.to_duration(days));
    let whole = length.ok().filter(|length| length.subsec_nanos() == 0);
    match whole.and_then(|length| u32::try_from(length.as_secs()).ok()) {
        Some(seconds @ 1..) => Ok(Duration::from_secs(seconds.into())),
        Some(0) | None => Err(format!(
            "'{text}' is not a duration such as 30m, 1h30m or 7d"
        )),
    }
}

pub fn parse_duration_or_zero(text: &str) -> Result<Duration, String> {
    match text {
        "0" | "0s" => Ok(Duration::ZERO),
        _ => parse_duration(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        for (count, want) in [
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1 KiB"),
            (21_495_808, "20.5 MiB"),
            (1_073_741_823, "1 GiB"),
            (3 << 30, "3 GiB"),
            (u64::MAX, "16384 PiB"),
        ] {
            assert_eq!(bytes(count), want);
        }
    }

    #[test]
    fn durations() {
        for (ms, want) in [
            (0, "0s"),
            (350, "350ms"),
            (45_900, "45s"),
            (192_000, "3m12s"),
            (180_000, "3m"),
            (7_500_000, "2h5m"),
            (273_600_000, "3d4h"),
        ] {
            assert_eq!(duration(Duration::from_millis(ms)), want);
        }
    }

    #[test]
    fn relative_times() {
        let now = 1_795_225_380_000;
        assert_eq!(relative(now, now - 192_000), "3m12s ago");
        assert_eq!(relative(now, now + 86_399_000), "in 23h59m");
        assert_eq!(relative(now, now - 999), "now");
        assert_eq!(relative(now, 0), "never");
        assert_eq!(rfc3339(now), "2026-11-21T01:43:00Z");
        assert_eq!(rfc3339(0), "-");
        assert_eq!(rfc3339(i64::MAX), "-");
        assert_eq!(relative(i64::MIN, i64::MAX), "in 213503982334d14h");
        assert_eq!(ms(i64::MAX), i64::MAX);
    }

    #[test]
    fn parses_durations() {
        for (text, want) in [
            ("1h", Some(3600)),
            ("90m", Some(5400)),
            ("1h30m", Some(5400)),
            ("7d", Some(604_800)),
            ("15s", Some(15)),
            ("", None),
            ("0s", None),
            ("1500ms", None),
            ("1mo", None),
            ("1M", None),
            ("1", None),
            ("h", None),
            ("1m1h", None),
            ("1h1h", None),
            ("-1h", None),
            ("1ü", None),
            ("99999999999999999999d", None),
            ("99999d", None),
        ] {
            let got = parse_duration(text).ok().map(|d| d.as_secs());
            assert_eq!(got, want, "{text}");
        }
    }
}
