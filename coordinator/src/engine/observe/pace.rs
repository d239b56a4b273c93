//! Computes how often nodes report, and for how long a report stays valid. Nodes report often during an operation and
//! rarely otherwise.

use super::isolation;
use crate::engine::agents::AgentState;
use quorate_planner::model::{Intent, NodeIntent, Time};
use quorate_proto::limits::{
    HEARTBEAT_SECONDS, REPORT_AT_REST_MS, REPORT_AT_WORK_MS, WATCHED_AT_REST_MS,
};
use std::collections::BTreeMap;

/// While work is under way agents report twice a second: silence of six seconds means that something is wrong.
pub const FRESH_AT_WORK_MS: u64 = 6_000;
/// At rest reports come every 15 s: three of them may be missed.
pub const FRESH_AT_REST_MS: u64 = 45_000;
/// Of the workers of one cluster while work is under way. A worker reports by itself when an order on it has ended, which is what work
/// waits for; the rest tells of a machine that changes without us. With a hundred workers each reports twice a second.
const WORKER_REPORTS_A_SECOND: u32 = 200;
/// Reports, or heartbeats, that may be missed before what the last one said counts as unknown.
const MISSED: u64 = 3;
/// Of members and load balancers, always: sessions outlive their machines by half a minute, and for as long a dead one would look
/// healthy.
const WATCHED_HEARTBEAT_MS: u32 = 2_000;

/// Decisions wait for what members and load balancers see, and never for what a worker sees.
pub fn is_watched(node: &NodeIntent) -> bool {
    node.member || node.balancer
}

pub fn worker_ms(intent: &Intent, at_work: bool) -> u32 {
    let workers = intent.nodes.iter().filter(|node| !is_watched(node)).count();
    let workers = u32::try_from(workers).unwrap_or(u32::MAX);
    let spread = workers.saturating_mul(1_000 / WORKER_REPORTS_A_SECOND);
    match at_work {
        true => spread.clamp(REPORT_AT_WORK_MS, REPORT_AT_REST_MS),
        false => REPORT_AT_REST_MS,
    }
}

/// Each control plane lists all nodes: in large clusters they do that as seldom as workers report at work.
pub fn watched_ms(intent: &Intent, at_work: bool) -> u32 {
    match at_work {
        true => REPORT_AT_WORK_MS,
        false => worker_ms(intent, true).max(WATCHED_AT_REST_MS),
    }
}

/// For how long a report holds, or a heartbeat, from nodes that send one as often as that.
pub fn fresh_ms(report_ms: u32) -> u64 {
    (MISSED * u64::from(report_ms)).clamp(FRESH_AT_WORK_MS, FRESH_AT_REST_MS)
}

/// 0: as agents do by themselves.
pub fn heartbeat_ms(intent: &Intent, watched: bool) -> u32 {
    match isolation::heartbeat_ms(intent) {
        0 if watched => WATCHED_HEARTBEAT_MS,
        asked => asked,
    }
}

/// For those who only look: a session that says nothing any more proves nothing.
pub fn disconnect_silent(agents: &mut BTreeMap<String, AgentState>, intent: &Intent, now: Time) {
    for node in &intent.nodes {
        let beat_ms = match heartbeat_ms(intent, is_watched(node)) {
            0 => HEARTBEAT_SECONDS * 1_000,
            asked => asked,
        };
        if let Some(agent) = agents.get_mut(&node.name.0) {
            agent.connected &= now.since(Time(agent.heard_ms)) <= fresh_ms(beat_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::World;
    use crate::engine::tests::{apply, end, start};
    use crate::store::Store;
    use std::sync::Arc;

    #[test]
    fn a_report_holds_for_some_more() {
        for (report_ms, holds_ms) in [
            (REPORT_AT_WORK_MS, FRESH_AT_WORK_MS),
            (5_000, 15_000),
            (REPORT_AT_REST_MS, FRESH_AT_REST_MS),
        ] {
            assert_eq!(fresh_ms(report_ms), holds_ms);
        }
    }

    /// As the agents are told while the cluster is at work.
    async fn told(balancers: usize) -> (u32, u32) {
        let names: Vec<String> = (0..balancers).map(|n| format!("b{n}")).collect();
        let all: Vec<&str> = names.iter().map(String::as_str).chain(["n1"]).collect();
        let world = World::new(&all);
        let engine = start(&world, &Arc::new(Store::in_memory()));
        let mut file = "name: c\ndistribution: etcd\nloadBalancer: {mode: managed}\nnodes:\n\
            \x20 - {name: n1, address: 10.0.0.1, roles: [etcd]}\n"
            .to_owned();
        for (at, name) in names.iter().enumerate() {
            file.push_str(&format!(
                "  - {{name: {name}, address: 10.1.0.{at}, roles: [load-balancer]}}\n"
            ));
        }
        let (operation, _) = apply(&engine, file).await.expect("applied");
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        let paced = |name: &str| world.state().nodes[name].paced_ms;
        let at_work = paced("b1");
        end(&engine, &operation).await;
        tokio::time::sleep(std::time::Duration::from_secs(30)).await;
        (at_work, paced("b1"))
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_are_quick_at_work_and_slow_at_rest() {
        assert_eq!(told(3).await, (REPORT_AT_WORK_MS, WATCHED_AT_REST_MS));
    }

    /// Of one member, n0, and workers.
    fn intent(workers: usize) -> Intent {
        use quorate_planner::intent::{Digest, NodeName, Wants};
        let node = |n: usize| NodeIntent {
            name: NodeName(format!("n{n}")),
            address: String::new(),
            member: n == 0,
            worker: n != 0,
            balancer: false,
            peer_url: String::new(),
            zone: None,
            wants: Wants {
                preflight: Digest::default(),
                ..Wants::default()
            },
        };
        let record = serde_json::json!({
            "distribution": "Kubeadm", "balancing": "External", "nodes": [], "manifests": null,
            "endpoint": {"address": {"host": "x", "port": 1}, "extra_names": [], "rotation": null, "renewal": null},
            "leaving": null, "recovery": null
        });
        let mut intent: Intent = serde_json::from_value(record).expect("an intent");
        *intent.nodes = (0..=workers).map(node).collect();
        intent
    }

    #[test]
    fn whoever_misses_three_heartbeats_is_lost() {
        for (node, silent_ms, there) in [
            ("n0", 6_000, true),
            ("n0", 6_001, false),
            ("n1", 45_000, true),
            ("n1", 45_001, false),
        ] {
            let agent = AgentState {
                connected: true,
                heard_ms: 1_000_000,
                ..AgentState::default()
            };
            let mut agents = BTreeMap::from([(node.to_owned(), agent)]);
            disconnect_silent(&mut agents, &intent(1), Time(1_000_000 + silent_ms));
            assert_eq!(agents[node].connected, there, "{node}: {silent_ms} ms");
        }
    }

    #[test]
    fn many_workers_share_what_a_second_holds() {
        for (workers, at_work, members_at_rest) in [
            (1, REPORT_AT_WORK_MS, WATCHED_AT_REST_MS),
            (100, REPORT_AT_WORK_MS, WATCHED_AT_REST_MS),
            (1_000, 5_000, WATCHED_AT_REST_MS),
            (2_000, 10_000, 10_000),
            (10_000, REPORT_AT_REST_MS, REPORT_AT_REST_MS),
        ] {
            let intent = intent(workers);
            assert_eq!(worker_ms(&intent, true), at_work, "{workers} workers");
            assert_eq!(worker_ms(&intent, false), REPORT_AT_REST_MS);
            assert_eq!(watched_ms(&intent, false), members_at_rest);
        }
    }
}
