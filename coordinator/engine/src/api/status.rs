//! `quorate status`, built from the same facts that the planner decides on.

pub mod cache;
mod causes;
pub mod conditions;
mod dead_nodes;
pub mod entrances;
mod nodes;
mod orphans;
#[cfg(test)]
mod tests;

use super::Engine;
use super::volumes::{lines::Volumes, problems};
use crate::agents::{AgentState, AgentStates};
use crate::controllers::{joins, unattended};
use crate::observe::certificates::summary;
use crate::observe::{availability, components, facts_from, pace, storage, versions};
use crate::operations;
use crate::pagination;
use crate::shared::Shared;
use cache::CachedStatus;
use quorate_access::auth::NodeRecord;
use quorate_state::{ClusterRecord, unknown_cluster};
use quorate_store::{Key, Kind, Prefix};

use quorate_planner::model::{
    DesiredState, Facts, Formation, Inputs, Member, MemberList, MembershipDecision, Observed, Time,
    VirtualIpState, WaitReason,
};
use quorate_planner::operations::renewal;
use quorate_planner::safety::availability::faults::{self, Fault};
use quorate_planner::safety::availability::layout::{self, Host};
use quorate_planner::safety::quorum;
use quorate_planner::{round, safety};
use quorate_proto::v1::*;
use std::collections::BTreeSet;
use std::sync::Arc;

/// How many certificates are shown, soonest expiry first. `quorate certificates` lists all of them.
const MAX_CERTIFICATES: usize = 20;
const MAX_CONDITIONS: usize = 100;

impl Engine {
    /// A page token names the cluster to continue with, and how many of its nodes earlier pages have returned.
    pub async fn status(
        &self,
        _caller: &str,
        request: StatusRequest,
    ) -> Result<StatusResponse, Problem> {
        let (at, offset) = pagination::parse_token(&request.page_token);
        let mut remaining = pagination::size(request.page_size, pagination::STATUS_NODES);
        let mut answer = coordinator(&self.shared);
        for name in names(&self.shared, &request.cluster)? {
            if name.as_str() < at {
                continue;
            }
            if remaining == 0 {
                answer.next_page_token = pagination::token(&name, "0");
                break;
            }
            // Yield so that other requests are served while many clusters are listed.
            if !answer.clusters.is_empty() {
                tokio::task::yield_now().await;
            }
            // The cluster may have been forgotten since the names were listed.
            let Some(cached_status) = self.cached_or_build(&name)? else {
                continue;
            };
            let (cluster, nodes) = &*cached_status;
            let offset: usize = match name == at {
                true => offset.parse().unwrap_or_default(),
                false => 0,
            };
            let more = nodes.len().saturating_sub(offset) > remaining;
            answer.clusters.push(ClusterStatus {
                nodes: nodes.iter().skip(offset).take(remaining).cloned().collect(),
                ..cluster.clone()
            });
            if more {
                answer.next_page_token =
                    pagination::token(&name, &(offset + remaining).to_string());
                break;
            }
            remaining -= answer.clusters.last().map_or(0, |it| it.nodes.len());
        }
        Ok(answer)
    }

    /// The status of each cluster that can be read, without its nodes, for the metrics.
    pub fn summaries(&self) -> Vec<ClusterStatus> {
        let summary = |name: String| Some(self.cached_or_build(&name).ok()??.0.clone());
        let names = names(&self.shared, "").unwrap_or_default();
        names.into_iter().filter_map(summary).collect()
    }

    fn cached_or_build(&self, cluster: &str) -> Result<Option<Arc<CachedStatus>>, Problem> {
        let shared = &self.shared;
        let cache = &self.statuses;
        let revision = shared.store.revision();
        if let Some(cached_status) = cache.get(cluster, revision, shared.now_ms()) {
            return Ok(Some(cached_status));
        }
        let Some(cached) = shared.cached_cluster(cluster)? else {
            return Ok(None);
        };
        let status = cluster_status(shared, &cached.record, &cached.desired)?;
        Ok(Some(cache.insert(status, revision, shared.now_ms())))
    }
}

