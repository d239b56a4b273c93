//! Calls the cluster through an endpoint, and verifies that it leads to this cluster, to every listed server, and to nothing else.

mod client;
mod dial;
mod hairpin;
#[cfg(test)]
mod tests;
mod verdict;
pub mod virtual_ip;

use crate::context::{self, Context, Distro, Done, Outcome};
use client::ProbeClient;
use hairpin::Hairpin;
use quorate_proto::v1::{Code, ProbeEndpoint, Problem, ServingMember};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::timeout;
use verdict::Attempt;

/// Matches the resolver's own timeout.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Connections per server. With 12 x 3 connections, a random balancer misses one of three servers about once in a million probes.
const CONNECTIONS_PER_SERVER: usize = 12;
const MIN_CONNECTIONS: usize = 24;
/// Limits the number of connections for very large clusters.
const MAX_CONNECTIONS: usize = 120;
/// Successful connections per server before the probe may stop early. A failure rate of one in three shows by then.
const SUCCESSES_PER_SERVER: usize = 4;
/// Concurrent connections. They stay open until all have finished, so that a least-connections balancer uses every server.
const BATCH_SIZE: usize = 6;

pub async fn run(context: &Context, order: &ProbeEndpoint) -> Done {
    let endpoint = order.endpoint.as_ref().ok_or_else(malformed)?;
    let port = u16::try_from(endpoint.port).map_err(|_| malformed())?;
    let target = (endpoint.host.clone(), port);
    let addresses = resolve(&target).await?;
    let caller = ProbeClient::of(context, &target, order.names_pending).await?;
    let own = &context.node()?.name;
    let mut servers = order.servers.clone();
    let mut attempts = dial_all(&caller, &addresses, &servers).await;
    // To the only member, a dead address looks like a hairpin. That is not enough to move clients there.
    let is_plausible =
        servers.len() > 1 || (context.has_external_balancer() && !order.names_pending);
    let hairpin = Hairpin::of(&attempts, &servers, own).filter(|_| is_plausible);
    let uses_endpoint = context.distro()? == Distro::Kubeadm && !context.cluster()?.node_local;
    if let Some(hairpin) = hairpin.filter(|_| !uses_endpoint) {
        hairpin.excuse(&mut attempts, &mut servers, own);
    }
    let names = verdict::evaluate(&attempts, &servers, caller.identifies_servers())
        .map_err(|problem| match hairpin.filter(|_| uses_endpoint) {
            Some(hairpin) => hairpin.ask_for_node_local(problem),
            None => problem,
        })
        .map_err(|problem| problem.at(crate::kubernetes::endpoint::format_host_port(&target)))?;
    if hairpin != Some(Hairpin::Dropped) {
        caller.verify_cluster_id(&target).await?;
    }
    Ok(Outcome::with(|result| result.servers_seen = names))
}

async fn resolve(target: &(String, u16)) -> Result<Vec<SocketAddr>, Problem> {
    let unresolved = |cause: String| {
        Problem::new(
            Code::EndpointNameUnresolved,
            format!("the name {} does not resolve on this node", target.0),
        )
        .at(crate::kubernetes::endpoint::format_host_port(target))
        .because(cause)
        .next("add it to DNS, or to /etc/hosts on every node")
    };
    match timeout(RESOLVE_TIMEOUT, lookup_host((target.0.as_str(), target.1))).await {
        Err(_) => Err(unresolved(format!(
            "no answer within {} s",
            RESOLVE_TIMEOUT.as_secs()
        ))),
        Ok(Err(error)) => Err(unresolved(error.to_string())),
        Ok(Ok(addresses)) => {
            let all = Vec::from_iter(std::collections::BTreeSet::from_iter(addresses));
            match all.is_empty() {
                true => Err(unresolved("it has no address".to_owned())),
                false => Ok(all),
            }
        }
    }
}

/// Opens new connections to each address in turn, until the result is conclusive.
async fn dial_all(
    caller: &ProbeClient,
    addresses: &[SocketAddr],
    servers: &[ServingMember],
) -> Vec<Attempt> {
    let enough = match caller.identifies_servers() {
        true => SUCCESSES_PER_SERVER * servers.len(),
        false => 0,
    }
    .max(addresses.len());
    let budget = match enough > addresses.len() {
        true => (CONNECTIONS_PER_SERVER * servers.len()).clamp(MIN_CONNECTIONS, MAX_CONNECTIONS),
        false => enough,
    };
    let mut attempts: Vec<Attempt> = Vec::new();
    while attempts.len() < budget && !verdict::is_conclusive(&attempts, servers, enough) {
        let count = BATCH_SIZE.max(addresses.len()).min(budget - attempts.len());
        let mut batch = JoinSet::new();
        for number in attempts.len()..attempts.len() + count {
            let address = addresses[number % addresses.len()];
            let caller = caller.clone();
            batch.spawn(async move { dial::dial(&caller, address).await });
        }
        // Keep the connections open until the whole batch has finished.
        let mut open = Vec::new();
        while let Some(ended) = batch.join_next().await {
            if let Ok((one, connection)) = ended {
                open.push(connection);
                attempts.push(one);
            }
        }
        if open.is_empty() {
            break;
        }
    }
    attempts
}

fn malformed() -> Problem {
    context::malformed("the order names no endpoint to probe")
}
