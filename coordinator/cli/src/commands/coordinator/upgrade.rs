//! `quorate coordinator upgrade`. It runs an operation for the agents of each cluster, and then one for the coordinators.
//!
//! The agents go first, because those of release 0.3.0 may stop their pods while no coordinator answers.

mod packages;

use super::{POLL, is_settled};
use crate::args::{ChangeArgs, UpgradeQuorateArgs};
use crate::commands::change::Change;
use crate::commands::{Session, list_artifacts, maintenance};
use crate::commands::{list_coordinators, list_nodes, upload};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::{confirm, watch};
use packages::Packages;
use quorate_proto::coordinators::{NODE_SUFFIX, PACKAGE, is_older};
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::*;
use quorate_setup::coordinators::has_not_started;
use quorate_text::{clean, clean_lines};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The first release whose leader upgrades the coordinators.
const SELF_UPGRADING: &str = "0.4.0";
/// Allows for a start, an election and the agents' return.
const COME_UP: Duration = Duration::from_secs(60);
/// As `quorate node upgrade-agent` has by default.
const BATCH_SIZE: u32 = 5;

struct Upgrade<'a> {
    api: &'a Api<'a>,
    packages: Packages,
}

pub async fn run(session: &Session<'_>, args: &UpgradeQuorateArgs) -> Outcome<Exit> {
    let packages = Packages::read(&args.packages)?;
    let streams = session.streams;
    let api = &session.open().await?;
    // Only an admin may read it. An operator would otherwise be denied halfway.
    api.call(Client::list_audit, ListAuditRequest { limit: 1 })
        .await?;
    let upgrade = Upgrade { api, packages };
    let nodes = upgrade.nodes().await?;
    let version = clean(&upgrade.packages.version);
    let plan = upgrade.plan(&nodes).await?;
    if args.dry_run {
        streams.print(&plan)?;
        return Ok(Exit::Ok);
    }
    streams.alert(plan.trim_end());
    confirm::yes(streams, &format!("Upgrade quorate to {version}?"), args.yes)?;
    upgrade.remove_bridges().await?;
    let result = tokio::select! {
        result = upgrade.carry_out(&nodes) => result,
        () = watch::interrupt() => succeeded(Exit::StillRunning),
    };
    if result.is_err() {
        streams.alert("The upgrade is not finished. Repeat the command to continue it.");
    }
    result.and(upgrade.remove_bridges().await)?;
    let mut left = upgrade.reconnected(&nodes).await?;
    left.retain(|node| upgrade.is_old(node));
    for node in &left {
        streams.alert(&format!(
            "{} was left out. Repeat the command once its agent is connected, or use apt there.",
            clean(&node.name)
        ));
    }
    streams.note(format!("quorate is upgraded to {version}."));
    Ok(Exit::of_health(left.is_empty()))
}

/// The watcher has printed why an operation has failed.
fn succeeded(exit: Exit) -> Outcome<()> {
    (exit == Exit::Ok)
        .then_some(())
        .ok_or(Failure::silent(exit))
}

fn agent_version(node: &NodeInfo) -> &str {
    let package = node
        .host
        .as_ref()
        .and_then(|host| host.versions.get(AGENT_PACKAGE));
    package.unwrap_or(&node.agent_version)
}

/// The coordinators that need a bridge: the lost ones first, and the leader last. None do if the leader can upgrade them.
fn to_bridge(listed: &ListCoordinatorsResponse) -> Vec<&CoordinatorInfo> {
    let is_old = |one: &&CoordinatorInfo| is_older(&one.version, SELF_UPGRADING);
    let leader = listed.coordinators.first().filter(is_old);
    let mut old = Vec::from_iter(
        listed
            .coordinators
            .iter()
            .rev()
            .filter(|one| leader.is_some() && is_old(one)),
    );
    old.sort_by_key(|one| !one.version.is_empty());
    old
}

