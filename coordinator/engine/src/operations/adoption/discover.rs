//! Asks one control plane for the cluster, and then every machine that may belong to it for itself.

use super::found::{Found, Machine};
use super::proposal;
use crate::agents::AgentState;
use crate::execute::query;
use crate::observe::certificates::AGENT;
use crate::shared::Shared;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    AdoptRequest, ClusterConfig, Code, Discover, NodeConfig, OrderResult, Problem,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// A node runs kubeadm three times, and waits a few seconds for an earlier coordinator.
const SECONDS: u32 = 40;
const AT_ONCE: usize = 256;
const FIRST_REPORT_SECONDS: u32 = 10;

/// The inner error has the reasons for a refusal.
pub async fn run(
    shared: &Arc<Shared>,
    request: &AdoptRequest,
) -> Result<Result<Found, Vec<Problem>>, Problem> {
    await_first_reports(shared).await;
    let name = &request.from;
    let from = shared.agents.get(name);
    let from = from.filter(|it| it.connected && it.report.is_some());
    let from = from.ok_or_else(|| {
        Problem::new(
            Code::RefusedUnreachable,
            format!("{name} is not enrolled, or its agent is not connected"),
        )
        .next(format!(
            "quorate token create --node {name}, then run the command that it prints on {name}"
        ))
    })?;
    let answer = ask(shared, &from, None).await?;
    let mut found = Found {
        cluster: *answer.discovered_cluster.unwrap_or_default(),
        from,
        machines: BTreeMap::new(),
    };
    let config = match proposal::cluster_config(&request.cluster, &found) {
        Ok(config) => config,
        Err(refusals) => return Ok(Err(refusals)),
    };
    let mut agents = shared.agents.all();
    agents.retain(|it| {
        let owner = shared.cluster_of(&it.name);
        let token = shared.token_placement(&it.name);
        let is_free = owner.is_none_or(|it| it == request.cluster);
        let is_allowed = token.is_ok_and(|it| it.is_none_or(|it| it.cluster == request.cluster));
        it.connected
            && is_free
            && is_allowed
            && (found.listed(&it.name).is_some() || may_belong(it))
    });
    // The configuration may hold secrets. Without it, a machine says only what it is, and not how its files differ.
    let blank = ClusterConfig {
        distribution: config.distribution,
        ..ClusterConfig::default()
    };
    ask_all(shared, &agents, &blank, &mut found).await;
    agents.retain(|it| found.is_node(&it.name));
    ask_all(shared, &agents, &config, &mut found).await;
    Ok(Ok(found))
}

async fn ask_all(
    shared: &Arc<Shared>,
    agents: &[AgentState],
    config: &ClusterConfig,
    found: &mut Found,
) {
    for agents in agents.chunks(AT_ONCE) {
        let mut asks = JoinSet::new();
        for agent in agents.iter().cloned() {
            let shared = Arc::clone(shared);
            let about = (config.clone(), found.assumed(&agent));
            asks.spawn(async move {
                let answer = ask(&shared, &agent, Some(about)).await;
                let answer = answer.map(|it| *it.discovered_node.unwrap_or_default());
                (agent.name.clone(), Machine { agent, answer })
            });
        }
        found.machines.extend(asks.join_all().await);
    }
}

/// An agent that has just enrolled is connected before it has reported.
async fn await_first_reports(shared: &Shared) {
    let is_pending = |it: &AgentState| it.connected && it.report.is_none();
    for _ in 0..FIRST_REPORT_SECONDS {
        if !shared.agents.all().iter().any(is_pending) {
            return;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Whether the machine has certificates of a cluster, or a load balancer that quorate has configured.
fn may_belong(agent: &AgentState) -> bool {
    agent.report.as_ref().is_some_and(|it| {
        it.load_balancer.is_some() || it.certificates.iter().any(|it| it.kind != AGENT)
    })
}

/// Asks an agent to describe `node`, or the whole cluster if `node` is `None`.
async fn ask(
    shared: &Shared,
    agent: &AgentState,
    node: Option<(ClusterConfig, NodeConfig)>,
) -> Result<OrderResult, Problem> {
    let action = Action::Discover(Discover {
        cluster: node.is_none(),
    });
    let mut order = shared.order(SECONDS, action);
    (order.cluster, order.node) = node.unzip();
    query::send(shared, &agent.name, order).await
}
