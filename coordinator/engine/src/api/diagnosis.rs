//! Gathers the evidence for the planner's diagnosis of a cluster. Only [`Gathered::of`] reads the store, the agents and the clock.

use super::backups::Known;
use super::volumes::{lines::Volumes, problems};
use super::{endpoint, entrances, restore_points};
use crate::agents::AgentStates;
use crate::controllers::joins;
use crate::execute::snapshots;
use crate::observe::{
    availability, balancers, certificates, components, facts_from, isolation, old_agents, pace,
    storage, versions,
};
use crate::operations;
use crate::shared::Shared;
use quorate_planner::diagnosis::{Checked, Diagnosis, Evidence, OtherVersion, diagnose};
use quorate_planner::model::{DesiredState, Facts, Formation, Inputs, Time};
use quorate_planner::round::{self, Round};
use quorate_planner::safety::availability::layout::{self, Host, Surroundings};
use quorate_proto::check::passed;
use quorate_proto::sync::lock;
use quorate_proto::v1::*;
use quorate_spec::{apt, defaults};
use quorate_state::ClusterRecord;
use quorate_state::disclosure;
use std::collections::BTreeMap;

/// How long a notice says that a node has fenced itself.
const FENCED_MS: u64 = 24 * 3_600_000;
/// The most problems of volumes that become findings. The fatal ones come first.
const MAX_OF_VOLUMES: usize = 100;

/// One look at a cluster.
pub struct Gathered<'a> {
    pub record: &'a ClusterRecord,
    pub desired: &'a DesiredState,
    pub now: Time,
    pub agents: AgentStates,
    pub facts: Facts,
    pub round: Round,
    pub around: Surroundings,
    pub balancers: Vec<LoadBalancerStatus>,
    pub backups: Option<BackupStatus>,
    restore_points: Known,
    snapshot_failures: BTreeMap<String, Problem>,
    store_notices: Vec<String>,
    joins: Vec<Problem>,
    other_versions: BTreeMap<String, OtherVersion>,
    /// The system's time, by which a plan also judges the apt key.
    system_unix: u64,
    licence_expires_unix: Option<i64>,
    channels: Vec<Finding>,
    link_failure: Option<CheckLine>,
    has_application: bool,
}

/// The diagnosis from the reports, and from the failures that probes have left.
pub fn current(
    shared: &Shared,
    record: &ClusterRecord,
    desired: &DesiredState,
) -> Result<Diagnosis, Problem> {
    let checked = shared.checked.get(&record.id).unwrap_or_default();
    Ok(Gathered::of(shared, record, desired)?.diagnose(&checked))
}

impl<'a> Gathered<'a> {
    pub fn of(
        shared: &Shared,
        record: &'a ClusterRecord,
        desired: &'a DesiredState,
    ) -> Result<Self, Problem> {
        let now = shared.now();
        let mut agents = shared.agents_of(record);
        pace::disconnect_silent(&mut agents, desired, now);
        let mut facts = facts_from(shared, record, desired, &agents, now)?;
        let operation = record.operation.as_ref().map(|id| shared.operation(id));
        let operation = operation.transpose()?.flatten();
        facts.failures = operation.map(|it| it.failures).unwrap_or_default().into();
        let link_failure = lock(&shared.link_failure).clone();
        let licence = lock(&shared.licence_expiry).clone();
        let licence = licence.filter(|(cluster, _)| *cluster == record.name);
        let channels = lock(&shared.channels).clone();
        let known = Known::of(shared, record);
        Ok(Gathered {
            round: round::next(&facts, desired, now),
            around: availability::surroundings(shared, &record.spec, desired, &agents),
            balancers: balancers::statuses(record, &facts, &agents, now),
            backups: restore_points::status(&known, record, facts.volumes.claims()),
            restore_points: known,
            snapshot_failures: (shared.snapshot_failures.get(&record.name)).unwrap_or_default(),
            link_failure,
            has_application: disclosure::has_application(&shared.store, &record.name),
            licence_expires_unix: licence.map(|(_, expires_unix)| expires_unix),
            channels,
            other_versions: old_agents::other_versions(shared, &agents),
            system_unix: quorate_system::clock::unix().unsigned_abs(),
            store_notices: shared.store.notices(),
            joins: joins::describe(shared, record, desired, &facts)?,
            record,
            desired,
            now,
            agents,
            facts,
        })
    }