/// The named cluster, which must exist, or all clusters if the name is empty.
fn names(shared: &Shared, wanted: &str) -> Result<Vec<String>, Problem> {
    if wanted.is_empty() {
        let all = shared.store.revisions(&Prefix::all(Kind::Cluster));
        return Ok(all.into_iter().map(|(name, _)| name).collect());
    }
    match shared.store.revision_of(&Key::cluster(wanted)) {
        Some(_) => Ok(vec![wanted.to_owned()]),
        None => Err(unknown_cluster(wanted)),
    }
}

/// The status of the coordinator itself.
pub fn coordinator(shared: &Shared) -> StatusResponse {
    StatusResponse {
        epoch: shared.epoch,
        version: shared.version.clone(),
        notices: [
            shared.store.notices(),
            quorate_proto::sync::lock(&shared.coordinators)
                .notices
                .clone(),
        ]
        .concat(),
        ..StatusResponse::default()
    }
}

pub fn cluster_status(
    shared: &Shared,
    record: &ClusterRecord,
    desired: &DesiredState,
) -> Result<ClusterStatus, Problem> {
    Ok(assess(shared, record, desired)?.0)
}

/// Returns the cluster's status, and the conditions that the reports show, including those that are true.
pub fn assess(
    shared: &Shared,
    record: &ClusterRecord,
    desired: &DesiredState,
) -> Result<(ClusterStatus, Vec<CheckLine>), Problem> {
    let now = shared.now();
    let mut agents = shared.agents_of(record);
    pace::disconnect_silent(&mut agents, desired, now);
    let mut facts = facts_from(shared, record, desired, &agents, now)?;
    let operation = record.operation.as_ref().map(|id| shared.operation(id));
    let operation = operation.transpose()?.flatten();
    facts.failures = operation.map(|it| it.failures).unwrap_or_default().into();
    let round = round::next(&facts, desired, now);
    let etcd = etcd(&facts, &agents);
    let mut down = match record.active.shutdown() {
        Some(_) => Vec::new(),
        None => components::down(&components::lines(record, &agents, now)),
    };
    let stage = stage(record, &etcd);
    let outage = outage(&etcd);
    // A cluster that is forming or stopped is not expected to run its virtual IP and its proxies.
    let faults = match stage.or(outage).is_none() {
        true => faults::faults(&facts, desired),
        false => Vec::new(),
    };
    down.extend(
        faults
            .iter()
            .map(|it| availability::fault_reason(it, desired)),
    );
    let around = availability::surroundings(shared, &record.spec, desired, &agents);
    let mut survives = availability::live(&facts, desired, &around);
    if desired.control_planes().count() == 1
        && quorate_state::disclosure::has_application(&shared.store, &record.name)
    {
        availability::advise_customer(&mut survives);
    }
    let no_endpoint = faults.contains(&Fault::NoHolder)
        && layout::host(desired, &around.resolved) == Host::VirtualIp;
    let outage = outage.or(no_endpoint.then_some(Health::Unavailable));
    let mut nodes = nodes::node_statuses(record, &facts, &round, &agents, now);
    nodes::note_proxies(&mut nodes, &faults);
    let holders = faults::balancers_in(&facts, desired, Some(VirtualIpState::Holder));
    let mut load_balancers = load_balancers(record, &agents, now);
    for balancer in &mut load_balancers {
        balancer.holds_virtual_ip = holders.iter().any(|it| it.0 == balancer.node);
    }
    let stored = storage::view(&record.spec, &agents, now);
    let reported = conditions::Reported {
        record,
        desired,
        facts: &facts,
        round: &round,
        agents: &agents,
        faults: &faults,
        now,
    };
    let mut reported = reported.conditions(&etcd, &load_balancers);
    let cx = Inputs::new(&facts, desired, now);
    let mut volume_problems = problems::all(&Volumes::new(shared, record, cx, &agents));
    volume_problems.truncate(MAX_CONDITIONS);
    let findings = volume_problems.iter().cloned().map(problems::finding);
    let mut of_entrances = entrances::findings(record, &facts, &agents, now);
    of_entrances.truncate(MAX_CONDITIONS);
    let warnings = of_entrances
        .iter()
        .filter(|it| it.severity() == Severity::Warning);
    let entrance_problems = warnings.filter_map(|it| it.problem.clone()).collect();
    let findings = findings.chain(of_entrances);
    reported.extend(findings.map(|it| components::line(Category::Cluster, &record.name, it)));
    let checked = shared.checked.get(&record.id).unwrap_or_default();
    let mut failing = conditions::combine(record, reported.clone(), &checked);
    let health = stage.or(outage).unwrap_or(conditions::health(&failing));
    failing.retain(|line| stage.is_none() && !line.holds());
    failing.truncate(MAX_CONDITIONS);
    let status = ClusterStatus {
        conditions: failing,
        volume_problems,
        entrance_problems,
        published_ports: entrances::published_ports(record, desired),
        https: entrances::https(record),
        external_balancer: record.has_external_balancer(),
        ceph: storage::ceph(&record.spec, stored),
        fragile_workloads: storage::fragile_workloads(stored, desired),
        id: record.id.clone(),
        fenced_nodes: dead_nodes::fenced(record, now),
        name: record.name.clone(),
        distribution: record.spec.cluster.distribution,
        version: record.spec.cluster.version.clone(),
        endpoint: record.spec.cluster.endpoint.clone(),
        health: health.to_string(),
        nodes,
        etcd: Some(etcd),
        load_balancers,
        availability: Some(survives),
        virtual_ip: desired.virtual_ip.clone().unwrap_or_default(),
        certificates: certificates(shared, &agents),
        operation: record.operation.clone().unwrap_or_default(),
        membership: membership_line(
            &facts,
            &round.membership,
            record.active.shutdown().is_some(),
        ),
        waiting_on: [
            waiting_on(&facts, desired, &round, now),
            down,
            operations::key_rotation::describe::waits(record),
        ]
        .concat(),
        version_notes: versions::notes(record, &agents),
        postponed: unattended::describe(shared, &record.name),
        addons: components::addons(record, &agents, now),
        backups: super::restore_points::status(shared, record, facts.volumes.claims()),
        rehearsal: record.is_rehearsal(),
        joins: joins::describe(shared, record, desired, &facts)?,
        orphans: orphans::describe(record, &facts, desired, now),
        shutdown_unix: record
            .active
            .shutdown()
            .map_or(0, |shutdown| shutdown.since.unix()),
        own_certificates: Some(summary(&agents, now)),
    };
    Ok((status, reported))
}

