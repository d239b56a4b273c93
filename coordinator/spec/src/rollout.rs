//! The `rollout` section: how changes reach the workers of a running cluster.

use super::duration::{HOUR, seconds_in};
use super::{FieldError, file};
use quorate_planner::model::DRAIN_SECONDS;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// A shorter time does not let a pod shut down. A longer one holds up all other operations.
const DRAIN_TIMEOUT: RangeInclusive<u32> = 10..=6 * HOUR;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    pub max_unavailable: Share,
    pub drain_seconds: u32,
    pub force_drain: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Share {
    Nodes(usize),
    Percent(usize),
}

impl Default for Rollout {
    fn default() -> Self {
        Rollout {
            max_unavailable: Share::Nodes(1),
            drain_seconds: DRAIN_SECONDS,
            force_drain: false,
        }
    }
}

impl Share {
    /// A percentage is rounded down, but never to zero.
    pub fn of(self, workers: usize) -> usize {
        match self {
            Share::Nodes(nodes) => nodes,
            Share::Percent(percent) => (workers * percent / 100).max(1),
        }
    }
}

pub fn resolve(section: &file::Rollout) -> Result<Rollout, FieldError> {
    let mut rollout = Rollout {
        force_drain: section.force_drain,
        ..Rollout::default()
    };
    if let Some(value) = &section.max_unavailable {
        let text = super::kubeadm::text(value);
        let number = |text: &str| text.parse::<usize>().ok().filter(|it| *it > 0);
        let share = match text.strip_suffix('%') {
            Some(percent) => number(percent).filter(|it| *it <= 100).map(Share::Percent),
            None => number(&text).map(Share::Nodes),
        };
        let what = format!("{text:?} is neither a number from 1 nor a percentage from 1% to 100%");
        rollout.max_unavailable = share.ok_or(("rollout.maxUnavailable", what))?;
    }
    if let Some(text) = &section.drain_timeout {
        let expected = "from 10s to 6h, such as 5m";
        rollout.drain_seconds = seconds_in("rollout.drainTimeout", text, DRAIN_TIMEOUT, expected)?;
    }
    Ok(rollout)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn max_unavailable_is_a_number_or_a_percentage() {
        for (value, of_ten) in [
            (json!(3), Some(3)),
            (json!("25%"), Some(2)),
            (json!("1%"), Some(1)),
            (json!(0), None),
            (json!("101%"), None),
            (json!(-1), None),
        ] {
            let section = file::Rollout {
                max_unavailable: Some(value.clone()),
                ..file::Rollout::default()
            };
            let share = resolve(&section).ok().map(|it| it.max_unavailable.of(10));
            assert_eq!(share, of_ten, "{value}");
        }
    }
}
