//! Computes gaps, failures and lost writes from the times of a client's requests.

use quorate_proto::v1::Measured;
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Debug, Default)]
pub struct Tally {
    answered: BTreeSet<u32>,
    failed: u32,
    /// The last answer, or the beginning.
    last: Duration,
    longest: Duration,
    /// Of the last failure.
    reason: String,
}

impl Tally {
    pub fn answered(&mut self, write: u32, at: Duration) {
        self.answered.insert(write);
        self.passed(at);
        self.last = at;
    }

    pub fn failed(&mut self, reason: &str, at: Duration) {
        self.failed += 1;
        self.reason = reason.to_owned();
        self.passed(at);
    }

    fn passed(&mut self, at: Duration) {
        self.longest = self.longest.max(at.saturating_sub(self.last));
    }

    pub fn writes(&self) -> usize {
        self.answered.len()
    }

    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// For people who wait.
    pub fn line(&self) -> String {
        format!(
            "{} writes answered, {} failed; longest gap {:.1} s",
            self.answered.len(),
            self.failed,
            self.longest.as_secs_f64()
        )
    }

    /// With what is there afterwards.
    pub fn measured(&self, there: &BTreeSet<u32>, away: Duration) -> Measured {
        let count = |it: usize| u32::try_from(it).unwrap_or(u32::MAX);
        let ms = |it: Duration| u64::try_from(it.as_millis()).unwrap_or(u64::MAX);
        Measured {
            writes: count(self.answered.len()),
            failed: self.failed,
            longest_gap_ms: ms(self.longest),
            away_ms: ms(away),
            lost: count(self.answered.difference(there).count()),
            detail: self.reason.clone(),
            volumes: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_gap_and_what_is_lost() {
        let ms = Duration::from_millis;
        let mut tally = Tally::default();
        tally.answered(1, ms(100));
        tally.answered(2, ms(200));
        tally.failed("cut off", ms(250));
        tally.failed("no answer", ms(1_250));
        tally.answered(5, ms(1_700));
        tally.answered(6, ms(1_800));
        // The third was written although nobody said so: no harm. The sixth is gone.
        let measured = tally.measured(&[1, 2, 3, 5].into(), ms(900));
        assert_eq!((measured.writes, measured.failed), (4, 2));
        assert_eq!((measured.longest_gap_ms, measured.away_ms), (1_500, 900));
        assert_eq!((measured.lost, measured.detail.as_str()), (1, "no answer"));
        // One that lasts counts too.
        tally.failed("still", ms(9_800));
        assert_eq!(
            tally.measured(&BTreeSet::new(), ms(0)).longest_gap_ms,
            8_000
        );
    }
}