/// Lists what the membership change, the active operation and the dead node policy wait for, and the pending retries. Expired certificates
/// come first, because they can block all of these.
fn waiting_on(
    facts: &Facts,
    desired: &DesiredState,
    round: &round::Round,
    now: Time,
) -> Vec<String> {
    let ended = renewal::expired(facts, desired).into_iter();
    let ended: Vec<WaitReason> = ended.map(WaitReason::CertificatesExpired).collect();
    let operation = desired.operation.as_ref().map(operations::of);
    let shown = operation.is_none_or(|it| it.shows_waits());
    let retries = facts.failures.iter().filter(|it| !it.is_exhausted());
    let retries: Vec<WaitReason> = retries
        .filter_map(|it| facts.backoff(it.kind, &it.subject, now))
        .collect();
    let mut lines: Vec<String> = ended
        .iter()
        .chain(round.membership.waits())
        .chain(round.operation.waits.iter().filter(|_| shown))
        .chain(&round.dead.waits)
        .chain(&retries)
        .map(ToString::to_string)
        .collect();
    // A blocked removal reports the same reason as its membership change.
    let mut seen = BTreeSet::new();
    lines.retain(|line| seen.insert(line.clone()));
    lines
}

fn membership_line(facts: &Facts, membership: &MembershipDecision, in_shutdown: bool) -> String {
    if in_shutdown {
        return String::new();
    }
    if let Some(change) = &facts.membership_lock {
        let kind = change.kind.noun();
        let node = &change.node;
        return format!("{kind} of {node} holds the membership lock");
    }
    // The fixed words are values of the JSON output (schema 1).
    match membership {
        MembershipDecision::Settled => "settled".into(),
        MembershipDecision::Running(kind, node) => {
            format!("{node}: {}", kind.properties().description)
        }
        MembershipDecision::Wait(reasons) if reasons.is_empty() => "not formed yet".into(),
        MembershipDecision::Wait(_) => "waits".into(),
        MembershipDecision::Begin(change, _) => format!("{} is next", change.node),
        MembershipDecision::Continue(_)
        | MembershipDecision::Complete(_)
        | MembershipDecision::Abandon(_)
        | MembershipDecision::Release(_) => "under way".into(),
    }
}

