//! Asks the nodes what their reports do not show: their own checks, and the trial with new pods and visits. The failures are remembered.

pub mod entrances;
pub mod nodes;
mod pod_network;
pub mod stored;

use crate::observe::components;
use crate::shared::Shared;
use quorate_planner::diagnosis::Checked;
use quorate_state::ClusterRecord;
use std::sync::Arc;

/// Probes the nodes that are `wanted`, and returns all results, including those that pass. Without a trial, the last one's failures stay.
pub async fn run(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    wanted: impl Fn(&str) -> bool,
    with_trial: bool,
) -> Checked {
    // A node times its disk and its components, which starting pods would disturb.
    let mut nodes = nodes::check(shared, record, wanted).await;
    let mut trial = Vec::new();
    if with_trial {
        // A visit reaches an application's pods, so it is as rare as the trial's pods.
        let (of_pods, of_entrances) = tokio::join!(
            pod_network::check(Arc::clone(shared), record.clone()),
            Box::pin(entrances::check(shared, record))
        );
        trial = [of_pods, of_entrances].concat();
    }
    let agents = shared.agents_of(record);
    let mut all = Checked::default();
    shared.checked.update(&record.id, |known| {
        for (node, lines) in &mut nodes {
            let is_connected = agents.get(node).is_some_and(|agent| agent.connected);
            known.record_node(node, is_connected, lines);
        }
        known.age_trial();
        if with_trial {
            let seen = components::node_findings(record, &agents, shared.now());
            let ignored = &record.spec.cluster.ignore_preflight_errors;
            known.record_trial(&mut trial, ignored, seen);
        } else {
            trial.clone_from(&known.trial);
        }
        all.refuted.clone_from(&known.refuted);
    });
    stored::save(shared, &record.name, &record.id).await;
    shared.status_events.notify_changed(&record.name);
    (all.nodes, all.trial) = (nodes, trial);
    all
}
