//! Turns the diagnoses of one cluster into the beginnings and the ends of incidents.

use super::symptoms::{self, Topic};
use crate::diagnosis::{Diagnosis, Finding, Id};
use crate::model::{Reading, Time};
use quorate_proto::v1::{CheckName, Problem};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Planned work takes things down on purpose. It holds a message back for so long, because work that hangs is trouble too.
const PLANNED_MS: u64 = 30 * 60_000;
/// The most open incidents of one cluster, which bounds the stored record. A further one is told when another has ended.
const MAX_OPEN: usize = 100;

/// A finding that has been told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Incident {
    pub cluster: String,
    pub topic: Topic,
    pub problem: Problem,
    pub since: Time,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    pub incident: Incident,
    /// It is `None` while the incident is open.
    pub ended: Option<Time>,
}

/// One look at a cluster.
#[derive(Clone, Copy)]
pub struct Look<'a> {
    pub cluster: &'a str,
    pub diagnosis: &'a Diagnosis,
    /// An operation, or a change of the application, is running.
    pub is_changing: bool,
    pub is_backing_up: bool,
    pub now: Reading,
    /// How long a finding must last, and how long it must stay away.
    pub delay_ms: u64,
}

/// What this leader has seen of a cluster. It is not stored, because a new leader cannot know what happened while nobody looked.
#[derive(Default)]
pub struct Watch {
    /// The causes that have not been told.
    suspects: BTreeMap<Topic, Suspect>,
    /// Since when each open incident has been seen to be gone.
    gone: BTreeMap<Topic, Reading>,
    /// The effects that a message about their cause stands for. It is `None` before the first look.
    covered: Option<BTreeSet<Topic>>,
    sees_suspect: bool,
}

struct Suspect {
    first: Reading,
    last: Reading,
    /// When planned work last excused it.
    excused: Reading,
}

/// Each topic's first symptom. Causes come first in a diagnosis.
type Symptoms<'a> = BTreeMap<Topic, &'a Finding>;

impl Watch {
    /// Updates the cluster's `open` incidents, and returns what is to be told.
    pub fn next(&mut self, open: &mut Vec<Incident>, look: Look<'_>) -> Vec<Event> {
        if !look.diagnosis.is_expected_to_work {
            *self = Watch::default();
            return Vec::new();
        }
        let mut present = Symptoms::new();
        let checks = look.diagnosis.checks.iter();
        for finding in checks.filter(|it| symptoms::is_symptom(it)) {
            present.entry(Topic::of(finding)).or_insert(finding);
        }
        let mut events = expire(open, &present);
        events.extend(self.begin(open, &present, look));
        events.extend(self.end(open, &present, look));
        events
    }

    /// Whether the last look has found no cause that is yet to be told.
    pub fn is_calm(&self) -> bool {
        !self.sees_suspect
    }

    /// A cause stands for its effects, except for an outage of the application that begins after the cause has been told. That outage
    /// is news, and may have a cause of its own.
    fn cover(&mut self, open: &[Incident], present: &Symptoms<'_>) -> BTreeSet<Topic> {
        let is_told = |cause: &Id| {
            let mut told = open.iter().filter_map(|it| present.get(&it.topic));
            told.any(|it| it.id == *cause && !symptoms::is_outage(it))
        };
        let is_covered = |topic: &Topic, finding: &Finding| {
            let is_new = self.covered.as_ref().is_some_and(|it| !it.contains(topic));
            let is_news = |cause| is_new && symptoms::is_outage(finding) && is_told(cause);
            finding.caused_by.as_ref().is_some_and(|it| !is_news(it))
        };
        let covered = present.iter().filter(|(topic, it)| is_covered(topic, it));
        let covered = BTreeSet::from_iter(covered.map(|(topic, _)| topic.clone()));
        self.covered = Some(covered.clone());
        covered
    }

