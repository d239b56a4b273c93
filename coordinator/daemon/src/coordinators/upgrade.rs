//! Admits an upgrade of quorate itself, and has its facts and effects.

use super::Coordinators;
use quorate_artifacts::closure;
use quorate_planner::coordinators::{self as planner, CoordinatorFacts, Release, Request};
use quorate_proto::coordinators::{NODE_SUFFIX, PACKAGE, is_older};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{ApplyResponse, Code, Install, Problem, UpgradeQuorateRequest};
use quorate_setup::coordinators::has_not_started;
use quorate_setup::coordinators::local::PACKAGE_VERSION;
use quorate_setup::coordinators::record::Record;
use quorate_state::OperationKind;
use quorate_store::{Key, Transaction};
use std::time::Duration;

/// How long each of a step's attempts waits for the new program to report.
const START: Duration = Duration::from_secs(15);
/// The leader may win the election again by chance.
const MAX_HAND_OVERS: u32 = 3;

fn hand_overs() -> Key {
    Key::meta("upgrade-hand-overs")
}

impl Coordinators {
    pub async fn upgrade(
        &self,
        who: &str,
        request: UpgradeQuorateRequest,
    ) -> Result<ApplyResponse, Problem> {
        let record = Record::load(&self.store)?;
        let mut facts = self.facts(&record)?;
        let UpgradeQuorateRequest { version, digests } = request;
        let mut agents = Vec::from_iter(self.auth.nodes()?.into_iter().map(|node| node.name));
        agents.retain(|node| {
            let agent = self.engine.agent(node).unwrap_or_default();
            agent.connected
                && !node.ends_with(NODE_SUFFIX)
                && agent
                    .package_version()
                    .is_some_and(|own| is_older(own, &version))
        });
        let release = match facts.request.take() {
            Some(Request::Upgrade(running)) if running.version == version => running,
            Some(_) | None => Release {
                version,
                digests,
                agents,
            },
        };
        (facts.request, facts.is_cancelled) = (Some(Request::Upgrade(release.clone())), false);
        self.add_upgrade_facts(&record, &mut facts);
        if planner::next(&facts).is_done {
            return Ok(ApplyResponse {
                operation: String::new(),
                nothing_to_do: true,
            });
        }
        for node in &facts.old_coordinators {
            self.install_order(&release, node, PACKAGE)?;
        }
        let kind = OperationKind::CoordinatorUpgrade;
        let afresh = Transaction::new().put(hand_overs(), &0);
        let operation = self
            .engine
            .begin_for_coordinators(who, kind, Request::Upgrade(release), afresh)
            .await?;
        Ok(ApplyResponse {
            operation,
            nothing_to_do: false,
        })
    }

    pub(super) fn add_upgrade_facts(&self, record: &Record, facts: &mut CoordinatorFacts) {
        let Some(Request::Upgrade(release)) = &facts.request else {
            return;
        };
        let standbys = record.standbys(&facts.own).map(|member| {
            let report = self.report(member).unwrap_or_default();
            (member.node.clone(), report.package_version)
        });
        let is_old = |version: &str| is_older(version, &release.version);
        let all = standbys.chain([(facts.own.clone(), PACKAGE_VERSION.clone())]);
        let old = all.filter_map(|(node, version)| is_old(&version).then_some(node));
        facts.old_coordinators = old.collect();
        let agents = release
            .agents
            .iter()
            .filter_map(|node| self.engine.agent(node));
        let old = agents.filter(|agent| is_old(agent.package_version().unwrap_or_default()));
        facts.old_agents = Vec::from_iter(old.map(|agent| {
            let reports = agent.connected && agent.host().is_some();
            (agent.name, reports)
        }));
    }

    /// Returns the node's ID with an order that older agents understand too. It has only files that the admin has named.
    fn install_order(
        &self,
        release: &Release,
        node: &str,
        package: &str,
    ) -> Result<(String, Install), Problem> {
        let agent = self
            .engine
            .agent(node)
            .filter(|agent| agent.connected)
            .unwrap_or_default();
        let Some(markers) = agent
            .report
            .as_ref()
            .and_then(|report| report.markers.as_ref())
        else {
            return Err(Problem::new(
                Code::RefusedUnreachable,
                format!("no agent is connected that could upgrade {package}"),
            )
            .at(node)
            .next(format!(
                "enroll the machine or start its agent; or, on it: apt install ./{package}_*.deb"
            )));
        };
        let mut given = self.artifacts.list()?;
        let architecture = agent.platform().architecture;
        given.retain(|artifact| release.digests.contains(&artifact.digest));
        let artifacts = closure(
            &[format!("{package}={}", release.version)],
            &given,
            &architecture,
        )
        .debs;
        if artifacts.is_empty() {
            return Err(Problem::new(
                Code::RefusedMissingPackage,
                format!("the upgrade has no {package} package for {architecture}"),
            )
            .at(node)
            .next("repeat the command with the packages of every architecture"));
        }
        let install = Install {
            packages_digest: markers.packages.clone(),
            packages: vec![package.to_owned()],
            artifacts,
            packages_only: true,
            ..Install::default()
        };
        Ok((agent.node_id.clone(), install))
    }

    /// The step is given up as soon as the new program reports, so it has failed if it gets to its end.
    pub(super) async fn install(
        &self,
        record: &Record,
        node: &str,
        package: &str,
    ) -> Result<(), Problem> {
        let Some(Request::Upgrade(release)) = self.facts(record)?.request else {
            return Ok(());
        };
        let (id, install) = self.install_order(&release, node, package)?;
        self.engine
            .order_machine(node, &id, Action::Install(install), Default::default())
            .await?;
        tokio::time::sleep(START).await;
        Err(has_not_started(node, package, &release.version))
    }

    pub(super) async fn hand_over(&self) -> Result<(), Problem> {
        let count: u32 = self.store.read(&hand_overs())?.unwrap_or_default();
        if count >= MAX_HAND_OVERS {
            return Err(Problem::new(
                Code::PackageNotRunning,
                "no upgraded standby has kept the leadership, so the leader keeps its package",
            )
            .next(format!("on a standby: journalctl -u {PACKAGE}")));
        }
        self.store.put(hand_overs(), &(count + 1)).await?;
        self.state.deposed.cancel();
        // The process ends meanwhile, and another round must not count again.
        tokio::time::sleep(START).await;
        Ok(())
    }
}
