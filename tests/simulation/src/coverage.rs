//! Counts the operations that were completed, and the crashes that hit each kind of change to the coordinator's records, before the change
//! was durable and after. A change is named after the fields that it changes.

use super::cluster::Topology;
use super::goals::Operation;
use super::random::Random;
use quorate_store::{WritePhase, Written};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;
use tokio::time::Instant;

/// This many schedules are enough to complete every operation on a kubeadm cluster.
const ENOUGH_SCHEDULES: u64 = 200;

/// How often each operation was completed, by topology.
#[derive(Debug, Default)]
pub struct Operations(BTreeMap<Operation, [u64; 3]>);

impl Operations {
    pub fn add(&mut self, topology: Topology, completed: &[Operation]) {
        for operation in completed {
            self.0.entry(*operation).or_default()[topology as usize] += 1;
        }
    }

    /// The operations that no kubeadm cluster went through, although there were enough schedules.
    pub fn missed(&self, schedules: u64) -> Vec<Operation> {
        let ran = |it: &Operation| {
            self.0
                .get(it)
                .is_some_and(|[_, stacked, external]| stacked + external > 0)
        };
        let missed = Operation::LATER
            .into_iter()
            .chain(Operation::UPKEEP)
            .chain([Operation::RotateKeys])
            .filter(|it| !ran(it));
        missed.filter(|_| schedules >= ENOUGH_SCHEDULES).collect()
    }
}

impl fmt::Display for Operations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "      etcd    stacked   external  completed operation")?;
        for (operation, [etcd, stacked, external]) in &self.0 {
            writeln!(f, "{etcd:>10} {stacked:>10} {external:>10}  {operation:?}")?;
        }
        Ok(())
    }
}

/// How often a change was written, and how often a crash hit each half of the write.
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

    /// The changes that were written, but not hit by a crash in both halves.
    pub fn uncovered(&self) -> Vec<&str> {
        let uncovered = |it: &(&String, &Crashes)| it.1.before == 0 || it.1.after == 0;
        let all = self.0.iter().filter(uncovered);
        all.map(|(change, _)| change.as_str()).collect()
    }

    /// The uncovered changes that were written too often for chance to explain it. They must also occur in most schedules, which excludes
    /// the changes of a restore: no coordinator writes those.
    pub fn missed(&self, schedules: u64) -> Vec<&str> {
        let mut uncovered = self.uncovered();
        uncovered.retain(|change| self.0[*change].written >= OFTEN.max(schedules / 2));
        uncovered
    }

    pub fn percent(&self) -> usize {
        let all = self.0.len();
        100 * (all - self.uncovered().len()) / all.max(1)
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
        let uncovered = self.uncovered();
        write!(
            f,
            "{} % of {} changes were hit by a crash both before and after the write",
            self.percent(),
            self.0.len()
        )?;
        match uncovered.is_empty() {
            true => Ok(()),
            false => write!(f, "; not yet: {}", uncovered.join(", ")),
        }
    }
}

/// Each schedule marks one in this many halves of changes for a crash.
const MARKED: u64 = 60;
/// A schedule writes a change up to five times, so about ten crashes are expected after this many writes.
const OFTEN: u64 = 50 * MARKED;

/// Observes the writes to one coordinator's disk.
pub struct Recorder {
    pub coverage: Coverage,
    seed: u64,
    /// The marked changes that have been written.
    hit: BTreeSet<(WritePhase, String)>,
    /// The durable records, to compare the next write with.
    known: BTreeMap<String, Value>,
    write: Option<Write>,
}

struct Write {
    half: WritePhase,
    until: Instant,
    changes: BTreeSet<String>,
}

impl Recorder {
    pub fn new(seed: u64) -> Self {
        Recorder {
            coverage: Coverage::default(),
            seed,
            hit: BTreeSet::new(),
            known: BTreeMap::new(),
            write: None,
        }
    }

    /// Takes over the other disk's records after a restore.
    pub fn follow(&mut self, other: &Recorder) {
        self.known.clone_from(&other.known);
    }

    /// Names the changes in this write.
    pub fn changes(&mut self, half: WritePhase, written: &Written<'_>) -> BTreeSet<String> {
        let mut changes = BTreeSet::new();
        for (key, value) in written {
            let after = value.and_then(|it| serde_json::from_slice::<Value>(it).ok());
            let none = Value::Null;
            let before = self.known.get(*key).unwrap_or(&none);
            changes.extend(named(key, before, after.as_ref().unwrap_or(&none)));
            if half == WritePhase::ToCaller {
                match after {
                    Some(after) => self.known.insert((*key).to_owned(), after),
                    None => self.known.remove(*key),
                };
            }
        }
        if half == WritePhase::ToCaller {
            for change in &changes {
                self.coverage.0.entry(change.clone()).or_default().written += 1;
            }
        }
        changes
    }

    /// Whether a crash is to hit this write. Each marked change is hit once, so rare changes are hit as often as common ones.
    pub fn markers(&mut self, half: WritePhase, changes: &BTreeSet<String>) -> bool {
        let seed = self.seed ^ half as u64;
        let is_marked = |change: &&String| {
            let bytes = change.bytes().map(u64::from);
            let hash = bytes.fold(seed, |hash, byte| Random::new(hash ^ byte).next());
            hash.is_multiple_of(MARKED)
        };
        let marked = changes.iter().filter(is_marked);
        let new: Vec<_> = marked.map(|it| (half, it.clone())).collect();
        let before = self.hit.len();
        self.hit.extend(new);
        self.hit.len() > before
    }

    pub fn writes(&mut self, half: WritePhase, changes: BTreeSet<String>, lasts: Duration) {
        self.write = Some(Write {
            half,
            until: Instant::now() + lasts,
            changes,
        });
    }

    /// Records a crash of the coordinator.
    pub fn crash(&mut self) {
        let Some(write) = self.write.take() else {
            return;
        };
        if Instant::now() > write.until {
            return;
        }
        for change in write.changes {
            let crashes = self.coverage.0.entry(change).or_default();
            match write.half {
                WritePhase::ToDisk => crashes.before += 1,
                WritePhase::ToCaller => crashes.after += 1,
            }
        }
    }
}

/// Names the changes to one record.
fn named(key: &str, before: &Value, after: &Value) -> Vec<String> {
    let kind = key.split('/').next().unwrap_or_default();
    let record = if after.is_null() { before } else { after };
    if record.is_null() {
        return Vec::new();
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    match kind {
        // An audit entry only accompanies another change.
        "audit" => Vec::new(),
        "order" | "slot" => {
            let what = match kind {
                "order" => &record["step"],
                _ => &record["change"]["kind"],
            };
            let how = if after.is_null() { "ended" } else { "written" };
            vec![format!("{kind} {} {how}", text(what))]
        }
        "operation" => vec![format!(
            "operation {} {}",
            text(&record["kind"]),
            text(&record["state"])
        )],
        _ => fields(kind, before, after),
    }
}

/// Names the fields that differ.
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
    fn a_change_is_named_after_the_fields_that_it_changes() {
        let record = |stage: &str, drained: bool| serde_json::json!({"revision": 1, "leaving": {"drained": drained}, "rotation": {"stage": stage}});
        let old = record("accept", false);
        let new = record("switch", true);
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
