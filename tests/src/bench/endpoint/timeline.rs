//! The times at which a rotation entered its stages. They come from the audit log, so polling adds no error.

use anyhow::{Context, Result, ensure};
use std::time::Duration;

/// The audit entry that starts each stage. The first stage starts with the operation.
const STAGES: [(&str, &str); 4] = [
    ("switch", "endpoint-switch"),
    ("soak", "endpoint-soak"),
    ("drop", "endpoint-drop"),
    ("retire", "endpoint-retire"),
];

/// Times are Unix milliseconds of the coordinator's clock.
pub struct Timeline {
    entered: Vec<(&'static str, i64)>,
    pub finished_ms: i64,
}

impl Timeline {
    /// Builds it from audit entries (action and time) and the operation's start and end.
    pub fn read(entries: &[(String, i64)], started_ms: i64, finished_ms: i64) -> Result<Self> {
        ensure!(finished_ms != 0, "the rotation has not ended");
        let mut entered = vec![("accept", started_ms)];
        for (stage, what) in STAGES {
            let of_this = |it: &&(String, i64)| it.0 == what && it.1 >= started_ms;
            // The operator's drop request has an entry of the same name, which precedes the stage.
            let entry = entries.iter().filter(of_this).max_by_key(|it| it.1);
            let entry = entry.with_context(|| format!("no {what} in the audit log"))?;
            entered.push((stage, entry.1));
        }
        Ok(Timeline {
            entered,
            finished_ms,
        })
    }

    pub fn entered(&self, stage: &str) -> Result<i64> {
        let entry = self.entered.iter().find(|(name, _)| *name == stage);
        Ok(entry.with_context(|| format!("no stage {stage}"))?.1)
    }

    /// How long each stage lasted.
    pub fn stages(&self) -> Vec<(&'static str, Duration)> {
        let ends = self.entered.iter().skip(1).map(|(_, at)| *at);
        let ends = ends.chain([self.finished_ms]);
        let stages = self.entered.iter().zip(ends);
        stages
            .map(|((stage, from), to)| (*stage, lasted(*from, to)))
            .collect()
    }
}

pub fn lasted(from_ms: i64, to_ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(to_ms - from_ms).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stage_lasts_until_the_next_and_the_last_until_the_end() {
        let entry = |what: &str, at| (format!("endpoint-{what}"), at);
        // Newest first, including an entry of an earlier rotation.
        let entries = [
            entry("retire", 1_900),
            entry("drop", 1_700),
            entry("drop", 1_600),
            entry("soak", 1_500),
            entry("switch", 1_200),
            entry("switch", 500),
        ];
        let timeline = Timeline::read(&entries, 1_000, 2_400).unwrap();
        let expected = [
            ("accept", 200),
            ("switch", 300),
            ("soak", 200),
            ("drop", 200),
            ("retire", 500),
        ];
        assert_eq!(
            timeline.stages(),
            expected.map(|(stage, ms)| (stage, Duration::from_millis(ms)))
        );
        assert_eq!(timeline.entered("soak").unwrap(), 1_500);
        assert!(Timeline::read(&entries, 1_000, 0).is_err());
        assert!(Timeline::read(&entries[1..], 1_000, 2_400).is_err());
    }
}
