//! Tells a customer what their change is doing, from one status after the other (pure).

use quorate_proto::problem::WARNING;
use quorate_proto::v1::{ApplicationStep, StepState};
use quorate_text::units::took;
use std::collections::BTreeSet;

/// An activity is repeated after this time, with its new numbers.
const REPEAT_MS: i64 = 30_000;

#[derive(Default)]
pub struct Narration {
    begun: BTreeSet<String>,
    ended: BTreeSet<String>,
    warnings: BTreeSet<String>,
    /// The activities of the running step that have had a line, without their numbers.
    told: BTreeSet<String>,
    last_line_ms: i64,
}

impl Narration {
    /// The lines that are new.
    pub fn lines(&mut self, steps: &[ApplicationStep], now_ms: i64) -> Vec<String> {
        let mut lines = Vec::new();
        for step in steps {
            let Ok(state) = step.state.parse() else {
                continue;
            };
            if state == StepState::Waiting || self.ended.contains(&step.description) {
                continue;
            }
            if self.begun.insert(step.description.clone()) {
                self.told.clear();
                lines.push(step.description.clone());
            }
            for warning in &step.warnings {
                if self.warnings.insert(warning.clone()) {
                    lines.push(format!("  {WARNING}{warning}"));
                }
            }
            let news = match state {
                StepState::Running => self.activities(step, now_ms),
                StepState::Waiting | StepState::Done | StepState::Failed => {
                    self.ended.insert(step.description.clone());
                    vec![state.to_string()]
                }
            };
            if step.started_unix_ms != 0 {
                // The first second is not counted in milliseconds.
                let now_ms = now_ms.max(step.started_unix_ms + 1_000);
                let took = took(step.started_unix_ms, step.finished_unix_ms, now_ms);
                lines.extend(news.iter().map(|news| format!("  {took:>6}  {news}")));
            }
        }
        if !lines.is_empty() {
            self.last_line_ms = now_ms;
        }
        lines
    }

    fn activities(&mut self, step: &ApplicationStep, now_ms: i64) -> Vec<String> {
        let is_due = now_ms - self.last_line_ms >= REPEAT_MS;
        let mut activities = step.activities.clone();
        activities.retain(|activity| self.told.insert(task_of(activity)) || is_due);
        if activities.is_empty() && is_due && self.last_line_ms != 0 {
            activities.push("still running".to_owned());
        }
        activities
    }
}

/// An activity without what changes while it lasts, which begins at its first count or time.
fn task_of(activity: &str) -> String {
    let words = activity.split(' ');
    let is_number =
        |word: &str| word.starts_with(|first: char| first.is_ascii_digit() || first == '(');
    words.take_while(|word| !is_number(word)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_activity_is_repeated_rarely_and_a_warning_never() {
        let mut narration = Narration::default();
        let mut at = |second: i64, state: StepState, activity: &str| {
            let step = ApplicationStep {
                description: "Update".to_owned(),
                state: state.to_string(),
                started_unix_ms: 1_000,
                activities: vec![activity.to_owned()],
                warnings: vec!["it is slow".to_owned()],
                ..ApplicationStep::default()
            };
            narration.lines(&[step], 1_000 + second * 1_000)
        };
        let first = ["Update", "  warning: it is slow", "     12s  migrating"];
        assert_eq!(at(12, StepState::Running, "migrating"), first);
        assert_eq!(at(13, StepState::Running, "migrating (1s)"), [""; 0]);
        assert_eq!(
            at(42, StepState::Running, "migrating (30s)"),
            ["     42s  migrating (30s)"]
        );
        assert_eq!(at(50, StepState::Done, ""), ["     50s  done"]);
        assert_eq!(at(99, StepState::Done, ""), [""; 0]);
    }
}
