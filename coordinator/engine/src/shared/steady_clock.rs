//! Advances the planner's [`SteadyClock`] whenever it is read, so that no decision precedes the notice of a jump.

use quorate_planner::model::{SteadyClock, Time};
use quorate_store::{Key, Store};
use tokio::time::Instant;

pub fn key() -> Key {
    Key::meta("steady-clock")
}

pub struct RunningClock {
    clock: SteadyClock,
    started: Instant,
    /// How much of the time since `started` the clock has been given.
    counted_ms: u64,
}

impl RunningClock {
    pub fn load(store: &Store, wall: Time) -> Self {
        let stored: Option<SteadyClock> = store.read(&key()).unwrap_or_default();
        RunningClock {
            clock: stored.unwrap_or_else(|| SteadyClock::starting_at(wall)),
            started: Instant::now(),
            counted_ms: 0,
        }
    }

    pub fn read(&mut self, wall: impl FnOnce() -> Time) -> SteadyClock {
        let ran_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.clock.advance(ran_ms - self.counted_ms, wall());
        self.counted_ms = ran_ms;
        self.clock.clone()
    }
}