    pub fn diagnose(&self, checked: &Checked) -> Diagnosis {
        let (record, agents) = (self.record, &self.agents);
        let connected = agents.iter().filter(|(_, agent)| agent.connected);
        let reports = connected.filter_map(|(name, it)| Some((name, it.report.as_deref()?)));
        let cx = Inputs::new(&self.facts, self.desired, self.now);
        let of_cluster = self.verdicts(cx).into_iter().chain(self.notices());
        let mut verdicts = components::lines(record, agents, self.now);
        verdicts.extend(of_cluster.map(|it| CheckLine::new(Category::Cluster, &record.name, it)));
        let is_of_addons = |it: &&mut Finding| {
            it.name == CheckName::Addons || it.name.starts_with(CheckName::AddonHealth.as_ref())
        };
        if self.has_application {
            let findings = verdicts.iter_mut().filter_map(|it| it.finding.as_mut());
            findings
                .filter(is_of_addons)
                .flat_map(|it| &mut it.problem)
                .for_each(disclosure::advise_customer);
        }
        verdicts.extend(certificates::expiring(&record.name, agents, self.now));
        verdicts.extend((self.link_failure.clone()).filter(|it| it.node == record.name));
        diagnose(&Evidence {
            cx,
            round: &self.round,
            cluster: &record.name,
            kubeadm_documents: &record.spec.cluster.kubeadm_documents,
            ignored: &record.spec.cluster.ignore_preflight_errors,
            stage: self.stage(),
            is_endpoint_virtual: layout::host(self.desired, &self.around.resolved)
                == Host::VirtualIp,
            reports: reports.collect(),
            other_versions: &self.other_versions,
            node_objects: components::node_objects(record, agents, self.now),
            seen_on_nodes: components::node_findings(record, agents, self.now),
            balancers: &self.balancers,
            references: endpoint::references(record, self.desired, &self.facts, agents),
            https: entrances::https(record),
            licence_expires_unix: self.licence_expires_unix,
            verdicts,
            checked,
        })
    }

    fn stage(&self) -> Option<Health> {
        let record = self.record;
        let is_first = record.operation.is_some() && record.formation == Formation::New;
        let is_forming = record.bootstrap_node.is_none() || (is_first && self.facts.voters() == 0);
        let of_operation = operations::current(record).and_then(|it| it.health(record));
        of_operation.or(is_forming.then_some(Health::Forming))
    }

    /// Applies the rules that need the cluster file or its record, which the planner does not know.
    fn verdicts(&self, cx: Inputs<'_>) -> Vec<Finding> {
        let (record, agents, now) = (self.record, &self.agents, self.now);
        let spec = &record.spec;
        let named = |name: CheckName| {
            move |(severity, problem)| Finding::new(name, severity, Some(problem))
        };
        let volumes = Volumes::new(&self.restore_points, record, cx, agents);
        let volumes = problems::all(&volumes, self.has_application);
        let volumes = volumes.into_iter().take(MAX_OF_VOLUMES);
        let mut all = Vec::from_iter(volumes.map(problems::finding));
        let severity = match spec.ignores(CheckName::ReleaseSupport) {
            true => Severity::Ignored,
            false => Severity::Warning,
        };
        let ended = versions::support_ended(spec, now).map(|problem| (severity, problem));
        all.extend(ended.map(named(CheckName::ReleaseSupport)));
        all.extend(defaults::finding(spec));
        let overdue = snapshots::overdue(record, agents, &self.snapshot_failures, now.0);
        all.push(overdue.map_or(passed(CheckName::Snapshots), named(CheckName::Snapshots)));
        all.extend((self.backups.iter()).map(|it| restore_points::finding(record, it, now.0)));
        let key = apt::key_expiry(spec.apt.as_ref(), self.system_unix);
        all.extend(key.map(named(CheckName::AptKey)));
        all.extend(self.channels.iter().cloned());
        all.extend(self.store_notices.iter().map(|notice| {
            let problem = Problem::new(Code::StoreNotice, notice).at("the coordinator's state");
            problem.warning(CheckName::Store)
        }));
        all
    }

    fn notices(&self) -> Vec<Finding> {
        let (record, agents, now) = (self.record, &self.agents, self.now);
        let mut all = components::addons(record, agents, now);
        for addon in &mut all {
            addon.name = format!("{}-{}", CheckName::AddonHealth, addon.name);
        }
        for problem in self.joins.iter().cloned() {
            let name = CheckName::JoinRequest.of(&problem.r#where);
            all.push(problem.warning(name));
        }
        let stored = storage::view(&record.spec, agents, now);
        for problem in storage::fragile_workloads(stored, self.desired) {
            let name = CheckName::FragileWorkloads.of(&problem.code);
            all.push(problem.warning(name));
        }
        for (node, last) in &record.isolation.last {
            if now.since(Time(last.ended_unix_ms.unsigned_abs())) < FENCED_MS {
                let problem = Problem::new(Code::NodeIsolated, isolation::describe(node, last));
                all.push(problem.at(node).warning(CheckName::Fenced.of(node)));
            }
        }
        all
    }
}
