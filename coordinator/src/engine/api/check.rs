//! `quorate check`: asks every node to check itself, and adds what only the coordinator can see.

mod pod_network;
#[cfg(test)]
mod tests;

use super::endpoint;
use super::status::{self, dead_nodes};
use crate::clock;
use crate::engine::agents::AgentState;
use crate::engine::execute::{orders, snapshots};
use crate::engine::observe::{Observation, components, versions};
use crate::engine::operations::Operation;
use crate::engine::shared::Shared;
use crate::engine::state::{ClusterRecord, desired};
use crate::spec::{apt, kubelet_names};
use quorate_planner::controllers::virtual_ip;
use quorate_planner::model::{DesiredNode, DesiredState, Facts, VirtualIpState};
use quorate_planner::operations::renewal;
use quorate_proto::check::{fatal, ok, warning};
use quorate_proto::kubeadm::node_endpoint;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::task::JoinSet;

/// A node's checks time out sooner than this, so a slower answer means that the node is unhealthy.
const CHECK_SECONDS: u32 = 20;
/// High enough that ten thousand nodes finish before the CLI times out, even if each takes its full time.
const MAX_CONCURRENT_CHECKS: usize = 2_048;

/// Checks the nodes of all clusters concurrently, and returns the results in cluster file order.
pub async fn check(shared: &Arc<Shared>, name: &str) -> Result<CheckResponse, Problem> {
    let mut parts: Vec<Vec<CheckLine>> = Vec::new();
    let mut tasks = JoinSet::new();
    let mut answers = Vec::new();
    for record in &shared.clusters_named(name)? {
        let line = |finding| components::line(Category::Cluster, &record.name, finding);
        // A cluster that is stopped or still starting is not expected to be healthy.
        if let Some(problem) = record.active.shutdown().and_then(|it| it.conflict(record)) {
            parts.push(vec![line(warning(CheckName::Stopped, problem))]);
            continue;
        }
        let findings = cluster_findings(shared, record)?;
        parts.push(findings.into_iter().map(line).collect());
        let agents = shared.agents_of(record);
        let voters = voters(&agents);
        let components = components::lines(record, &agents, shared.now());
        let (cluster_components, node_components): (Vec<_>, Vec<_>) = components
            .into_iter()
            .partition(|it| it.category.parse() == Ok(Category::Cluster));
        parts.push(cluster_components);
        let reviewer = serving_control_plane(record, &agents);
        let location = parts.len();
        let lines = pod_network::check(Arc::clone(shared), ClusterRecord::clone(record));
        tasks.spawn(async move { (location, lines.await) });
        parts.push(Vec::new());
        for node in &record.spec.nodes {
            if tasks.len() >= MAX_CONCURRENT_CHECKS {
                answers.extend(tasks.join_next().await.and_then(Result::ok));
            }
            let voter = voters.contains(&node.peer_url());
            let name = &node.config.name;
            let serving = (reviewer == Some(name)).then(|| kubelet_names::approval(&record.spec));
            let check = Action::Check(Check {
                voter,
                serving,
                ..Check::default()
            });
            let order = orders::standalone(shared, record, name, CHECK_SECONDS, check);
            let location = parts.len();
            let lines = check_node(Arc::clone(shared), name.clone(), order);
            let reported = node_components.iter().filter(|it| it.node == *name);
            let reported = reported.cloned().collect();
            tasks.spawn(async move { (location, with_reported(lines.await, reported)) });
            parts.push(Vec::new());
        }
    }
    while let Some(answer) = tasks.join_next().await {
        answers.extend(answer.ok());
    }
    for (location, lines) in answers {
        parts[location] = lines;
    }
    let lines = parts.into_iter().flatten().collect();
    Ok(CheckResponse { lines })
}

fn serving_control_plane<'a>(
    record: &'a ClusterRecord,
    agents: &BTreeMap<String, AgentState>,
) -> Option<&'a String> {
    let serves = |name: &&String| {
        let agent = agents.get(*name).filter(|it| it.connected);
        let kube = agent.and_then(|it| it.report.as_ref()?.kube.as_ref());
        kube.is_some_and(|it| it.api_ready)
    };
    record.spec.members().map(|it| &it.config.name).find(serves)
}

/// Adds the component findings from a node's last report, unless the live check has a finding with the same name.
fn with_reported(mut lines: Vec<CheckLine>, reported: Vec<CheckLine>) -> Vec<CheckLine> {
    let name = |line: &CheckLine| line.finding.as_ref().map(|it| it.name.clone());
    for line in reported {
        if !lines.iter().any(|it| name(it) == name(&line)) {
            lines.push(line);
        }
    }
    lines
}

/// The peer URLs of etcd's voters, from the newest member list. The list need not be linearizable, because the check matters most when
/// quorum is lost.
pub fn voters(agents: &BTreeMap<String, AgentState>) -> BTreeSet<String> {
    let agents = agents.values().filter(|agent| agent.connected);
    let views = agents.filter_map(|agent| agent.report.as_ref()?.etcd.as_ref());
    let listing = views.filter(|view| !view.members.is_empty());
    let newest = listing.max_by_key(|view| view.applied_index);
    let members = newest.into_iter().flat_map(|view| &view.members);
    members
        .filter(|member| !member.learner)
        .flat_map(|member| member.peer_urls.iter().cloned())
        .collect()
}

