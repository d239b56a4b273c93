//! The trial of `quorate check`: a control plane starts a pod on each node, and each node's agent uses the network from inside its pod.

mod blame;

use crate::execute::query;
use crate::observe::Observation;
use crate::shared::Shared;
use blame::Answers;
use quorate_planner::health::api_control_plane;
use quorate_planner::model::NodeName;
use quorate_proto::check::{untried, warning};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_state::ClusterRecord;
use quorate_text::names::is_listed;
use std::sync::Arc;
use tokio::task::JoinSet;

/// Each node connects to this many others, so the work in a larger cluster grows only with its size.
const MAX_PEERS: usize = 64;
/// The Job controller starts no more pods within [`START_SECONDS`].
const MAX_NODES: usize = 150;
/// How long the trial's pods may take to start. With two probes and the end, the trial stays below the three minutes for which the CLI waits.
const START_SECONDS: u32 = 85;
/// A probe and the end take a few seconds each.
const STAGE_SECONDS: u32 = 20;

#[derive(Clone)]
struct Trial {
    shared: Arc<Shared>,
    record: Arc<ClusterRecord>,
}

pub async fn check(shared: Arc<Shared>, record: ClusterRecord) -> Vec<CheckLine> {
    if !record.spec.has_kubernetes() {
        return Vec::new();
    }
    let record = Arc::new(record);
    let trial = Trial {
        shared,
        record: Arc::clone(&record),
    };
    // In a task of its own, the trial removes its pods even if the caller has gone.
    let ended = tokio::spawn(trial.run()).await;
    let ended =
        ended.unwrap_or_else(|error| Err(Problem::new(Code::ProbeFailed, error.to_string())));
    let findings =
        ended.unwrap_or_else(|error| vec![interrupted(CheckName::PodStart, "", &error.what)]);
    findings
        .into_iter()
        .map(|finding| line(&record, finding))
        .collect()
}

fn is_about_network(finding: &Finding) -> bool {
    finding.name == CheckName::PodNetwork || finding.name == CheckName::PodServices
}