/// The health of a cluster that is not expected to work, such as one that is forming or stopped.
fn stage(record: &ClusterRecord, etcd: &EtcdStatus) -> Option<Health> {
    let is_first = record.operation.is_some() && record.formation == Formation::New;
    let is_forming = record.bootstrap_node.is_none() || (is_first && etcd.voters == 0);
    let of_operation = operations::current(record).and_then(|operation| operation.health(record));
    of_operation.or(is_forming.then_some(Health::Forming))
}

fn outage(etcd: &EtcdStatus) -> Option<Health> {
    match etcd.known {
        true => (etcd.failure_tolerance < 0).then_some(Health::Unavailable),
        false => Some(Health::Unknown),
    }
}

fn etcd(facts: &Facts, agents: &AgentStates) -> EtcdStatus {
    let MemberList::Known(members) = &facts.etcd.list else {
        return EtcdStatus::default();
    };
    let voters = facts.voters();
    let healthy = safety::healthy_voters(members);
    let known = members.iter().filter_map(|m| m.health.known());
    let newest = known.map(|h| h.applied).max().unwrap_or(0);
    EtcdStatus {
        known: true,
        voters: voters as u32,
        healthy_voters: healthy as u32,
        learners: (members.len() - voters) as u32,
        quorum: quorum::quorum(voters) as u32,
        failure_tolerance: quorum::tolerance(voters, healthy) as i32,
        members: members
            .iter()
            .map(|member| etcd_row(member, newest, agents))
            .collect(),
    }
}

fn etcd_row(member: &Member, newest: u64, agents: &AgentStates) -> EtcdRow {
    let name = member.name.clone().unwrap_or_default();
    let view = agents.get(&name).and_then(AgentState::etcd);
    let mut row = EtcdRow {
        id: member.id,
        name,
        peer_url: member.peer_url.clone(),
        learner: member.learner,
        healthy: safety::healthy_voters(std::slice::from_ref(member)) == 1,
        version: view.map(|etcd| etcd.version.clone()).unwrap_or_default(),
        ..EtcdRow::default()
    };
    match &member.health {
        Observed::Unknown if member.started() => row.detail = "not reported by its agent".into(),
        Observed::Unknown => row.detail = "not started".into(),
        Observed::Known(health) => {
            row.leader = health.leader == member.id;
            row.term = health.term;
            row.applied_index = health.applied;
            row.lag = newest.saturating_sub(health.applied);
            row.db_size = health.db_size;
            row.alarms = health.alarms.join(",");
        }
    }
    row
}

fn load_balancers(
    record: &ClusterRecord,
    agents: &AgentStates,
    now: Time,
) -> Vec<LoadBalancerStatus> {
    record
        .spec
        .balancers()
        .map(|node| {
            let agent = agents.get(&node.config.name);
            let fresh = agent.filter(|agent| pace::is_reporting(agent, now));
            let view = fresh.and_then(|a| a.report.as_ref()?.load_balancer.clone());
            let detail = match (&view, fresh) {
                (Some(view), _) if view.running || view.problem.is_some() => {
                    view.problem.clone().unwrap_or_default().what
                }
                (Some(_), _) | (None, Some(_)) => "not configured yet".into(),
                (None, None) => "its agent is not reporting".into(),
            };
            let view = view.unwrap_or_default();
            LoadBalancerStatus {
                node: node.config.name.clone(),
                running: view.running,
                backends: view.backends,
                detail,
                holds_virtual_ip: false,
            }
        })
        .collect()
}

/// The agents' certificates, soonest expiry first. They renew automatically, so one that expires soon means that its agent is offline.
fn certificates(shared: &Shared, agents: &AgentStates) -> Vec<CertificateStatus> {
    let mut certificates: Vec<CertificateStatus> = agents
        .values()
        .filter_map(|agent| {
            let record = shared.store.read::<NodeRecord>(&Key::node(&agent.node_id));
            let record = record.ok().flatten()?;
            Some(CertificateStatus {
                owner: agent.name.clone(),
                name: "agent".to_owned(),
                expires_unix: record.certificate_expires_unix,
            })
        })
        .collect();
    certificates.sort_by_key(|certificate| certificate.expires_unix);
    certificates.truncate(MAX_CERTIFICATES);
    certificates
}