    fn begin(
        &mut self,
        open: &mut Vec<Incident>,
        present: &Symptoms<'_>,
        look: Look<'_>,
    ) -> Vec<Event> {
        let now = look.now;
        // A finding that returns within the delay continues where it was.
        self.suspects.retain(|topic, it| {
            present.contains_key(topic) || now.at_least_since(it.last) < look.delay_ms
        });
        let covered = self.cover(open, present);
        let mut waited = Vec::new();
        for (topic, finding) in present {
            // A fault that alternates between a warning and a failure is told as the failure.
            if topic.is_fatal {
                self.suspects.remove(&topic.with_fatality(false));
            }
            if covered.contains(topic) || open.iter().any(|it| it.topic == *topic) {
                self.suspects.remove(topic);
                continue;
            }
            let suspect = self.suspects.entry(topic.clone()).or_insert(Suspect {
                first: now,
                last: now,
                excused: now,
            });
            suspect.last = now;
            let is_planned =
                look.is_changing || (look.is_backing_up && topic.check == CheckName::Backups);
            if is_planned && now.at_least_since(suspect.first) < PLANNED_MS {
                suspect.excused = now;
            }
            let incident = Incident {
                cluster: look.cluster.to_owned(),
                topic: topic.clone(),
                problem: symptoms::outward(finding),
                since: now.time_of(suspect.first),
            };
            waited.push((now.at_least_since(suspect.excused), incident));
        }
        self.sees_suspect = !waited.is_empty();
        let mut begun = due(waited, look.delay_ms);
        begun.sort_by_key(|it| !it.topic.is_fatal);
        begun.truncate(MAX_OPEN.saturating_sub(open.len()));
        for incident in &begun {
            self.suspects.remove(&incident.topic);
        }
        open.extend(begun.iter().cloned());
        let event = |incident| Event {
            incident,
            ended: None,
        };
        begun.into_iter().map(event).collect()
    }

    fn end(
        &mut self,
        open: &mut Vec<Incident>,
        present: &Symptoms<'_>,
        look: Look<'_>,
    ) -> Vec<Event> {
        let now = look.now;
        let mut waited = Vec::new();
        for incident in open.iter() {
            let topic = &incident.topic;
            // A warning that has turned fatal has not ended.
            let lasts =
                present.contains_key(topic) || present.contains_key(&topic.with_fatality(true));
            if lasts || !symptoms::is_in_sight(topic, look.diagnosis) {
                self.gone.remove(topic);
                continue;
            }
            let since = *self.gone.entry(topic.clone()).or_insert(now);
            let event = Event {
                incident: incident.clone(),
                ended: Some(now.time_of(since)),
            };
            waited.push((now.at_least_since(since), event));
        }
        let ended = due(waited, look.delay_ms);
        for Event { incident, .. } in &ended {
            self.gone.remove(&incident.topic);
            open.retain(|it| it.topic != incident.topic);
        }
        ended
    }
}

/// What was told as expiring is told once more when it has expired. It stays one incident, so that it has one end.
fn expire(open: &mut [Incident], present: &Symptoms<'_>) -> Vec<Event> {
    let mut events = Vec::new();
    for incident in open {
        let Some(finding) = present.get(&incident.topic) else {
            continue;
        };
        let problem = symptoms::outward(finding);
        if symptoms::has_expired(&problem) && !symptoms::has_expired(&incident.problem) {
            incident.problem = problem;
            events.push(Event {
                incident: incident.clone(),
                ended: None,
            });
        }
    }
    events
}

/// Once one has waited for the delay, those that have waited for half of it go with it. Findings of one moment thereby share a message.
fn due<T>(mut waited: Vec<(u64, T)>, delay_ms: u64) -> Vec<T> {
    let is_any_due = waited.iter().any(|(ms, _)| *ms >= delay_ms);
    waited.retain(|(ms, _)| is_any_due && *ms >= delay_ms / 2);
    waited.into_iter().map(|(_, it)| it).collect()
}