fn line(record: &ClusterRecord, mut finding: Finding) -> CheckLine {
    // `all` has always covered PodNetwork. Other checks of health are ignored by name only.
    let is_ignored = is_listed(&record.spec.cluster.ignore_preflight_errors, &finding.name)
        || (is_about_network(&finding) && record.spec.ignores(CheckName::PodNetwork));
    if is_ignored && finding.severity() != Severity::Ok {
        finding.set_severity(Severity::Ignored);
    }
    let place = finding
        .problem
        .as_ref()
        .map(|problem| problem.r#where.clone());
    match place.filter(|place| record.spec.node(place).is_some()) {
        Some(node) => CheckLine::new(Category::Node, &node, finding),
        None => CheckLine::new(Category::Cluster, &record.name, finding),
    }
}

/// Unlike what was left untried on purpose, this may work the next time.
fn interrupted(name: CheckName, node: &str, cause: &str) -> Finding {
    let problem = Problem::new(Code::PodNetworkUnknown, "unknown: the trial did not finish");
    warning(
        name,
        problem.at(node).because(cause).next("run the check again"),
    )
}

impl Trial {
    async fn run(self) -> Result<Vec<Finding>, Problem> {
        let Observation { desired, facts, .. } = Observation::of(&self.shared, &self.record)?;
        let Some(via) = api_control_plane(&facts, &desired) else {
            let cause = "no API server is ready";
            return Ok(vec![untried(CheckName::PodStart, "", cause)]);
        };
        let (nodes, mut findings) = self.nodes();
        let id = self.shared.new_id().to_string().to_lowercase();
        let start = Action::StartTrial(StartTrial {
            id: id.clone(),
            nodes,
        });
        match self.ask(&via.0, START_SECONDS, start).await {
            Ok(started) => {
                findings.extend(started.findings);
                // A node's answer must not send orders to another cluster.
                let is_own = |name: &str| desired.node(&NodeName(name.to_owned())).is_some();
                let mut pods = started.network_nodes;
                pods.retain(|pod| is_own(&pod.name));
                findings.extend(self.network(&pods, started.network_restricted).await);
            }
            Err(error) => findings.push(interrupted(CheckName::PodStart, "", &error.what)),
        }
        if let Err(problem) = self
            .ask(&via.0, STAGE_SECONDS, Action::EndTrial(EndTrial { id }))
            .await
        {
            tracing::warn!(%problem, "the trial's Jobs are left to expire");
        }
        Ok(findings)
    }

    /// The nodes that get a pod, and why the others do not. A dead kubelet's Node stays Ready for a while, and is not worth the wait.
    fn nodes(&self) -> (Vec<String>, Vec<Finding>) {
        let spec = &self.record.spec;
        let agents = self.shared.agents_of(&self.record);
        let mut nodes = Vec::new();
        let mut skipped = Vec::new();
        for node in spec
            .nodes
            .iter()
            .filter(|node| spec.has_kubelet(&node.config))
        {
            let name = &node.config.name;
            let agent = agents.get(name).filter(|agent| agent.connected);
            let kube = agent.and_then(|agent| agent.kube());
            if !kube.is_some_and(|kube| kube.kubelet_healthy) {
                skipped.push(untried(
                    CheckName::PodStart,
                    name,
                    "its agent or its kubelet is down",
                ));
            } else {
                nodes.push(name.clone());
            }
        }
        if nodes.len() > MAX_NODES {
            nodes.truncate(MAX_NODES);
            let problem = Problem::new(
                Code::Untried,
                format!("only the first {MAX_NODES} nodes get a pod"),
            );
            skipped.push(Finding::new(
                CheckName::PodStart,
                Severity::Ignored,
                Some(problem),
            ));
        }
        (nodes, skipped)
    }

    /// A fault has to show twice, because an agent may have begun too late for its peers.
    async fn network(&self, pods: &[NetworkNode], is_restricted: bool) -> Vec<Finding> {
        let (mut answers, mut findings) = self.probe(pods).await;
        let is_sound = blame::findings(&answers, false, &[])
            .iter()
            .all(|finding| finding.severity() == Severity::Ok);
        if !is_sound {
            let first = answers;
            (answers, findings) = self.probe(pods).await;
            blame::keep_confirmed(&mut answers, &first);
        }
        let control_planes = Vec::from_iter(
            self.record
                .spec
                .members()
                .map(|node| node.config.name.clone()),
        );
        findings.extend(blame::findings(&answers, is_restricted, &control_planes));
        findings
    }

    /// Has each pod probe its peers. Returns the answers, and a finding for each node that has not answered from its pod.
    async fn probe(&self, pods: &[NetworkNode]) -> (Answers, Vec<Finding>) {
        let mut tasks = JoinSet::new();
        for (at, own) in pods.iter().enumerate() {
            let peers = Vec::from_iter(
                pods[at + 1..]
                    .iter()
                    .chain(&pods[..at])
                    .take(MAX_PEERS)
                    .cloned(),
            );
            let tried = Vec::from_iter(peers.iter().map(|peer| peer.name.clone()));
            let trial = self.clone();
            let name = own.name.clone();
            let own = Some(own.clone());
            tasks.spawn(async move {
                let answer = trial
                    .ask(
                        &name,
                        STAGE_SECONDS,
                        Action::ProbeNetwork(ProbeNetwork { own, peers }),
                    )
                    .await;
                (name, tried, answer)
            });
        }
        let mut answers = Answers::new();
        let mut silent = Vec::new();
        for (name, tried, answer) in tasks.join_all().await {
            match answer.map(|result| result.network_probed.unwrap_or_default()) {
                Ok(probed) if probed.from_pod => answers.extend([(name, (probed, tried))]),
                Ok(_) => silent.push(untried(
                    CheckName::PodNetwork,
                    &name,
                    "no network namespace has the trial pod's address",
                )),
                Err(error) => silent.push(interrupted(CheckName::PodNetwork, &name, &error.what)),
            }
        }
        (answers, silent)
    }

    async fn ask(&self, node: &str, seconds: u32, action: Action) -> Result<OrderResult, Problem> {
        let result = query::run(&self.shared, &self.record, node, seconds, action).await?;
        result.problem.clone().map_or(Ok(result), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{apply_and_wait, check_problems, edit_node, kubeadm_file, unformed};

    #[tokio::test(start_paused = true)]
    async fn a_node_that_does_not_probe_is_unknown_and_its_peers_pass() {
        let (world, _, engine) = unformed(&["n1", "n2", "n3"]);
        apply_and_wait(&engine, kubeadm_file(2, "")).await;
        edit_node(&world, "n2", |node| node.refuses = Some("probe-network"));
        let mut problems = check_problems(&engine).await;
        assert!(
            problems
                .iter()
                .any(|problem| problem.what == "no fault on 2 nodes"),
            "{problems:?}"
        );
        problems.retain(|problem| problem.code == Code::PodNetworkUnknown);
        assert!(
            matches!(&problems[..], [only] if only.r#where == "n2"),
            "{problems:?}"
        );
    }
}
