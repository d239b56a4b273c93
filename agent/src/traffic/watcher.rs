//! The loop of a control plane. While all machines answer, it only keeps its list of them current.

use super::probe::{self, Reach};
use super::scope::{self, Scope};
use super::verdict::{self, Signs, Vote};
use super::{endpoints, objects};
use crate::host::clock::now_ms;
use crate::kubernetes::local_api_server::is_control_plane;
use crate::kubernetes::objects::nodes::CONTROL_PLANE;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::{Node, NodeAddress};
use quorate_proto::v1::{Code, Problem};
use serde::de::IgnoredAny;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const ROUND: Duration = Duration::from_secs(2);
/// The pause between rounds for the first seconds of a silence.
const QUICK_ROUND: Duration = Duration::from_millis(100);
const QUICK_FOR: Duration = Duration::from_secs(10);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(300);
/// Kubernetes has taken over by then.
const SUSPECT_FOR: Duration = Duration::from_secs(120);
/// How many rounds restore the pods of a node that has returned. Its pod network may lag.
const RESTORE_ROUNDS: u32 = 3;
const RENEW_VOTE_MS: u64 = 4_000;
/// A write that etcd forwarded to a dead leader hangs, while a new one succeeds as soon as the election is over. The later attempts are
/// for a slow API server.
const VOTE_TIMEOUTS_MS: [u64; 4] = [500, 500, 1_000, 4_000];
/// Node objects are large, so a larger cluster lists them less often.
const REFRESH: Duration = Duration::from_secs(5);
const REFRESH_PER_NODE: Duration = Duration::from_millis(500);
const PODS_ASKED: usize = 16;

