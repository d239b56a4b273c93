//! A time on the coordinator's clock, in milliseconds. The planner receives it as an argument.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Time(pub u64);

impl Time {
    /// Milliseconds since `earlier`, or zero if the clock went back.
    pub fn since(self, earlier: Time) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The Unix time in whole seconds.
    pub fn unix(self) -> i64 {
        i64::try_from(self.0 / 1_000).unwrap_or(i64::MAX)
    }

    pub fn plus(self, ms: u64) -> Time {
        Time(self.0.saturating_add(ms))
    }
}
