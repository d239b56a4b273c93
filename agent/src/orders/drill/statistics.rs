//! Computes gaps, failures and lost writes from the times of a client's requests.

use quorate_proto::v1::Measured;
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Debug, Default)]
pub struct WriteStats {
    acknowledged: BTreeSet<u32>,
    failed: u32,
    /// The time of the last acknowledged write, or zero.
    last: Duration,
    longest: Duration,
    /// The reason for the last failure.
    pub reason: String,
}

impl WriteStats {
    pub fn acknowledged(&mut self, write: u32, at: Duration) {
        self.acknowledged.insert(write);
        self.update_longest_gap(at);
        self.last = at;
    }

    pub fn failed(&mut self, reason: &str, at: Duration) {
        self.failed += 1;
        self.reason = reason.to_owned();
        self.update_longest_gap(at);
    }

    fn update_longest_gap(&mut self, at: Duration) {
        self.longest = self.longest.max(self.since_last(at));
    }

    pub fn since_last(&self, at: Duration) -> Duration {
        at.saturating_sub(self.last)
    }

    pub fn writes(&self) -> usize {
        self.acknowledged.len()
    }

    /// Returns a progress line.
    pub fn line(&self) -> String {
        format!(
            "{} writes answered, {} failed; longest gap {:.1} s",
            self.acknowledged.len(),
            self.failed,
            self.longest.as_secs_f64()
        )
    }

    /// `stored`: the writes that were found after the drill.
    pub fn measured(&self, stored: &BTreeSet<u32>, downtime: Duration) -> Measured {
        Measured {
            writes: count(self.acknowledged.len()),
            failed: self.failed,
            longest_gap_ms: ms(self.longest),
            away_ms: ms(downtime),
            lost: count(self.acknowledged.difference(stored).count()),
            detail: self.reason.clone(),
            volumes: 0,
            dns_outage_ms: None,
        }
    }
}

pub fn count(it: usize) -> u32 {
    u32::try_from(it).unwrap_or(u32::MAX)
}

pub fn ms(it: Duration) -> u64 {
    u64::try_from(it.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_the_longest_gap_and_lost_writes() {
        let ms = Duration::from_millis;
        let mut stats = WriteStats::default();
        stats.acknowledged(1, ms(100));
        stats.acknowledged(2, ms(200));
        stats.failed("cut off", ms(250));
        stats.failed("no answer", ms(1_250));
        stats.acknowledged(5, ms(1_700));
        stats.acknowledged(6, ms(1_800));
        // Write 3 was stored without an acknowledgement, which is harmless. Write 6 was lost.
        let measured = stats.measured(&[1, 2, 3, 5].into(), ms(900));
        assert_eq!((measured.writes, measured.failed), (4, 2));
        assert_eq!((measured.longest_gap_ms, measured.away_ms), (1_500, 900));
        assert_eq!((measured.lost, measured.detail.as_str()), (1, "no answer"));
        // A gap that has not ended counts too.
        stats.failed("still", ms(9_800));
        assert_eq!(
            stats.measured(&BTreeSet::new(), ms(0)).longest_gap_ms,
            8_000
        );
    }
}
