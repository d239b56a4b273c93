//! Has each node check itself.

use crate::agents::AgentStates;
use crate::execute::{orders, query};
use crate::observe::components;
use crate::shared::Shared;
use quorate_proto::check::passed;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_spec::kubelet_names;
use quorate_state::ClusterRecord;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::task::JoinSet;

/// Allows for a busy node whose probes of etcd, the API and its peers all time out. The trial's limits come on top of this one.
const CHECK_SECONDS: u32 = 30;
/// High enough that ten thousand nodes finish before the CLI times out, even if each takes its full time.
const MAX_CONCURRENT_CHECKS: usize = 2_048;

pub async fn check(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    wanted: impl Fn(&str) -> bool,
) -> BTreeMap<String, Vec<CheckLine>> {
    let agents = shared.agents_of(record);
    let voters = voters(&agents);
    let reviewer = serving_control_plane(record, &agents);
    let seen = components::node_findings(record, &agents, shared.now()).iter();
    let is_full = |it: &&Finding| {
        it.severity() == Severity::Fatal && it.reason() == Some(Reason::DiskPressure)
    };
    let full_disks = Vec::from_iter(seen.filter(is_full).filter_map(|it| it.problem.clone()));
    let mut tasks = JoinSet::<(String, Vec<CheckLine>)>::new();
    let mut answers = BTreeMap::new();
    for node in &record.spec.nodes {
        let name = node.config.name.clone();
        if !wanted(&name) {
            continue;
        }
        if tasks.len() >= MAX_CONCURRENT_CHECKS {
            answers.extend(tasks.join_next().await.and_then(Result::ok));
        }
        let check = Action::Check(Check {
            voter: voters.contains(&node.peer_url()),
            serving: (reviewer == Some(&name)).then(|| kubelet_names::approval(&record.spec)),
            disk_pressure: full_disks.iter().find(|it| it.r#where == name).cloned(),
            ..Check::default()
        });
        let order = orders::standalone(shared, record, &name, CHECK_SECONDS, check);
        let lines = check_node(Arc::clone(shared), name.clone(), order);
        tasks.spawn(async move { (name, lines.await) });
    }
    answers.extend(tasks.join_all().await);
    answers
}

fn serving_control_plane<'a>(
    record: &'a ClusterRecord,
    agents: &AgentStates,
) -> Option<&'a String> {
    let serves = |name: &&String| {
        let agent = agents.get(*name).filter(|it| it.connected);
        let kube = agent.and_then(|it| it.kube());
        kube.is_some_and(|it| it.api_ready)
    };
    record.spec.members().map(|it| &it.config.name).find(serves)
}

/// The peer URLs of etcd's voters, from the newest member list. The list need not be linearizable, because the check matters most when
/// quorum is lost.
pub fn voters(agents: &AgentStates) -> BTreeSet<String> {
    let agents = agents.values().filter(|agent| agent.connected);
    let views = agents.filter_map(|agent| agent.etcd());
    let listing = views.filter(|view| !view.members.is_empty());
    let newest = listing.max_by_key(|view| view.applied_index);
    let members = newest.into_iter().flat_map(|view| &view.members);
    members
        .filter(|member| !member.learner)
        .flat_map(|member| member.peer_urls.iter().cloned())
        .collect()
}

async fn check_node(shared: Arc<Shared>, node: String, order: Order) -> Vec<CheckLine> {
    let findings = match shared.query(&node, order).await {
        Err(problem) => vec![problem.fatal(CheckName::Agent)],
        Ok(done) => {
            let result = done.result.unwrap_or_default();
            let mut findings = vec![passed(CheckName::Agent)];
            findings.extend(result.findings);
            findings.extend(result.problem.map(|it| it.fatal(CheckName::Check)));
            findings
        }
    };
    let line = |finding| CheckLine::new(Category::Node, &node, finding);
    findings.into_iter().map(line).collect()
}

/// Has each control plane look for deleted objects now, and waits for the report that brings its answer to every view.
pub async fn refresh_inventories(shared: &Arc<Shared>, record: &ClusterRecord) {
    const SECONDS: u32 = 10;
    const POLL: std::time::Duration = std::time::Duration::from_millis(50);
    const MAX_POLLS: usize = 60;
    let agents = shared.agents_of(record);
    let mut tasks = JoinSet::new();
    for (node, _) in components::inventories(record, &agents, shared.now()) {
        let shared = Arc::clone(shared);
        let record = record.clone();
        let node = node.to_owned();
        tasks.spawn(async move {
            let action = order::Action::ListMissing(ListMissing::default());
            let answer = query::run(&shared, &record, &node, SECONDS, action)
                .await
                .ok()?
                .inventory?;
            for _ in 0..MAX_POLLS {
                let report = shared.agents.get(&node)?.report?;
                if report.kube.as_ref()?.inventory.as_ref() == Some(&*answer) {
                    break;
                }
                tokio::time::sleep(POLL).await;
            }
            Some(())
        });
    }
    tasks.join_all().await;
}
