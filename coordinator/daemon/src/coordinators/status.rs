//! Describes the coordinators for `quorate coordinator list`, and for the status of clusters.

use super::Coordinators;
use quorate_engine::shared::CoordinatorsStatus;
use quorate_planner::coordinators::{self as planner, CoordinatorFacts, Machine, Request};
use quorate_planner::model::{CoordinatorQuorum, NodeName};
use quorate_planner::safety::availability::layout::Group;
use quorate_proto::v1::*;
use quorate_setup::VERSION;
use quorate_setup::coordinators::record::{Member, Record, Stage};
use std::collections::BTreeSet;

impl Coordinators {
    pub fn list(&self) -> Result<ListCoordinatorsResponse, Problem> {
        let record = Record::load(&self.store)?;
        let facts = self.facts(&record)?;
        // A status that is asked for after this answer must not be older than it.
        self.report_to_clusters(&record, &facts);
        Ok(self.describe(&record, &facts))
    }

    pub(super) fn report_to_clusters(&self, record: &Record, facts: &CoordinatorFacts) {
        self.engine.report_coordinators(CoordinatorsStatus {
            facts: match facts.own.is_empty() {
                true => CoordinatorQuorum::default(),
                false => machines(facts),
            },
            notices: self.describe(record, facts).warnings,
        });
    }

    fn describe(&self, record: &Record, facts: &CoordinatorFacts) -> ListCoordinatorsResponse {
        let steps = planner::next(facts).steps;
        let is_cleaned = |member: &&Member| {
            steps.iter().any(|it| it.node() == Some(&member.node))
                && record.member(&member.node).is_none()
        };
        let departed = record
            .departed
            .iter()
            .filter(is_cleaned)
            .filter(|it| it.node != facts.own);
        let departed = Vec::from_iter(departed.map(|it| Member {
            stage: Stage::Leaving,
            ..it.clone()
        }));
        let others = record.standbys(&facts.own).chain(&departed);
        let leader = CoordinatorInfo {
            node: facts.own.clone(),
            address: self.config.advertise.clone(),
            state: CoordinatorState::Leader.to_string(),
            version: VERSION.to_owned(),
            ..CoordinatorInfo::default()
        };
        let mut coordinators = vec![leader];
        coordinators.extend(others.map(|member| self.standby(member, facts)));
        for step in &steps {
            if let Some(it) = coordinators
                .iter_mut()
                .find(|it| it.node == step.node().unwrap_or(&facts.own))
            {
                it.detail = step.description().to_owned();
                // A first failure is retried within seconds.
                it.problem = self
                    .engine
                    .failure_of(step)
                    .filter(|failure| failure.attempts > 1)
                    .map(|failure| failure.problem);
            }
        }
        let is_changing =
            |member: &Machine| member.stage != Stage::Running || member.lacks_artifacts > Some(0);
        let changing = !steps.is_empty()
            || facts.request == Some(Request::Change)
            || facts.members.iter().any(is_changing);
        let warnings = coordinators.iter().filter_map(|it| warning(it, facts));
        ListCoordinatorsResponse {
            warnings: warnings
                .chain(old_ca_warning(facts))
                .chain(size_warning(record, record.members.len()).filter(|_| !changing))
                .collect(),
            store: match (facts.is_shared, &record.external) {
                (false, _) => "local",
                (true, None) => "etcd",
                (true, Some(_)) => "external-etcd",
            }
            .to_owned(),
            tolerates: Group::of_coordinators(&machines(facts))
                .spare()
                .unwrap_or(0) as u32,
            changing,
            coordinators,
        }
    }

    fn standby(&self, member: &Member, facts: &CoordinatorFacts) -> CoordinatorInfo {
        let machine = facts.of(&member.node);
        let (state, detail) = match (member.stage, machine.lacks_artifacts) {
            (Stage::Leaving, _) => (CoordinatorState::Leaving, String::new()),
            (Stage::Added | Stage::Prepared, _) if !machine.connected => (
                CoordinatorState::Joining,
                "waiting for its agent".to_owned(),
            ),
            (Stage::Added | Stage::Prepared, _) => (CoordinatorState::Joining, String::new()),
            (Stage::Running, None) => (CoordinatorState::Lost, String::new()),
            (Stage::Running, Some(0)) => (CoordinatorState::Standby, String::new()),
            (Stage::Running, Some(_)) => (
                CoordinatorState::Joining,
                "copying the artifacts".to_owned(),
            ),
        };
        CoordinatorInfo {
            node: member.node.clone(),
            address: member.address(),
            state: state.to_string(),
            version: self.report(member).unwrap_or_default().version,
            detail,
            problem: None,
        }
    }
}

fn machines(facts: &CoordinatorFacts) -> CoordinatorQuorum {
    let standbys = facts
        .members
        .iter()
        .filter(|member| facts.is_ready(member))
        .map(|member| &member.node);
    let cluster = facts.etcd.filter(|_| facts.is_shared);
    let votes = |node: &&String| cluster.is_none() || facts.of(node).votes;
    let started = facts
        .members
        .iter()
        .filter(|member| facts.is_shared && member.stage != Stage::Added);
    let names = started.map(|member| &member.node).chain([&facts.own]);
    let machines = BTreeSet::from_iter(names.cloned().map(NodeName));
    CoordinatorQuorum {
        up: standbys
            .chain([&facts.own])
            .filter(votes)
            .cloned()
            .map(NodeName)
            .collect(),
        // The member list may be unknown.
        voters: cluster.map_or(0, |etcd| {
            if etcd.voters == 0 {
                machines.len()
            } else {
                etcd.voters
            }
        }),
        machines,
    }
}

fn warning(it: &CoordinatorInfo, facts: &CoordinatorFacts) -> Option<String> {
    let CoordinatorInfo { node, version, .. } = it;
    if it.problem.is_some() {
        it.problem_warning()
    } else if it.state() == Some(CoordinatorState::Lost) {
        facts.has_settled.then(|| format!("the standby coordinator on {node} is lost. If it will not return: quorate coordinator remove {node}"))
    } else {
        (!version.is_empty() && version != VERSION)
            .then(|| format!("the coordinator on {node} has version {version}, and the leader {VERSION}. To upgrade all of them: quorate coordinator upgrade ./quorate-*.deb"))
    }
}

fn old_ca_warning(facts: &CoordinatorFacts) -> Option<String> {
    let ca = &facts.ca;
    let node = ca
        .standbys_behind
        .first()
        .filter(|_| ca.stage == planner::CaStage::One && ca.both_open_store)?;
    Some(format!(
        "the dropped CA still opens the coordinators' store, until the standby on {node} reports. Start it, upgrade it, or: quorate coordinator remove {node}"
    ))
}

pub(super) fn size_warning(record: &Record, count: usize) -> Option<String> {
    (count == 2 && record.external.is_none()).then(|| {
        "two coordinators both stop when one is lost. Add a third: quorate coordinator add NODE"
            .to_owned()
    })
}