async fn check_node(shared: Arc<Shared>, node: String, order: Order) -> Vec<CheckLine> {
    let findings = match shared.query(&node, order).await {
        Err(problem) => vec![fatal(CheckName::Agent, problem)],
        Ok(done) => {
            let result = done.result.unwrap_or_default();
            let mut findings = vec![passed(CheckName::Agent)];
            findings.extend(result.findings);
            findings.extend(result.problem.map(|it| fatal(CheckName::Check, it)));
            findings
        }
    };
    let line = |finding| components::line(Category::Node, &node, finding);
    findings.into_iter().map(line).collect()
}

fn passed(name: CheckName) -> Finding {
    Finding::new(name, Severity::Ok, None)
}

fn cluster_findings(shared: &Shared, record: &ClusterRecord) -> Result<Vec<Finding>, Problem> {
    let status = status::cluster_status(shared, record, &desired::desired_state(record))?;
    let mut findings = vec![quorum_finding(record, &status.etcd.unwrap_or_default())];
    findings.extend(status.load_balancers.iter().map(balancer_finding));
    let Observation { desired, facts, .. } = Observation::of(shared, record)?;
    findings.extend(virtual_ip_finding(&facts, &desired));
    findings.extend(standby_findings(&facts, &desired));
    findings.extend(expiry_findings(record, &facts, &desired));
    for problem in dead_nodes::findings(record, &shared.agents_of(record)) {
        findings.push(warning(CheckName::DeadNodes, problem));
    }
    if status.orphans.is_empty() {
        findings.push(passed(CheckName::Orphans));
    }
    for orphan in status.orphans {
        findings.push(warning(CheckName::Orphans, orphan));
    }
    if let Some(problem) = versions::support_ended(&record.spec, shared.now()) {
        const NAME: CheckName = CheckName::ReleaseSupport;
        let severity = match record.spec.ignores(NAME) {
            true => Severity::Ignored,
            false => Severity::Warning,
        };
        findings.push(Finding::new(NAME, severity, Some(problem)));
    }
    let (severity, overdue) = snapshots::overdue(shared, record).unzip();
    let severity = severity.unwrap_or(Severity::Ok);
    findings.push(Finding::new(CheckName::Snapshots, severity, overdue));
    findings.extend(
        status
            .backups
            .map(|it| super::backups::finding(record, &it, shared.now_ms())),
    );
    let key = apt::key_expiry(record.spec.apt.as_ref(), clock::unix().unsigned_abs());
    findings.extend(key.map(|(severity, it)| Finding::new(CheckName::AptKey, severity, Some(it))));
    findings.extend(endpoint_findings(shared, record)?);
    for notice in shared.store.notices() {
        let problem = Problem::new(Code::StoreNotice, notice).at("the coordinator's state");
        findings.push(warning(CheckName::Store, problem));
    }
    Ok(findings)
}

fn quorum_finding(record: &ClusterRecord, etcd: &EtcdStatus) -> Finding {
    if !etcd.known {
        let member = record.spec.etcd_members().next();
        let member = member.map_or("NODE", |node| &node.config.name);
        let what = "no etcd member returns a linearizable member list";
        let problem = Problem::new(Code::EtcdUnknown, what)
            .because("quorum is lost, or no etcd member has a connected agent")
            .next(format!("quorate nodes; quorate logs {member} etcd"));
        return fatal(CheckName::EtcdQuorum, problem);
    }
    let (name, healthy, voters) = (&record.name, etcd.healthy_voters, etcd.voters);
    if healthy >= voters {
        return passed(CheckName::EtcdQuorum);
    }
    let spare = etcd.failure_tolerance.max(0);
    let what = format!("{healthy} of {voters} voters are healthy; {spare} more may fail");
    let problem = Problem::new(Code::EtcdDegraded, what)
        .because("an etcd member is down, unreachable or still starting")
        .next(format!("find the unhealthy member: quorate status {name}"));
    match etcd.failure_tolerance >= 0 {
        true => warning(CheckName::EtcdQuorum, problem),
        false => fatal(CheckName::EtcdQuorum, problem),
    }
}

fn balancer_finding(balancer: &LoadBalancerStatus) -> Finding {
    if balancer.running {
        return passed(CheckName::LoadBalancer);
    }
    let node = &balancer.node;
    let what = format!("the load balancer on {node} is not running");
    let problem = Problem::new(Code::LoadBalancerDown, what)
        .at(node)
        .because(&balancer.detail)
        .next(format!("quorate logs {node} haproxy"));
    fatal(CheckName::LoadBalancer, problem)
}

