//! The coordinator's clock, which may jump. It bounds the time that has passed from both sides: nothing is deleted before the lower bound
//! allows it, and no age is shown below the upper bound.

use super::Time;
use serde::{Deserialize, Serialize};

/// The two clocks are read one after the other, so a smaller difference is no jump.
const TOLERANCE_MS: u64 = 2_000;
/// A restart, or a step of NTP, takes less.
const MIN_LEAP_MS: u64 = 10 * 60_000;
const MAX_LEAPS: usize = 64;

/// Only the readings of one coordinator, and of its standbys, can be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reading {
    /// What the machine's clock has said.
    pub wall: Time,
    /// How long the coordinator had run, by a clock that cannot be set.
    pub running_ms: u64,
    /// By how much the machine's clock had been set back, in all.
    pub set_back_ms: u64,
}

impl Reading {
    pub const ZERO: Reading = Reading {
        wall: Time(0),
        running_ms: 0,
        set_back_ms: 0,
    };

    pub fn at_least_since(self, earlier: Reading) -> u64 {
        self.running_ms.saturating_sub(earlier.running_ms)
    }

    pub fn at_most_since(self, earlier: Reading) -> u64 {
        self.wall.since(self.time_of(earlier))
    }

    /// When `earlier` was, by the clock as it is set now. It is never later than the truth.
    pub fn time_of(self, earlier: Reading) -> Time {
        let set_back_ms = self.set_back_ms.saturating_sub(earlier.set_back_ms);
        Time(earlier.wall.0.saturating_sub(set_back_ms))
    }
}

/// Time that the machine's clock claims, and that the coordinator has not seen pass: it was down, or the clock has jumped ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Leap {
    running_ms: u64,
    ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SteadyClock {
    now: Reading,
    /// Oldest first.
    leaps: Vec<Leap>,
}

impl SteadyClock {
    pub fn starting_at(wall: Time) -> Self {
        let mut clock = SteadyClock::default();
        clock.now.wall = wall;
        clock
    }

    pub fn now(&self) -> Reading {
        self.now
    }

    /// `ran_ms` is what the coordinator has measured since the last call. It is zero after a restart.
    pub fn advance(&mut self, ran_ms: u64, wall: Time) {
        let expected = self.now.wall.plus(ran_ms);
        self.now.wall = wall;
        self.now.running_ms += ran_ms;
        if expected.since(wall) > TOLERANCE_MS {
            self.now.set_back_ms += expected.since(wall);
        }
        if wall.since(expected) > MIN_LEAP_MS {
            self.leaps.push(Leap {
                running_ms: self.now.running_ms,
                ms: wall.since(expected),
            });
        }
        if self.leaps.len() > MAX_LEAPS {
            self.leaps[1].ms += self.leaps[0].ms;
            self.leaps.remove(0);
        }
    }

    /// By how much the machine's clock may overstate an age of up to `span_ms`.
    pub fn doubt_ms(&self, span_ms: u64) -> u64 {
        let is_recent = |leap: &&Leap| self.now.running_ms - leap.running_ms <= span_ms;
        let recent = self.leaps.iter().filter(is_recent);
        recent.map(|leap| leap.ms).sum()
    }

    /// Whether the clock has jumped since it was `earlier`.
    pub fn has_jumped_since(&self, earlier: &SteadyClock) -> bool {
        self.now.set_back_ms != earlier.now.set_back_ms || self.leaps != earlier.leaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    #[test]
    fn the_true_age_lies_between_the_bounds_whichever_way_the_clock_jumps() {
        let mut clock = SteadyClock::starting_at(Time(1_000 * HOUR));
        let first = clock.now();
        clock.advance(HOUR, Time(1_049 * HOUR));
        let ahead = clock.now();
        clock.advance(HOUR, Time(1_002 * HOUR));
        let now = clock.now();
        assert_eq!(now.at_least_since(first), 2 * HOUR);
        assert!(now.at_most_since(first) >= 2 * HOUR);
        assert_eq!(now.at_most_since(ahead), HOUR);
        assert_eq!(now.time_of(ahead), Time(1_001 * HOUR));
    }

    #[test]
    fn a_leap_is_doubted_until_the_span_has_really_passed() {
        let mut clock = SteadyClock::starting_at(Time(0));
        clock.advance(0, Time(500 * HOUR));
        clock.advance(24 * HOUR, Time(524 * HOUR));
        assert_eq!(clock.doubt_ms(24 * HOUR), 500 * HOUR);
        assert_eq!(clock.doubt_ms(23 * HOUR), 0);
    }
}
