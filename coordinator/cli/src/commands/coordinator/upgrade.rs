//! `quorate coordinator upgrade`. It adds the packages to the artifacts, and follows the operation that installs them.
//!
//! The coordinator has another version before or after that, so this calls only the frozen methods.

mod packages;

use super::POLL;
use crate::args::{ChangeArgs, UpgradeQuorateArgs};
use crate::commands::change::Change;
use crate::commands::{Session, list_artifacts, list_coordinators, list_nodes, upload};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::{confirm, watch};
use packages::Packages;
use quorate_proto::coordinators::{NODE_SUFFIX, is_older};
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::*;
use quorate_text::{clean, clean_lines};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Allows for a start, an election and the agents' return.
const COME_UP: Duration = Duration::from_secs(60);

struct Upgrade<'a> {
    api: &'a Api<'a>,
    packages: Packages,
}

pub async fn run(session: &Session<'_>, args: &UpgradeQuorateArgs) -> Outcome<Exit> {
    let packages = Packages::read(&args.packages)?;
    let streams = session.streams;
    let session = Session {
        upgrades: true,
        ..*session
    };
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
    let result = tokio::select! {
        result = upgrade.carry_out() => result,
        () = watch::interrupt() => succeeded(Exit::StillRunning),
    };
    if result.is_err() {
        streams.alert("The upgrade is not finished. Repeat the command to continue it.");
    }
    result?;
    let mut left = upgrade.reconnected(&nodes).await?;
    left.retain(|node| upgrade.is_old(node));
    for node in &left {
        streams.alert(&format!(
            "{} was left out. Its agent is upgraded once it has connected.",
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
        let stored = list_artifacts(self.api).await?;
        self.packages
            .check_rivals(&stored)
            .map_err(Failure::refused)?;
        let listed = list_coordinators(self.api).await?;
        let agents =
            nodes
                .iter()
                .filter(|node| self.is_old(node))
                .map(|node| match node.connected {
                    true => format!("  the agent on {} ({})", node.name, agent_version(node)),
                    false => format!("  the agent on {}, once it has connected", node.name),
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
            [heading].into_iter().chain(coordinators).chain(agents),
        ))
    }

    async fn carry_out(&self) -> Outcome<()> {
        upload::all(self.api, &self.packages.files).await?;
        let request = UpgradeQuorateRequest {
            version: self.packages.version.clone(),
            digests: Vec::from_iter(
                self.packages
                    .files
                    .iter()
                    .map(|file| file.artifact.digest.clone()),
            ),
        };
        let args = ChangeArgs {
            yes: true,
            ..ChangeArgs::default()
        };
        let change = Change::new(self.api, args);
        succeeded(change.run(Client::upgrade_quorate, request).await?)
    }
}
