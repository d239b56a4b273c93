//! Which of a site's frequent points go before their time is up.
//!
//! ```text
//!   age:   0 ──────────── 2 days ──────────────── 7 days ──────────── keepFor
//!   stays: every point          one in six hours          one a day
//! ```
//!
//! The periods are fixed on the site's steady clock, and a day is four whole periods of six hours. The point that stays of a day has
//! therefore also stayed of its six hours, and it does not matter when or how often the site thins.

use super::Point;
use crate::model::Reading;
use std::collections::BTreeSet;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// One point stays of each period that has ended at least `after_ms` ago.
struct Tier {
    after_ms: u64,
    period_ms: u64,
}

const TIERS: [Tier; 2] = [
    Tier {
        after_ms: 2 * DAY_MS,
        period_ms: 6 * HOUR_MS,
    },
    Tier {
        after_ms: 7 * DAY_MS,
        period_ms: DAY_MS,
    },
];

impl Tier {
    fn end_of_period(&self, point: &Point) -> u64 {
        let period = point.written.running_ms / self.period_ms;
        (period + 1).saturating_mul(self.period_ms)
    }
}

/// The IDs of the points that others stand for. `points` are those of the running site, oldest first.
pub fn surplus(points: &[Point], now: Reading) -> BTreeSet<&String> {
    let mut surplus = BTreeSet::new();
    for tier in &TIERS {
        for period in points.chunk_by(|a, b| tier.end_of_period(a) == tier.end_of_period(b)) {
            let ended_ms = tier.end_of_period(&period[0]);
            if now.running_ms.saturating_sub(ended_ms) < tier.after_ms {
                continue;
            }
            let stays = last_complete(period).unwrap_or(&period[period.len() - 1]);
            let others = period.iter().filter(|point| point.id != stays.id);
            surplus.extend(others.map(|point| &point.id));
        }
    }
    for point in before_changes(points) {
        surplus.remove(&point.id);
    }
    surplus
}

fn last_complete(points: &[Point]) -> Option<&Point> {
    points.iter().rfind(|point| point.is_complete())
}

/// The points that a person wants back after a bad update or a deletion: the last and the last complete one of each version of the
/// add-ons, and the last one that has a claim.
fn before_changes(points: &[Point]) -> impl Iterator<Item = &Point> {
    let versions = points.chunk_by(|a, b| a.application == b.application && a.addons == b.addons);
    let of_versions = versions.flat_map(|points| [points.last(), last_complete(points)]);
    let of_claims = points.array_windows().filter_map(|[point, next]| {
        let loses_a_claim = (point.claims.iter()).any(|claim| next.claim(&claim.uid).is_none());
        loses_a_claim.then_some(point)
    });
    of_versions.flatten().chain(of_claims)
}
