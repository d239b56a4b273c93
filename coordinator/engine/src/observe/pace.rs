//! Computes how often nodes report, and for how long a report stays valid. Nodes report often during an operation and
//! rarely otherwise.

use crate::agents::{AgentState, AgentStates};
use quorate_planner::controllers::dead;
use quorate_planner::model::{DesiredNode, DesiredState, Time};
use quorate_proto::limits::{
    ACTIVE_REPORT_MS, HEARTBEAT_SECONDS, IDLE_REPORT_MS, WATCHED_IDLE_REPORT_MS,
};
use quorate_proto::v1::KubeView;
use quorate_spec::Spec;

/// Agents report twice a second during an operation, so six seconds of silence indicate a problem.
pub const FRESH_AT_WORK_MS: u64 = 6_000;
/// Idle agents report every 15 s, and three reports may be missed.
pub const FRESH_AT_REST_MS: u64 = 45_000;
/// The limit for all workers of a cluster during an operation, so a hundred workers each report twice a second. A worker also reports when
/// its order ends, which is what operations wait for. The periodic reports only reveal outside changes.
const WORKER_REPORTS_A_SECOND: u32 = 200;
/// How many reports or heartbeats may be missed before the last one is outdated.
const MISSED: u64 = 3;
/// The heartbeat interval of members and load balancers. A session outlives its machine by half a minute, so without heartbeats a dead node
/// would look healthy for that long.
const WATCHED_HEARTBEAT_MS: u32 = 2_000;
/// The heartbeat interval of all nodes under a dead node policy, which must notice silence quickly. A heartbeat is only a few bytes.
const POLICY_HEARTBEAT_MS: u32 = 1_000;

/// Decisions wait for the reports of members and load balancers, but never for those of workers.
pub fn is_watched(node: &DesiredNode) -> bool {
    node.is_server() || node.balancer
}

pub fn worker_ms(desired: &DesiredState, at_work: bool) -> u32 {
    let workers = desired
        .nodes
        .iter()
        .filter(|node| !is_watched(node))
        .count();
    let workers = u32::try_from(workers).unwrap_or(u32::MAX);
    let spread = workers.saturating_mul(1_000 / WORKER_REPORTS_A_SECOND);
    match at_work {
        true => spread.clamp(ACTIVE_REPORT_MS, IDLE_REPORT_MS),
        false => IDLE_REPORT_MS,
    }
}

/// Each control plane lists all nodes, so in a large idle cluster it reports as rarely as workers do during an operation.
pub fn watched_ms(desired: &DesiredState, at_work: bool) -> u32 {
    match at_work {
        true => ACTIVE_REPORT_MS,
        false => worker_ms(desired, true).max(WATCHED_IDLE_REPORT_MS),
    }
}

/// How long a report or heartbeat stays valid if it is sent at this interval.
pub fn fresh_ms(report_ms: u32) -> u64 {
    (MISSED * u64::from(report_ms)).clamp(FRESH_AT_WORK_MS, FRESH_AT_REST_MS)
}

/// 0 means the agent's default.
pub fn heartbeat_ms(desired: &DesiredState, watched: bool) -> u32 {
    match dead::is_enabled(desired) {
        true => POLICY_HEARTBEAT_MS,
        false if watched => WATCHED_HEARTBEAT_MS,
        false => 0,
    }
}

/// Whether the agent's last report is recent enough to be shown.
pub fn is_reporting(agent: &AgentState, now: Time) -> bool {
    agent.connected && now.since(Time(agent.reported_ms)) <= FRESH_AT_REST_MS
}

/// The control planes that have reported recently, with their views of Kubernetes.
pub fn recent_views<'a>(
    spec: &Spec,
    agents: &'a AgentStates,
    now: Time,
) -> impl Iterator<Item = (&'a AgentState, &'a KubeView)> {
    spec.members().filter_map(move |node| {
        let agent = agents.get(&node.config.name)?;
        is_reporting(agent, now).then_some((agent, agent.kube()?))
    })
}

/// Marks agents that have missed their heartbeats as disconnected, for requests that observe only once.
pub fn disconnect_silent(agents: &mut AgentStates, desired: &DesiredState, now: Time) {
    for node in &desired.nodes {
        let beat_ms = match heartbeat_ms(desired, is_watched(node)) {
            0 => HEARTBEAT_SECONDS * 1_000,
            asked => asked,
        };
        if let Some(agent) = agents.get_mut(&node.name.0) {
            agent.connected &= now.since(Time(agent.last_seen_ms)) <= fresh_ms(beat_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::large_clusters::{file, machines};
    use crate::tests::{begin_apply, end, kubeadm_file, sleep_secs};
    use quorate_spec::resolve::valid;
    use quorate_state::ClusterRecord;
    use quorate_state::desired::desired_state;

    #[test]
    fn a_report_stays_valid_for_several_intervals() {
        for (report_ms, holds_ms) in [
            (ACTIVE_REPORT_MS, FRESH_AT_WORK_MS),
            (5_000, 15_000),
            (IDLE_REPORT_MS, FRESH_AT_REST_MS),
        ] {
            assert_eq!(fresh_ms(report_ms), holds_ms);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_report_often_only_during_an_operation() {
        let (world, _, engine) = machines(3);
        let paced = || world.state().nodes["lb1"].paced_ms;
        let operation = begin_apply(&engine, file(3)).await;
        sleep_secs(1).await;
        assert_eq!(paced(), ACTIVE_REPORT_MS);
        end(&engine, &operation).await;
        sleep_secs(30).await;
        assert_eq!(paced(), WATCHED_IDLE_REPORT_MS);
    }

    /// A desired state with one member, n0, and `workers` workers.
    fn desired(workers: usize) -> DesiredState {
        let record = ClusterRecord::new("c".into(), valid(&kubeadm_file(1, "")));
        let mut desired = desired_state(&record);
        let worker = desired.nodes[1].clone();
        desired.nodes.resize(1 + workers, worker);
        desired
    }

    #[test]
    fn a_node_that_misses_three_heartbeats_is_disconnected() {
        for (node, silent_ms, there) in [
            ("n1", 6_000, true),
            ("n1", 6_001, false),
            ("n2", 45_000, true),
            ("n2", 45_001, false),
        ] {
            let agent = AgentState {
                connected: true,
                last_seen_ms: 1_000_000,
                ..AgentState::default()
            };
            let mut agents = AgentStates::from([(node.to_owned(), agent)]);
            disconnect_silent(&mut agents, &desired(1), Time(1_000_000 + silent_ms));
            assert_eq!(agents[node].connected, there, "{node}: {silent_ms} ms");
        }
    }

    #[test]
    fn workers_report_less_often_in_large_clusters() {
        for (workers, at_work, members_at_rest) in [
            (1, ACTIVE_REPORT_MS, WATCHED_IDLE_REPORT_MS),
            (100, ACTIVE_REPORT_MS, WATCHED_IDLE_REPORT_MS),
            (1_000, 5_000, WATCHED_IDLE_REPORT_MS),
            (2_000, 10_000, 10_000),
            (10_000, IDLE_REPORT_MS, IDLE_REPORT_MS),
        ] {
            let desired = desired(workers);
            assert_eq!(worker_ms(&desired, true), at_work, "{workers} workers");
            assert_eq!(worker_ms(&desired, false), IDLE_REPORT_MS);
            assert_eq!(watched_ms(&desired, false), members_at_rest);
        }
    }
}
