//! Runs the nodes' own checks and the trial, remembers what fails, and repeats that until it passes.

use super::{entrances, pod_network, stored};
use crate::agents::AgentStates;
use crate::api::status;
use crate::api::status::conditions::passed;
use crate::execute::orders;
use crate::observe::components;
use crate::shared::Shared;
use crate::shared::checked::Checked;
use quorate_proto::check::fatal;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_spec::kubelet_names;
use quorate_state::ClusterRecord;
use quorate_text::names::is_listed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Allows for a busy node whose probes of etcd, the API and its peers all time out. The trial's limits come on top of this one.
const CHECK_SECONDS: u32 = 30;
/// High enough that ten thousand nodes finish before the CLI times out, even if each takes its full time.
const MAX_CONCURRENT_CHECKS: usize = 2_048;
/// The shortest and the longest pause before a failed check is repeated.
const NODE_PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));
const TRIAL_PAUSE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));

/// Runs the checks of a cluster. Unless `with_pods` is set, the failures of the last trial are kept.
pub async fn check(shared: &Arc<Shared>, record: &ClusterRecord, with_pods: bool) -> Checked {
    let checked = run(shared, record, None, with_pods).await;
    ensure_followed(shared, record);
    checked
}

/// Takes over the failures that an earlier coordinator has stored.
pub fn resume(shared: &Arc<Shared>, record: &ClusterRecord) {
    if let Some(checked) = stored::load(shared, &record.name, &record.id) {
        shared.checked.set(&record.id, checked);
        ensure_followed(shared, record);
    }
}

fn ensure_followed(shared: &Arc<Shared>, record: &ClusterRecord) {
    let mut is_new = false;
    shared.checked.update(&record.id, |known| {
        is_new = !known.is_followed && known.lines().next().is_some();
        known.is_followed |= is_new;
    });
    if is_new {
        shared.spawn(follow(
            Arc::clone(shared),
            record.name.clone(),
            record.id.clone(),
        ));
    }
}

/// Pauses for half as long as the cluster has been unchanged, so that a mended fault clears soon and a lasting one costs little.
async fn follow(shared: Arc<Shared>, name: String, id: String) {
    let [mut changed, mut asked, mut tried] = [Instant::now(); 3];
    let mut last = None;
    loop {
        sleep(NODE_PAUSE.0).await;
        let cached = shared.cached_cluster(&name).ok().flatten();
        let Some(cached) = cached
            .filter(|cached| cached.record.id == id && cached.record.active.shutdown().is_none())
        else {
            shared.checked.remove(&id);
            return stored::save(&shared, &name, &id).await;
        };
        let record = &cached.record;
        let mut known = Checked::default();
        shared.checked.update(&id, |stored| {
            stored
                .nodes
                .retain(|node, _| record.spec.node(node).is_some());
            stored.retain_trial(|line| {
                line.node == record.name || record.spec.node(&line.node).is_some()
            });
            let has_failures = stored.lines().next().is_some();
            stored.is_followed = has_failures;
            known = stored.clone();
        });
        stored::save(&shared, &name, &id).await;
        if !known.is_followed {
            return;
        }
        let failing = status::cluster_status(&shared, record, &cached.desired)
            .unwrap_or_default()
            .conditions;
        let state = Some((
            record.operation.clone(),
            BTreeSet::from_iter(failing.iter().map(CheckLine::key)),
        ));
        if state != last {
            (last, changed) = (state, Instant::now());
        }
        let is_due = |since: Instant, (least, most): (Duration, Duration)| {
            since.elapsed() >= (changed.elapsed() / 2).clamp(least, most)
        };
        // Pods would get in the way of a drain, and prove nothing while the cause of their failure lasts.
        let is_explained = |line: &CheckLine| {
            failing
                .iter()
                .any(|other| !other.caused_by.is_empty() && other.key() == line.key())
        };
        let with_pods = record.operation.is_none()
            && is_due(tried, TRIAL_PAUSE)
            && !known.trial.iter().all(is_explained);
        if with_pods || is_due(asked, NODE_PAUSE) {
            run(&shared, record, Some(&known), with_pods).await;
            asked = Instant::now();
            tried = if with_pods { asked } else { tried };
        }
    }
}

/// Runs the checks and records the result. If `only` is given, it asks only the nodes that have failed in that earlier result.
async fn run(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    only: Option<&Checked>,
    with_pods: bool,
) -> Checked {
    // A node times its disk and its components, which starting pods would disturb.
    let nodes = check_nodes(shared, record, only).await;
    let mut trial = None;
    if with_pods {
        // A visit reaches an application's pods, so it is as rare as the trial.
        let (of_pods, of_entrances) = tokio::join!(
            pod_network::check(Arc::clone(shared), record.clone()),
            Box::pin(entrances::check(shared, record))
        );
        trial = Some([of_pods, of_entrances].concat());
    }
    let agents = shared.agents_of(record);
    let failed =
        |lines: &[CheckLine]| Vec::from_iter(lines.iter().filter(|line| !line.holds()).cloned());
    let mut checked = Checked::default();
    shared.checked.update(&record.id, |known| {
        let mut shown = nodes;
        for (node, lines) in &mut shown {
            // The reports show that an agent is away, and its return must clear that at once.
            match agents.get(node).is_some_and(|agent| agent.connected) {
                true => *known.nodes.entry(node.clone()).or_default() = failed(lines),
                false => lines.extend(
                    known
                        .nodes
                        .get(node)
                        .into_iter()
                        .flatten()
                        .filter(|line| line.check() != Some(CheckName::Agent))
                        .cloned(),
                ),
            }
        }
        known.nodes.retain(|_, lines| !lines.is_empty());
        known.age_trial();
        if let Some(lines) = &mut trial {
            let ignored = &record.spec.cluster.ignore_preflight_errors;
            known.retain_trial(|failure| stands(failure, lines, ignored));
            known.fresh = failed(lines).len();
            lines.append(&mut known.trial);
            known.trial = failed(lines);
            known.refuted = refuted(
                components::node_findings(record, &agents, shared.now()),
                lines,
            );
        }
        checked = Checked {
            nodes: shown,
            trial: trial.unwrap_or_else(|| known.trial.clone()),
            ..known.clone()
        };
    });
    stored::save(shared, &record.name, &record.id).await;
    shared.status_events.notify_changed(&record.name);
    checked
}

