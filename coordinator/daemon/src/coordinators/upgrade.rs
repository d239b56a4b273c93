//! Admits an upgrade of quorate itself, and has its facts and effects.

use super::Coordinators;
use quorate_engine::api::coordinators::START;
use quorate_planner::coordinators::{self as planner, CoordinatorFacts, Release, Request};
use quorate_proto::coordinators::{NODE_SUFFIX, PACKAGE, is_older};
use quorate_proto::v1::{ApplyResponse, Code, Problem, UpgradeQuorateRequest};
use quorate_setup::coordinators::local::PACKAGE_VERSION;
use quorate_setup::coordinators::record::Record;
use quorate_state::OperationKind;
use quorate_store::{Key, Transaction};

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
                    .installed()
                    .is_some_and(|own| is_older(own.version, &version))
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
        if release.agents.is_empty() && planner::next(&facts).is_done {
            return Ok(ApplyResponse {
                operation: String::new(),
                nothing_to_do: true,
            });
        }
        for node in &facts.old_coordinators {
            self.engine.check_upgrade(node, &release)?;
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
    }

    pub(super) async fn install(&self, record: &Record, node: &str) -> Result<(), Problem> {
        let Some(Request::Upgrade(release)) = self.facts(record)?.request else {
            return Ok(());
        };
        self.engine.upgrade_coordinator(node, &release).await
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