/// Runs forever. It does nothing unless this node is a control plane.
pub async fn run(paths: Paths, name: String) {
    let mut watcher = Watcher::new(paths, name);
    let mut refresh_at = Instant::now();
    loop {
        if let Err(problem) = watcher.round().await {
            tracing::info!(%problem, "cannot move the traffic of a silent node yet");
            sleep(PAUSE_AFTER_FAILURE).await;
        }
        let is_urgent = watcher
            .suspects
            .values()
            .any(|suspect| suspect.since.elapsed() < QUICK_FOR);
        if !is_urgent && Instant::now() >= refresh_at {
            match watcher.refresh().await {
                Ok(()) => {
                    refresh_at = Instant::now()
                        + REFRESH
                        + REFRESH_PER_NODE.mul_f64(watcher.machines.len() as f64)
                }
                // This is routine while the API server restarts, and the report shows it already.
                Err(problem) => tracing::debug!(%problem, "cannot list the nodes"),
            }
        }
        let pause = if is_urgent { QUICK_ROUND } else { ROUND };
        let _ = timeout(pause, watcher.changed.notified()).await;
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Machine {
    name: String,
    address: Option<IpAddr>,
    is_control_plane: bool,
}

type AddressedNode = Slim<Node, IgnoredAny, Addresses>;

#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(default)]
struct Addresses {
    addresses: Vec<NodeAddress>,
}

impl Machine {
    fn of(node: &AddressedNode) -> Self {
        let mut addresses = node.status.addresses.iter();
        let internal = addresses.find(|it| it.type_ == "InternalIP");
        Machine {
            name: node.name().to_owned(),
            address: internal.and_then(|it| it.address.parse().ok()),
            is_control_plane: node.label(CONTROL_PLANE).is_some(),
        }
    }
}

struct Suspect {
    since: Instant,
    signs: Signs,
    examined: Option<Instant>,
    /// Nothing was left to withdraw after it was last examined.
    is_settled: bool,
}

struct Watcher {
    paths: Paths,
    name: String,
    /// Taken out during a round, so that a failed call also drops its connection and its certificate.
    client: Option<Client>,
    /// A machine's probe ends when its receiver is dropped.
    machines: BTreeMap<Machine, watch::Receiver<Reach>>,
    changed: Arc<Notify>,
    suspects: BTreeMap<String, Suspect>,
    /// With the rounds that are left to restore their pods.
    returned: BTreeMap<String, u32>,
    vote: Vote,
}

impl Watcher {
    fn new(paths: Paths, name: String) -> Self {
        Watcher {
            paths,
            name,
            client: None,
            machines: BTreeMap::new(),
            changed: Arc::default(),
            suspects: BTreeMap::new(),
            returned: BTreeMap::new(),
            vote: Vote::default(),
        }
    }

    async fn refresh(&mut self) -> Result<(), Problem> {
        if !is_control_plane(&self.paths) {
            *self = Watcher::new(self.paths.clone(), self.name.clone());
            return Ok(());
        }
        let nodes = Api::<AddressedNode>::all(client::admin(&self.paths)?);
        let listed = nodes.list_cached(&everything()).await?;
        let mut known = std::mem::take(&mut self.machines);
        for machine in listed.iter().map(Machine::of) {
            let reach = known
                .remove(&machine)
                .unwrap_or_else(|| self.follow(machine.address));
            self.machines.insert(machine, reach);
        }
        Ok(())
    }

    fn follow(&self, address: Option<IpAddr>) -> watch::Receiver<Reach> {
        let (sender, receiver) = watch::channel(Reach::Unknown);
        if let Some(address) = address {
            let changed = self.changed.clone();
            tokio::spawn(async move {
                let report = |reach| {
                    if sender.send_replace(reach) != reach {
                        changed.notify_one();
                    }
                };
                tokio::select! {
                    () = sender.closed() => {}
                    () = probe::follow(address, report) => {}
                }
            });
        }
        receiver
    }

    fn nodes(&self, wanted: Reach) -> BTreeSet<String> {
        let found = self
            .machines
            .iter()
            .filter(|(_, reach)| *reach.borrow() == wanted);
        found.map(|(machine, _)| machine.name.clone()).collect()
    }

    fn recent_suspects(&mut self) -> impl Iterator<Item = (&String, &mut Suspect)> {
        self.suspects
            .iter_mut()
            .filter(|(_, suspect)| suspect.since.elapsed() < SUSPECT_FOR)
    }

    async fn round(&mut self) -> Result<(), Problem> {
        self.update_suspects();
        let client = self.client.take();
        if self.recent_suspects().count() == 0
            && self.returned.is_empty()
            && self.vote.nodes.is_empty()
        {
            return Ok(());
        }
        let client = client.map_or_else(|| client::admin(&self.paths), Ok)?;
        let scope = scope::load(&self.paths);
        if let Err(problem) = self.withdraw_lost(&client, scope).await {
            for suspect in self.suspects.values_mut() {
                suspect.signs.excuse_lease(Instant::now());
            }
            return Err(problem);
        }
        for node in self.returned.keys() {
            objects::restore(&client, scope, node).await?;
        }
        self.client = Some(client);
        Ok(())
    }

    fn update_suspects(&mut self) {
        let silent = self.nodes(Reach::Silent);
        self.returned.retain(|node, rounds| {
            *rounds -= 1;
            *rounds > 0 && !silent.contains(node)
        });
        self.suspects.retain(|node, suspect| {
            if !silent.contains(node) && suspect.since.elapsed() < SUSPECT_FOR {
                self.returned.insert(node.clone(), RESTORE_ROUNDS);
            }
            silent.contains(node)
        });
        for node in silent {
            self.suspects.entry(node).or_insert_with_key(|node| {
                tracing::info!(node, "a node has stopped answering");
                Suspect {
                    since: Instant::now(),
                    signs: Signs::default(),
                    examined: None,
                    is_settled: false,
                }
            });
        }
    }

    async fn withdraw_lost(&mut self, client: &Client, scope: Scope) -> Result<(), Problem> {
        self.examine(client, scope).await?;
        self.cast_vote(client, scope).await?;
        let votes = objects::votes(client).await?;
        let control_planes = self
            .machines
            .keys()
            .filter(|machine| machine.is_control_plane);
        let control_planes = Vec::from_iter(control_planes.map(|machine| machine.name.as_str()));
        // A node may have answered during the calls above.
        let mut lost = self.nodes(Reach::Silent);
        lost.retain(|node| {
            let is_agreed = verdict::is_agreed(node, &control_planes, &votes, now_ms());
            self.suspects.get(node).is_some_and(|suspect| {
                suspect.since.elapsed() < SUSPECT_FOR
                    && !suspect.is_settled
                    && suspect.signs.is_lost(scope, is_agreed)
            })
        });
        let answering = self.nodes(Reach::Answers);
        if !lost.is_empty() && objects::withdraw(client, scope, &lost, &answering).await? {
            for (node, suspect) in &mut self.suspects {
                suspect.is_settled |= lost.contains(node);
            }
        }
        Ok(())
    }

    /// Looks for signs of life, which tell a firewall from a lost machine.
    async fn examine(&mut self, client: &Client, scope: Scope) -> Result<(), Problem> {
        let mut due = BTreeMap::from_iter(self.recent_suspects());
        due.retain(|_, suspect| suspect.examined.is_none_or(|time| time.elapsed() >= ROUND));
        if due.is_empty() {
            return Ok(());
        }
        let slices = objects::slices(client, scope).await?;
        let mut probes = JoinSet::new();
        for node in due.keys() {
            let pods = endpoints::tcp_addresses(&slices, node).into_iter();
            let pods = Vec::from_iter(pods.map(|(_, address)| address).take(PODS_ASKED));
            let node = (*node).clone();
            probes.spawn(async move {
                (probe::knock(&pods, 1).await.reach() == Reach::Answers).then_some(node)
            });
        }
        let alive = BTreeSet::from_iter(probes.join_all().await.into_iter().flatten());
        for (node, suspect) in due {
            let renewal = objects::lease_renewal(client, node).await?;
            suspect
                .signs
                .record(alive.contains(node), renewal, Instant::now());
            (suspect.examined, suspect.is_settled) = (Some(Instant::now()), false);
        }
        Ok(())
    }

    async fn cast_vote(&mut self, client: &Client, scope: Scope) -> Result<(), Problem> {
        let nodes = self
            .recent_suspects()
            .filter(|(_, suspect)| scope == Scope::AllServices && !suspect.signs.show_life())
            .map(|(node, _)| node.clone())
            .collect();
        let vote = Vote {
            unix_ms: now_ms(),
            nodes,
        };
        let is_fresh = vote.unix_ms.abs_diff(self.vote.unix_ms) < RENEW_VOTE_MS;
        if vote.nodes == self.vote.nodes && (is_fresh || vote.nodes.is_empty()) {
            return Ok(());
        }
        // A write that fails may still take effect, and must then be retracted.
        self.vote = Vote {
            unix_ms: 0,
            nodes: &self.vote.nodes | &vote.nodes,
        };
        for limit in VOTE_TIMEOUTS_MS.map(Duration::from_millis) {
            if let Ok(result) = timeout(limit, objects::cast(client, &self.name, &vote)).await {
                return result.map(|()| self.vote = vote);
            }
        }
        Err(Problem::new(
            Code::ApiRefused,
            "kube-apiserver did not store this control plane's vote in time",
        ))
    }
}

#[cfg(test)]
mod tests;
