//! Detects growth in a series of samples.

use std::fmt;

/// Fewer samples are not meaningful.
const MIN_SAMPLES: usize = 9;

/// The medians of the first and the last third, which a single peak does not affect.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Trend {
    early: f64,
    late: f64,
}

impl Trend {
    pub fn of(samples: &[f64]) -> Option<Self> {
        if samples.len() < MIN_SAMPLES {
            return None;
        }
        let third = samples.len() / 3;
        Some(Trend {
            early: median(&samples[..third]),
            late: median(&samples[samples.len() - third..]),
        })
    }

    /// The growth as a fraction of the early value.
    pub fn growth(&self) -> f64 {
        self.late / self.early - 1.0
    }
}

fn median(samples: &[f64]) -> f64 {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[sorted.len() / 2]
}

impl fmt::Display for Trend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let early = self.early;
        let late = self.late;
        let growth = self.growth() * 100.0;
        write!(f, "{early:.1}, later {late:.1}: {growth:+.2} %")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(value: impl Fn(u32) -> f64) -> Vec<f64> {
        (0..60).map(value).collect()
    }

    #[test]
    fn growth_is_seen_and_peaks_are_not() {
        let grows = Trend::of(&row(|minute| 600.0 + f64::from(minute))).unwrap();
        assert!((0.06..0.07).contains(&grows.growth()), "{grows}");
        let peaks = row(|minute| if minute % 20 == 7 { 900.0 } else { 600.0 });
        assert_eq!(Trend::of(&peaks).unwrap().growth(), 0.0);
        assert_eq!(Trend::of(&[1.0; 5]), None);
    }
}
