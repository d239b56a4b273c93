//! `loadBalancer.proveWithin`: how often an external load balancer is probed until it must route to the cluster.

use super::FieldError;
use super::duration::seconds_in;
use quorate_planner::model::MAX_PROBES;
use std::ops::RangeInclusive;

/// The engine's pause between two probes.
pub const PAUSE_SECONDS: u32 = 10;
/// A health check reacts within seconds, but a backend that is slow for a minute stays out for that long.
const DEFAULT_PROBES: u32 = 12;
const WITHIN: RangeInclusive<u32> = PAUSE_SECONDS..=MAX_PROBES * PAUSE_SECONDS;

/// Returns the number of probes.
pub fn resolve(within: Option<&str>) -> Result<u32, FieldError> {
    let Some(text) = within else {
        return Ok(DEFAULT_PROBES);
    };
    let expected = "from 10s to 5m, such as 30s";
    let within = seconds_in("loadBalancer.proveWithin", text, WITHIN, expected)?;
    Ok(within / PAUSE_SECONDS)
}

/// The default for records that were written before this setting existed.
pub fn default_probes() -> u32 {
    DEFAULT_PROBES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_duration_determines_the_number_of_probes() {
        for (text, expected) in [
            (None, Some(12)),
            (Some("2m"), Some(12)),
            (Some("30s"), Some(3)),
            (Some("10s"), Some(1)),
            (Some("9s"), None),
            (Some("6m"), None),
            (Some("soon"), None),
        ] {
            assert_eq!(resolve(text).ok(), expected, "{text:?}");
        }
    }
}
