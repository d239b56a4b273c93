//! Percentiles of latency samples.

use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Latency {
    pub count: usize,
    pub p50: Duration,
    pub p99: Duration,
    pub max: Duration,
}

impl Latency {
    /// None if there are no samples.
    pub fn of(mut samples: Vec<Duration>) -> Option<Self> {
        samples.sort_unstable();
        // The nearest-rank percentile.
        let at = |percent: usize| {
            let rank = (samples.len() * percent).div_ceil(100);
            samples.get(rank.saturating_sub(1)).copied()
        };
        Some(Latency {
            count: samples.len(),
            p50: at(50)?,
            p99: at(99)?,
            max: at(100)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles() {
        let ms = Duration::from_millis;
        let latency = Latency::of((1..=200).rev().map(ms).collect()).unwrap();
        assert_eq!(latency.count, 200);
        assert_eq!(
            (latency.p50, latency.p99, latency.max),
            (ms(100), ms(198), ms(200))
        );
        assert_eq!(Latency::of(vec![ms(3)]).unwrap().p50, ms(3));
        assert_eq!(Latency::of(Vec::new()), None);
    }
}
