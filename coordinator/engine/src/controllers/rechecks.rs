//! Repeats a cluster's failed probes until they pass. A cluster without such failures has no task here.

use crate::probes::{self, stored};
use crate::shared::Shared;
use quorate_planner::diagnosis::{Checked, Diagnosis, Finding, Id};
use quorate_planner::model::DesiredState;
use quorate_proto::v1::Problem;
use quorate_state::ClusterRecord;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The shortest and the longest pause before a probe is repeated.
type Pause = (Duration, Duration);
const NODE_PAUSE: Pause = (Duration::from_secs(2), Duration::from_secs(60));
const TRIAL_PAUSE: Pause = (Duration::from_secs(10), Duration::from_secs(300));

/// The caller passes this function, because the evidence also comes from the layers above.
type Diagnose = fn(&Shared, &ClusterRecord, &DesiredState) -> Result<Diagnosis, Problem>;

/// Takes over the failures that an earlier coordinator has stored.
pub fn resume(shared: &Arc<Shared>, record: &ClusterRecord, diagnose: Diagnose) {
    if let Some(checked) = stored::load(shared, &record.name, &record.id) {
        shared.checked.set(&record.id, checked);
        start(shared, record, diagnose);
    }
}

/// Starts the cluster's task, if a probe has failed and no task runs.
pub fn start(shared: &Arc<Shared>, record: &ClusterRecord, diagnose: Diagnose) {
    let mut is_new = false;
    shared.checked.update(&record.id, |known| {
        is_new = !known.is_followed && known.lines().next().is_some();
        known.is_followed |= is_new;
    });
    if is_new {
        let (name, id) = (record.name.clone(), record.id.clone());
        shared.spawn(follow(Arc::clone(shared), name, id, diagnose));
    }
}

/// Each round forgets what no longer matters, notes whether the cluster has changed, and repeats the probes that are due.
async fn follow(shared: Arc<Shared>, name: String, id: String, diagnose: Diagnose) {
    let [mut changed, mut nodes_probed, mut tried] = [Instant::now(); 3];
    let mut situation = None;
    loop {
        sleep(NODE_PAUSE.0).await;
        let cached = shared.cached_cluster(&name).ok().flatten();
        let running =
            cached.filter(|it| it.record.id == id && it.record.active.shutdown().is_none());
        let failed = still_failed(&shared, &id, running.as_ref().map(|it| &*it.record));
        stored::save(&shared, &name, &id).await;
        let Some(cached) = running.filter(|_| failed.is_followed) else {
            return;
        };
        let record = &cached.record;
        let diagnosis = diagnose(&shared, record, &cached.desired);
        let conditions = Vec::from_iter(diagnosis.iter().flat_map(Diagnosis::conditions));
        let ids = BTreeSet::from_iter(conditions.iter().map(|it| it.id.clone()));
        let now = Some((record.operation.clone(), ids));
        if now != situation {
            (situation, changed) = (now, Instant::now());
        }
        // Pods would get in the way of a drain.
        let with_trial = record.operation.is_none()
            && is_due(tried, changed, TRIAL_PAUSE)
            && !is_trial_explained(&failed, &conditions);
        if with_trial || is_due(nodes_probed, changed, NODE_PAUSE) {
            let has_failed = |node: &str| failed.nodes.contains_key(node);
            probes::run(&shared, record, has_failed, with_trial).await;
            nodes_probed = Instant::now();
            tried = if with_trial { nodes_probed } else { tried };
        }
    }
}

/// Forgets the failures of the nodes that have left, and all failures of a cluster that is stopped or gone. Returns the others.
fn still_failed(shared: &Shared, id: &str, running: Option<&ClusterRecord>) -> Checked {
    let mut failed = Checked::default();
    match running {
        None => shared.checked.remove(id),
        Some(record) => shared.checked.update(id, |known| {
            known.retain_nodes(|node| record.spec.node(node).is_some());
            let has_failures = known.lines().next().is_some();
            known.is_followed = has_failures;
            failed = known.clone();
        }),
    }
    failed
}

/// The pause is half of the time since the cluster has `changed`, so that a mended fault clears soon and a lasting one costs little.
fn is_due(last: Instant, changed: Instant, (least, most): Pause) -> bool {
    last.elapsed() >= (changed.elapsed() / 2).clamp(least, most)
}

/// Whether each failure of the trial has a cause. Another trial proves nothing while those last.
fn is_trial_explained(failed: &Checked, conditions: &[&Finding]) -> bool {
    let has_cause = |id: Id| {
        conditions
            .iter()
            .any(|it| it.id == id && it.caused_by.is_some())
    };
    (failed.trial.iter()).all(|line| has_cause(Finding::from(line).id))
}
