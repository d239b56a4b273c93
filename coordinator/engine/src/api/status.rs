//! `quorate status`: the diagnosis of a cluster, beside tables of the facts that the planner decides on.

pub mod cache;
mod nodes;
#[cfg(test)]
mod tests;

use super::diagnosis::Gathered;
use super::{Engine, entrances};
use crate::agents::{AgentState, AgentStates};
use crate::controllers::unattended;
use crate::observe::certificates::summary;
use crate::observe::{availability, storage, versions};
use crate::operations;
use crate::pagination;
use crate::shared::Shared;
use cache::CachedStatus;
use quorate_access::auth::NodeRecord;
use quorate_planner::diagnosis::Diagnosis;
use quorate_planner::model::{
    DesiredState, Facts, Member, MemberList, MembershipDecision, Observed, WaitReason,
};
use quorate_planner::operations::renewal;
use quorate_planner::safety::{self, quorum};
use quorate_proto::v1::*;
use quorate_state::{ClusterRecord, disclosure, unknown_cluster};
use quorate_store::{Key, Kind, Prefix};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many certificates are shown, soonest expiry first. `quorate certificates` lists all of them.
const MAX_CERTIFICATES: usize = 20;
/// The most findings in each list of a status.
const MAX_LISTED: usize = 100;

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

    /// The status of each node of a cluster, by name.
    pub fn node_statuses(
        &self,
        cluster: &str,
    ) -> Result<BTreeMap<String, ClusterNodeStatus>, Problem> {
        let status = self.cached_or_build(cluster)?;
        let nodes = status.iter().flat_map(|status| &status.1);
        Ok(nodes.map(|it| (it.name.clone(), it.clone())).collect())
    }

    /// The status of one cluster as of now, and its diagnosis.
    pub fn assess(&self, cluster: &str) -> Result<(ClusterStatus, Diagnosis), Problem> {
        let cached = self.shared.cached_cluster(cluster)?;
        let cached = cached.ok_or_else(|| unknown_cluster(cluster))?;
        assess(&self.shared, &cached.record, &cached.desired)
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
        let (status, _) = assess(shared, &cached.record, &cached.desired)?;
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

pub fn assess(
    shared: &Shared,
    record: &ClusterRecord,
    desired: &DesiredState,
) -> Result<(ClusterStatus, Diagnosis), Problem> {
    let seen = Gathered::of(shared, record, desired)?;
    let diagnosis = seen.diagnose(&shared.checked.get(&record.id).unwrap_or_default());
    Ok((describe(shared, &seen, &diagnosis), diagnosis))
}

fn describe(shared: &Shared, seen: &Gathered<'_>, diagnosis: &Diagnosis) -> ClusterStatus {
    let (record, desired) = (seen.record, seen.desired);
    let (facts, agents, now) = (&seen.facts, &seen.agents, seen.now);
    let shutdown = record.active.shutdown();
    let mut survives = availability::live(facts, desired, &seen.around);
    if desired.control_planes().count() == 1
        && disclosure::has_application(&shared.store, &record.name)
    {
        availability::advise_customer(&mut survives);
    }
    ClusterStatus {
        id: record.id.clone(),
        name: record.name.clone(),
        distribution: record.spec.cluster.distribution,
        version: record.spec.cluster.version.clone(),
        endpoint: record.spec.cluster.endpoint.clone(),
        nodes: nodes::node_statuses(seen, diagnosis),
        etcd: Some(etcd(facts, agents)),
        load_balancers: seen.balancers.clone(),
        virtual_ip: desired.virtual_ip.clone().unwrap_or_default(),
        published_ports: entrances::published_ports(record, desired),
        https: entrances::https(record),
        external_balancer: record.has_external_balancer(),
        ceph: storage::ceph(&record.spec, storage::view(&record.spec, agents, now)),
        availability: Some(survives),
        certificates: certificates(shared, agents),
        own_certificates: Some(summary(agents, now)),
        operation: record.operation.clone().unwrap_or_default(),
        membership: membership_line(facts, &seen.round.membership, shutdown.is_some()),
        waiting_on: waiting_on(seen),
        version_notes: versions::notes(record, agents),
        postponed: unattended::describe(shared, &record.name),
        backups: seen.backups.clone(),
        shared_claims: shared_claims(facts),
        rehearsal: record.is_rehearsal(),
        shutdown_unix: shutdown.map_or(0, |shutdown| shutdown.since.unix()),
        ..findings(diagnosis, &record.name)
    }
}

fn shared_claims(facts: &Facts) -> Vec<SharedClaim> {
    let claims = facts.volumes.claims().iter().filter(|it| it.is_shared);
    let shared = claims.filter_map(|claim| {
        Some(SharedClaim {
            claim: claim.name.clone(),
            node: claim.node.clone()?.0,
        })
    });
    shared.take(MAX_LISTED).collect()
}

/// The fields that are views of the diagnosis.
fn findings(diagnosis: &Diagnosis, cluster: &str) -> ClusterStatus {
    let problems = |kinds: &[CheckName], severities: &[Severity]| {
        let all = kinds.iter().flat_map(|kind| diagnosis.of_kind(*kind));
        let listed = all.filter(|it| severities.contains(&it.severity));
        Vec::from_iter(listed.filter_map(|it| it.problem.clone()).take(MAX_LISTED))
    };
    let warnings = |kinds: &[CheckName]| problems(kinds, &[Severity::Warning]);
    let conditions = diagnosis.conditions().take(MAX_LISTED);
    let addons = diagnosis.of_kind(CheckName::AddonHealth).map(|it| Finding {
        name: it.id.object.clone(),
        ..it.to_wire()
    });
    ClusterStatus {
        health: diagnosis.health.to_string(),
        conditions: conditions.map(|it| it.to_line(cluster)).collect(),
        addons: addons.collect(),
        volume_problems: problems(&[CheckName::Volumes], &[Severity::Fatal, Severity::Warning]),
        entrance_problems: warnings(&[CheckName::LoadBalancerService, CheckName::HTTPS]),
        warnings: warnings(&[
            CheckName::DiskSpace,
            CheckName::Certificate,
            CheckName::Licence,
            CheckName::Notifications,
        ]),
        orphans: warnings(&[CheckName::Orphans]),
        joins: warnings(&[CheckName::JoinRequest]),
        fragile_workloads: warnings(&[CheckName::FragileWorkloads]),
        fenced_nodes: warnings(&[CheckName::Fenced]),
        ..ClusterStatus::default()
    }
}

/// Lists what the membership change, the active operation and the dead node policy wait for, and the pending retries. Expired certificates
/// come first, because they can block all of these.
fn waiting_on(seen: &Gathered<'_>) -> Vec<String> {
    let (facts, desired, round, now) = (&seen.facts, seen.desired, &seen.round, seen.now);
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
        .chain(operations::key_rotation::describe::waits(seen.record))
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
