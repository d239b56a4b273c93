//! Into which changes of the coordinator's records crashes have fallen: before they were durable, and after that, before anybody was
//! told. A change is called by what it changes, read from the records themselves.

use super::random::Random;
use quorate::store::{Half, Written};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;
use tokio::time::Instant;

/// How often one change was made, and how often a crash fell into each half of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Crashes {
    pub written: u64,
    pub before: u64,
    pub after: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Coverage(BTreeMap<String, Crashes>);

impl Coverage {
    pub fn merge(&mut self, other: &Coverage) {
        for (change, crashes) in &other.0 {
            let sum = self.0.entry(change.clone()).or_default();
            sum.written += crashes.written;
            sum.before += crashes.before;
            sum.after += crashes.after;
        }
    }

    /// Of all changes that were made, those that no crash fell into, on one side of the disk or the other.
    pub fn spared(&self) -> Vec<&str> {
        let spared = |it: &(&String, &Crashes)| it.1.before == 0 || it.1.after == 0;
        let all = self.0.iter().filter(spared);
        all.map(|(change, _)| change.as_str()).collect()
    }

    /// Of those, the ones that were made so often that chance does not explain it; and in most schedules, unlike those of a restore,
    /// which no coordinator makes.
    pub fn missed(&self, schedules: u64) -> Vec<&str> {
        let mut spared = self.spared();
        spared.retain(|change| self.0[*change].written >= OFTEN.max(schedules / 2));
        spared
    }

    pub fn percent(&self) -> usize {
        let all = self.0.len();
        100 * (all - self.spared().len()) / all.max(1)
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:>10} {:>10} {:>10}  coordinator's record",
            "written", "died before", "died after"
        )?;
        for (change, crashes) in &self.0 {
            let Crashes {
                written,
                before,
                after,
            } = crashes;
            writeln!(f, "{written:>10} {before:>11} {after:>10}  {change}")?;
        }
        let spared = self.spared();
        write!(
            f,
            "{} % of {} changes were struck on both sides of the disk",
            self.percent(),
            self.0.len()
        )?;
        match spared.is_empty() {
            true => Ok(()),
            false => write!(f, "; not yet: {}", spared.join(", ")),
        }
    }
}

/// One in so many changes is marked in each schedule, on either side of the disk.
const MARKED: u64 = 60;
/// A schedule makes a change up to five times, so that some ten crashes are due by then.
const OFTEN: u64 = 50 * MARKED;

/// Beside the disk of one coordinator.
pub struct Witness {
    pub coverage: Coverage,
    seed: u64,
    /// Marked changes that were made.
    met: BTreeSet<(Half, String)>,
    /// Records that are durable, of kinds that tell changes apart by what was there before.
    known: BTreeMap<String, Value>,
    under_way: Option<UnderWay>,
}

struct UnderWay {
    half: Half,
    until: Instant,
    changes: BTreeSet<String>,
}

impl Witness {
    pub fn new(seed: u64) -> Self {
        Witness {
            coverage: Coverage::default(),
            seed,
            met: BTreeSet::new(),
            known: BTreeMap::new(),
            under_way: None,
        }
    }

    /// The other one's records are this one's now.
    pub fn follow(&mut self, other: &Witness) {
        self.known.clone_from(&other.known);
    }

    /// What this write changes.
    pub fn changes(&mut self, half: Half, written: &Written<'_>) -> BTreeSet<String> {
        let mut changes = BTreeSet::new();
        for (key, value) in written {
            let after = value.and_then(|it| serde_json::from_slice::<Value>(it).ok());
            let none = Value::Null;
            let before = self.known.get(*key).unwrap_or(&none);
            changes.extend(named(key, before, after.as_ref().unwrap_or(&none)));
            if half == Half::ToCaller {
                match after {
                    Some(after) => self.known.insert((*key).to_owned(), after),
                    None => self.known.remove(*key),
                };
            }
        }
        if half == Half::ToCaller {
            for change in &changes {
                self.coverage.0.entry(change.clone()).or_default().written += 1;
            }
        }
        changes
    }

