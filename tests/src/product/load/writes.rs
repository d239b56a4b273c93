//! Records acknowledged writes, to measure outages and to find lost writes.

use crate::locked;
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The name of each written object, in the order of acknowledgement.
pub struct Writes {
    /// Keeps the objects of an earlier load from hiding a lost write.
    series: u32,
    acknowledged: Mutex<Vec<(Instant, String)>>,
}

impl Default for Writes {
    fn default() -> Self {
        Writes {
            series: rand::random(),
            acknowledged: Mutex::default(),
        }
    }
}

impl Writes {
    pub(super) fn name(&self, turn: usize) -> String {
        format!("load-{}-{turn}", self.series)
    }

    pub(super) fn acknowledge(&self, name: String) {
        locked(&self.acknowledged).push((Instant::now(), name));
    }

    pub fn names(&self) -> BTreeSet<String> {
        let all = locked(&self.acknowledged);
        all.iter().map(|(_, name)| name.clone()).collect()
    }

    /// The longest time without an acknowledged write between `since` and now.
    pub fn longest_gap(&self, since: Instant) -> Duration {
        let all = locked(&self.acknowledged);
        longest_gap(since, all.iter().map(|(at, _)| *at), Instant::now())
    }
}

fn longest_gap(since: Instant, times: impl Iterator<Item = Instant>, until: Instant) -> Duration {
    let mut last = since;
    let mut longest = Duration::ZERO;
    for at in times.filter(|at| *at > since).chain([until]) {
        longest = longest.max(at.duration_since(last));
        last = at;
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_counts_from_the_start_and_while_it_is_still_open() {
        let zero = Instant::now();
        let at = |seconds: u64| zero + Duration::from_secs(seconds);
        let gap = |since, until| longest_gap(at(since), [0, 10, 13].into_iter().map(at), at(until));
        assert_eq!(gap(9, 14), Duration::from_secs(3));
        assert_eq!(gap(5, 14), Duration::from_secs(5));
        assert_eq!(gap(9, 20), Duration::from_secs(7));
    }
}