/// Control planes with expired certificates. These can cause other findings, such as an unknown etcd state.
fn expiry_findings(record: &ClusterRecord, facts: &Facts, desired: &DesiredState) -> Vec<Finding> {
    let found = renewal::expired(facts, desired).into_iter().map(|node| {
        let what =
            format!("the certificates of {node} have expired, so clients cannot connect to it");
        let problem = Problem::new(Code::CertificatesEnded, what)
            .at(node.0)
            .because(
                "they were not renewed because the coordinator or the node's agent was offline",
            )
            .next(format!(
                "quorate certificates renew --cluster {}",
                record.name
            ));
        fatal(CheckName::Certificates, problem).with_cure(Cure::RenewCertificates)
    });
    found.collect()
}

fn virtual_ip_finding(facts: &Facts, desired: &DesiredState) -> Option<Finding> {
    let address = desired.virtual_ip.as_ref()?;
    let holders = virtual_ip::holders(facts, desired).into_iter();
    let holders: Vec<String> = holders.map(|it| it.name.0.clone()).collect();
    let name = CheckName::VirtualIP;
    Some(match &holders[..] {
        [] => fatal(name, Problem::unheld_virtual_ip(address)),
        [one] => ok(name, format!("{one} holds {address}")),
        [_, _, ..] => fatal(name, Problem::split_virtual_ip(address, &holders)),
    })
}

/// The load balancers that could not take over the virtual IP.
fn standby_findings(facts: &Facts, desired: &DesiredState) -> Vec<Finding> {
    let finding = |node: &DesiredNode| {
        let (address, name) = (desired.virtual_ip.as_ref()?, &node.name);
        let balancer = facts.node(name).balancer.known().filter(|it| it.running)?;
        let problem = Problem::new(Code::KeepalivedFailed, format!("{name} cannot take over {address}"))
            .at(&name.0)
            .because("keepalived is not running, or its interface is down or was renamed")
            .next(format!("it is configured again in the background, or at once by an apply; if this warning stays: quorate logs {name} keepalived"));
        (balancer.virtual_ip == VirtualIpState::Off).then(|| warning(CheckName::VirtualIP, problem))
    };
    desired.balancers().filter_map(finding).collect()
}

/// Counts the current endpoint references, and reports the other references and any certificate that lacks a SAN.
fn endpoint_findings(shared: &Shared, record: &ClusterRecord) -> Result<Vec<Finding>, Problem> {
    let response = endpoint::show(shared, &record.name)?;
    let repair = format!("quorate endpoint repair --cluster {}", record.name);
    let mut findings = Vec::new();
    let states = response.references.iter().filter_map(|it| it.state());
    let current = states.filter(|it| *it == ReferenceState::InLine).count();
    if current > 0 {
        let endpoint = desired::address(node_endpoint(&record.spec.cluster).as_ref());
        let what = format!("{current} endpoint references point to {endpoint}");
        let inventory = Some(Problem::new(Code::EndpointInLine, what));
        findings.push(Finding::new(CheckName::Endpoint, Severity::Ok, inventory));
    }
    let found = |it| reference_finding(it, &record.name, &repair);
    findings.extend(response.references.iter().filter_map(found));
    let known = response.members.iter().filter(|it| it.known);
    for member in known.filter(|it| !it.missing.is_empty()) {
        let missing = member.missing.join(", ");
        let what = format!("the serving certificate lacks these SANs: {missing}");
        let problem = Problem::new(Code::EndpointNameMissing, what)
            .at(member.node.clone())
            .because("it was changed by hand, or restored from an older copy")
            .next(repair.clone());
        findings.push(warning(CheckName::Endpoint, problem).with_cure(Cure::RepairEndpoint));
    }
    if findings.is_empty() {
        findings.push(passed(CheckName::Endpoint));
    }
    Ok(findings)
}

/// The finding for a reference that is not current. An unmanaged one may belong to another cluster, so it is listed without a warning.
fn reference_finding(
    reference: &EndpointRefStatus,
    cluster: &str,
    repair: &str,
) -> Option<Finding> {
    let describe = || format!("{} points to {:?}", reference.location, reference.value);
    let (severity, problem) = match reference.state() {
        Some(ReferenceState::Stray) => (
            Severity::Warning,
            Problem::new(Code::EndpointStray, describe())
                .because("it was changed by hand, or restored from an older copy")
                .next(repair),
        ),
        Some(ReferenceState::Unknown) => (
            Severity::Warning,
            Problem::new(
                Code::EndpointUnknown,
                "the node's endpoint references are unknown",
            )
            .because("its agent is disconnected, or older than the coordinator")
            .next(&reference.next),
        ),
        Some(ReferenceState::Outside) if !reference.next.is_empty() => (
            Severity::Ok,
            Problem::new(Code::EndpointOutside, describe()).next(&reference.next),
        ),
        _ => return None,
    };
    let at = match reference.node.as_str() {
        "" => cluster,
        node => node,
    };
    let problem = problem.at(at);
    let finding = Finding::new(CheckName::Endpoint, severity, Some(problem));
    Some(match reference.state() == Some(ReferenceState::Stray) {
        true => finding.with_cure(Cure::RepairEndpoint),
        false => finding,
    })
}