/// Whether an earlier failure outlasts a trial, because the trial did not get to that check on that node.
pub fn stands(failure: &CheckLine, trial: &[CheckLine], ignored: &[String]) -> bool {
    let Some(check) = failure.check().filter(|_| failure.truth() == Some(false)) else {
        return false;
    };
    // A trial has a line for each entrance that is left.
    if check == CheckName::Entrance {
        let name = |line: &CheckLine| line.finding.as_ref().map(|it| it.name.clone());
        let mut lines = trial.iter().filter(|line| name(line) == name(failure));
        return lines.any(|line| line.has_code(&[Code::Untried]));
    }
    let is_verdict = |line: &CheckLine| line.truth().is_some() && !line.has_code(&[Code::Untried]);
    let verdicts = Vec::from_iter(
        trial
            .iter()
            .filter(|line| line.check() == Some(check) && is_verdict(line)),
    );
    // A pod whose image cannot be pulled still has its network.
    let has_network =
        |line: &CheckLine| check != CheckName::PodLogs && line.reason() == Some(Reason::ImagePull);
    let is_obstacle = |line: &CheckLine| {
        line.check() == Some(check)
            || line.check() == Some(CheckName::PodNetwork)
            || (line.check() == Some(CheckName::PodStart) && !has_network(line))
    };
    let is_skipped = failure.category.parse() == Ok(Category::Node)
        && trial.iter().any(|line| {
            line.node == failure.node && line.severity() != Severity::Ok && is_obstacle(line)
        });
    (verdicts.is_empty() || is_skipped)
        && !verdicts.iter().any(|line| line.node == failure.node)
        && !is_listed(ignored, check)
}

fn failures(findings: &[Finding], check: CheckName) -> impl Iterator<Item = &Finding> {
    let has_failed =
        move |finding: &&Finding| finding.name == check && finding.severity() == Severity::Fatal;
    findings.iter().filter(has_failed)
}

fn refuted(reported: &[Finding], trial: &[CheckLine]) -> BTreeSet<String> {
    let starts_pods = |node: &str| {
        let is_about = |line: &&CheckLine| {
            line.check() == Some(CheckName::PodStart)
                && (line.node == node || line.category.parse() == Ok(Category::Cluster))
        };
        trial
            .iter()
            .filter(is_about)
            .map(|line| line.severity() == Severity::Ok)
            .min()
            == Some(true)
    };
    failures(reported, CheckName::PodStart)
        .filter_map(|finding| finding.problem.as_ref())
        .filter(|problem| starts_pods(&problem.r#where))
        .map(|problem| problem.what.clone())
        .collect()
}

async fn check_nodes(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    only: Option<&Checked>,
) -> BTreeMap<String, Vec<CheckLine>> {
    let agents = shared.agents_of(record);
    let voters = voters(&agents);
    let reviewer = serving_control_plane(record, &agents);
    let reported = components::node_findings(record, &agents, shared.now());
    let full_disks = Vec::from_iter(
        failures(reported, CheckName::NodePressure)
            .filter(|finding| finding.reason() == Some(Reason::DiskPressure))
            .filter_map(|finding| finding.problem.as_ref()),
    );
    let mut tasks = JoinSet::<(String, Vec<CheckLine>)>::new();
    let mut answers = BTreeMap::<String, Vec<CheckLine>>::new();
    for node in &record.spec.nodes {
        let name = node.config.name.clone();
        if only.is_some_and(|known| !known.nodes.contains_key(&name)) {
            continue;
        }
        if tasks.len() >= MAX_CONCURRENT_CHECKS {
            answers.extend(tasks.join_next().await.and_then(Result::ok));
        }
        let check = Action::Check(Check {
            voter: voters.contains(&node.peer_url()),
            serving: (reviewer == Some(&name)).then(|| kubelet_names::approval(&record.spec)),
            disk_pressure: full_disks
                .iter()
                .copied()
                .find(|problem| problem.r#where == name)
                .cloned(),
            ..Check::default()
        });
        let order = orders::standalone(shared, record, &name, CHECK_SECONDS, check);
        let lines = check_node(Arc::clone(shared), name.clone(), order);
        tasks.spawn(async move { (name, lines.await) });
    }
    answers.extend(tasks.join_all().await);
    answers
}

fn serving_control_plane<'a>(
    record: &'a ClusterRecord,
    agents: &AgentStates,
) -> Option<&'a String> {
    let serves = |name: &&String| {
        let agent = agents.get(*name).filter(|it| it.connected);
        let kube = agent.and_then(|it| it.kube());
        kube.is_some_and(|it| it.api_ready)
    };
    record.spec.members().map(|it| &it.config.name).find(serves)
}

/// The peer URLs of etcd's voters, from the newest member list. The list need not be linearizable, because the check matters most when
/// quorum is lost.
pub fn voters(agents: &AgentStates) -> BTreeSet<String> {
    let agents = agents.values().filter(|agent| agent.connected);
    let views = agents.filter_map(|agent| agent.etcd());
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