impl Upgrade<'_> {
    /// The agent of a coordinator's etcd member restarts with that of its machine.
    async fn nodes(&self) -> Outcome<Vec<NodeInfo>> {
        let mut nodes = list_nodes(self.api).await?;
        nodes.retain(|node| !node.revoked && !node.name.ends_with(NODE_SUFFIX));
        Ok(nodes)
    }

    /// The nodes, once those that were connected have had the time to find a new leader.
    async fn reconnected(&self, before: &[NodeInfo]) -> Outcome<Vec<NodeInfo>> {
        let reporting = |all: &[NodeInfo]| {
            all.iter()
                .filter(|node| node.connected && node.host.is_some())
                .count()
        };
        let begun = Instant::now();
        loop {
            let nodes = self.nodes().await;
            if nodes
                .as_ref()
                .is_ok_and(|nodes| reporting(nodes) >= reporting(before))
                || begun.elapsed() > COME_UP
            {
                return nodes;
            }
            sleep(POLL).await;
        }
    }

    fn is_old(&self, node: &NodeInfo) -> bool {
        is_older(agent_version(node), &self.packages.version)
    }

    async fn plan(&self, nodes: &[NodeInfo]) -> Outcome<String> {
        let refused = Failure::refused;
        let stored = list_artifacts(self.api).await?;
        self.packages.check_rivals(&stored).map_err(refused)?;
        let listed = list_coordinators(self.api).await?;
        for one in to_bridge(&listed) {
            if !nodes
                .iter()
                .any(|node| node.name == one.node && node.connected && !node.cluster.is_empty())
            {
                let what = "a leader older than 0.4.0 upgrades only the machines of clusters whose agents are connected";
                return Err(refused(Problem::new(Code::RefusedUnreachable, what).at(&one.address).next(format!(
                    "start its agent, remove it if it is lost, or run there: apt install ./{PACKAGE}_*.deb; then repeat the command"
                ))));
            }
        }
        let agents =
            nodes
                .iter()
                .filter(|node| self.is_old(node))
                .map(|node| match node.connected {
                    true => format!("  the agent on {} ({})", node.name, agent_version(node)),
                    false => format!("  not the agent on {}, which is not connected", node.name),
                });
        let coordinators = listed.coordinators.iter().rev();
        let coordinators = coordinators.map(|one| {
            format!(
                "  the coordinator on {} ({} {})",
                one.node, one.state, one.version
            )
        });
        let heading = format!(
            "These get version {}, unless they have it. No node is drained.",
            self.packages.version
        );
        Ok(clean_lines(
            [heading].into_iter().chain(agents).chain(coordinators),
        ))
    }

    async fn carry_out(&self, nodes: &[NodeInfo]) -> Outcome<()> {
        upload::all(self.api, &self.packages.files).await?;
        let old = nodes
            .iter()
            .filter(|node| node.connected && !node.cluster.is_empty() && self.is_old(node));
        for cluster in BTreeSet::from_iter(old.map(|node| node.cluster.clone())) {
            self.upgrade_agents(cluster, Vec::new()).await?;
        }
        self.bridge(nodes).await?;
        let request = UpgradeQuorateRequest {
            version: self.packages.version.clone(),
            digests: Vec::from_iter(
                self.packages
                    .files
                    .iter()
                    .map(|file| file.artifact.digest.clone()),
            ),
        };

        succeeded(self.change().run(Client::upgrade_quorate, request).await?)
    }

    /// A leader of release 0.3.0 upgrades only agents, so each coordinator's machine gets one that depends on the new coordinator.
    async fn bridge(&self, nodes: &[NodeInfo]) -> Outcome<()> {
        let listed = list_coordinators(self.api).await?;
        let old = to_bridge(&listed);
        if old.is_empty() {
            return Ok(());
        }
        let (_folder, bridges) = self.packages.bridges()?;
        upload::all(self.api, &bridges).await?;
        for CoordinatorInfo { node, .. } in old {
            self.api
                .streams
                .note(format!("Upgrading the coordinator on {}.", clean(node)));
            self.upgrade_agents(String::new(), vec![node.clone()])
                .await?;
            let is_new = |one: &CoordinatorInfo| {
                one.node == *node && !is_older(&one.version, SELF_UPGRADING)
            };
            // Another lost one is next, and cannot be waited for.
            let has_lost = |now: &ListCoordinatorsResponse| {
                now.coordinators
                    .iter()
                    .any(|one| one.version.is_empty() && listed.coordinators.contains(one))
            };
            let is_up = |now: ListCoordinatorsResponse| {
                now.coordinators.iter().any(is_new) && (is_settled(&now) || has_lost(&now))
            };
            let begun = Instant::now();
            while !list_coordinators(self.api).await.is_ok_and(is_up) {
                if begun.elapsed() > COME_UP {
                    return Err(has_not_started(node, PACKAGE, &self.packages.version).into());
                }
                sleep(POLL).await;
            }
            self.reconnected(nodes).await?;
        }
        self.remove_bridges().await
    }

    /// A machine that joins would take a bridge for the newest agent.
    async fn remove_bridges(&self) -> Outcome<()> {
        let stored = list_artifacts(self.api).await?;
        for ArtifactRef { digest, .. } in stored.into_iter().filter(packages::is_bridge) {
            self.api
                .call(Client::remove_artifact, RemoveArtifactRequest { digest })
                .await?;
        }
        Ok(())
    }

    async fn upgrade_agents(&self, cluster: String, nodes: Vec<String>) -> Outcome<()> {
        let mut request = maintenance::of(MaintenanceAction::UpgradeAgent, nodes);
        (request.cluster, request.batch_size) = (cluster, BATCH_SIZE);

        let run = self.change().run_when_idle(Client::maintain_nodes, request);
        succeeded(run.await?)
    }

    fn change(&self) -> Change<'_> {
        let args = ChangeArgs {
            yes: true,
            ..ChangeArgs::default()
        };
        Change::new(self.api, args)
    }
}