    /// Whether a crash is to fall into one of them: into each that is marked once, so that the rare ones are met as often as the others.
    pub fn marks(&mut self, half: Half, changes: &BTreeSet<String>) -> bool {
        let seed = self.seed ^ half as u64;
        let is_marked = |change: &&String| {
            let bytes = change.bytes().map(u64::from);
            let hash = bytes.fold(seed, |hash, byte| Random::new(hash ^ byte).next());
            hash.is_multiple_of(MARKED)
        };
        let marked = changes.iter().filter(is_marked);
        let new: Vec<_> = marked.map(|it| (half, it.clone())).collect();
        let before = self.met.len();
        self.met.extend(new);
        self.met.len() > before
    }

    pub fn writes(&mut self, half: Half, changes: BTreeSet<String>, lasts: Duration) {
        self.under_way = Some(UnderWay {
            half,
            until: Instant::now() + lasts,
            changes,
        });
    }

    /// The coordinator dies now.
    pub fn crash(&mut self) {
        let Some(struck) = self.under_way.take() else {
            return;
        };
        if Instant::now() > struck.until {
            return;
        }
        for change in struck.changes {
            let crashes = self.coverage.0.entry(change).or_default();
            match struck.half {
                Half::ToDisk => crashes.before += 1,
                Half::ToCaller => crashes.after += 1,
            }
        }
    }
}

/// What a change of this record is called.
fn named(key: &str, before: &Value, after: &Value) -> Vec<String> {
    let kind = key.split('/').next().unwrap_or_default();
    let there = if after.is_null() { before } else { after };
    if there.is_null() {
        return Vec::new();
    }
    let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    match kind {
        // A line beside another change.
        "audit" => Vec::new(),
        "order" | "slot" => {
            let what = match kind {
                "order" => &there["step"],
                _ => &there["change"]["kind"],
            };
            let how = if after.is_null() { "ended" } else { "written" };
            vec![format!("{kind} {} {how}", word(what))]
        }
        "operation" => vec![format!(
            "operation {} {}",
            word(&there["kind"]),
            word(&there["state"])
        )],
        _ => fields(kind, before, after),
    }
}

/// Which of its fields are others now.
fn fields(kind: &str, before: &Value, after: &Value) -> Vec<String> {
    let (Value::Object(old), Value::Object(new)) = (before, after) else {
        let how = if after.is_null() { "ended" } else { "begun" };
        return vec![format!("{kind} {how}")];
    };
    let differs = |(field, value): &(&String, &Value)| old.get(*field) != Some(*value);
    let mut all = Vec::new();
    for (field, value) in new.iter().filter(differs) {
        let name = format!("{kind}.{field}");
        match (old.get(field), value) {
            (_, Value::Null) => all.push(format!("{name} ended")),
            (None | Some(Value::Null), _) => all.push(format!("{name} begun")),
            (Some(inner @ Value::Object(_)), Value::Object(_)) if field != "spec" => {
                all.extend(fields(&name, inner, value));
            }
            (Some(_), Value::String(stage)) if field == "stage" => {
                all.push(format!("{name} {stage}"));
            }
            (Some(_), _) => all.push(name),
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_called_by_what_it_changes() {
        let record = |stage: &str, drained: bool| serde_json::json!({"revision": 1, "leaving": {"drained": drained}, "rotation": {"stage": stage}});
        let (old, new) = (record("accept", false), record("switch", true));
        let mut changes = named("cluster/c", &old, &new);
        changes.sort();
        let expected = ["cluster.leaving.drained", "cluster.rotation.stage switch"];
        assert_eq!(changes, expected);
        let order = serde_json::json!({"step": "Install"});
        assert_eq!(
            named("order/c/1", &order, &Value::Null),
            ["order Install ended"]
        );
    }
}
