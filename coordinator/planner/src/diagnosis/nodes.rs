//! What must be true of each node.

use super::evidence::{Evidence, OtherVersion};
use super::{disk, finding};
use crate::coordinators::agents::AgentWait;
use crate::health;
use crate::model::{DesiredNode, Inputs, NodeName, Phase, StepKind};
use quorate_proto::check::{ok, passed};
use quorate_proto::coordinators::{agent_status, machine};
use quorate_proto::v1::{
    CheckName, Code, Finding, KubeNode, Problem, Reason, RepairKind, Severity,
};
use quorate_text::names::is_listed;

/// `should_serve` says that the cluster has its quorum, and is neither forming nor stopped.
pub fn findings(evidence: &Evidence<'_>, should_serve: bool) -> Vec<finding::Finding> {
    let mut findings = Vec::new();
    let mut add = |node: &str, mut found: Finding| {
        // `all` applies only to preflight.
        if found.severity() == Severity::Fatal && is_listed(evidence.ignored, &found.name) {
            found.set_severity(Severity::Ignored);
        }
        let node = NodeName(node.to_owned());
        findings.push(finding::Finding::new(Some(node), found));
    };
    for node in &evidence.cx.desired.nodes {
        for found in of_node(evidence, node, should_serve) {
            add(&node.name.0, found);
        }
    }
    for found in evidence.seen_on_nodes {
        let node = found.problem.as_ref().map_or("", |it| &it.r#where);
        add(node, found.clone());
    }
    findings
}

fn of_node(evidence: &Evidence<'_>, node: &DesiredNode, should_serve: bool) -> Vec<Finding> {
    let Inputs { facts, desired, .. } = evidence.cx;
    let name = &node.name.0;
    if let Some(other) = evidence.other_versions.get(name) {
        return vec![other_version(machine(name), other).fatal(CheckName::Agent)];
    }
    let known = facts.node(&node.name);
    let is_server = known.is_marked(|markers| markers.finished);
    let has_joined = is_server || known.is_marked(|markers| markers.worker);
    let logs = |unit: &str| format!("quorate logs {name} {unit}");

    let mut findings = vec![condition(CheckName::Agent, known.connected, || {
        Problem::new(Code::AgentAway, "the agent is not connected").next(agent_status(name))
    })];
    if known.connected {
        findings.push(settled(evidence, node, has_joined));
    }
    let host = evidence.reports.get(name).and_then(|it| it.host.as_ref());
    let kubelet = desired
        .has_kubelet(node)
        .then_some(evidence.kubeadm_documents);
    findings.extend(host.and_then(|host| disk::filling(name, host, kubelet)));
    if has_joined && desired.has_kubelet(node) {
        let holds = known.kubelet_healthy.is(&true);
        findings.push(condition(CheckName::Kubelet, holds, || {
            let what = "the kubelet's health check failed";
            Problem::new(Code::KubeletUnhealthy, what).next(logs("kubelet"))
        }));
    }
    if is_server && node.holds_etcd() {
        let holds = known.etcd_running.is(&true);
        findings.push(condition(CheckName::EtcdMember, holds, || {
            Problem::new(Code::EtcdUnhealthy, "etcd does not answer").next(logs("etcd"))
        }));
    }
    if is_server && desired.runs_static_pods(node) {
        let holds = known.api_ready.is(&true);
        findings.push(condition(CheckName::ApiServer, holds, || {
            let kube = evidence.reports.get(name).and_then(|it| it.kube.as_ref());
            let cause = kube.and_then(|it| it.api_problem.as_ref().map(Problem::reason));
            Problem::new(Code::ApiNotReady, "kube-apiserver is not ready")
                .because(cause.unwrap_or_default())
                .next(logs("kube-apiserver"))
        }));
    }
    let object = (evidence.node_objects.as_ref()).map(|all| all.get(name).copied());
    let is_expected = has_joined && !desired.is_being_removed(&node.name);
    if desired.has_kubelet(node) && (is_expected || object.flatten().is_some()) {
        findings.push(ready(name, object));
    }
    if should_serve && health::lacks_proxy(facts, desired, node) {
        let what = "the node-local proxy is not running";
        let problem = Problem::new(Code::LoadBalancerDown, what);
        findings.push(problem.next("quorate check").fatal(CheckName::LocalProxy));
    }
    findings
}

fn other_version(machine: &str, other: &OtherVersion) -> Problem {
    let OtherVersion {
        agent,
        leader,
        wait,
    } = other;
    let what = format!(
        "the agent has version {agent} and the coordinator {leader}, so the node gets no orders"
    );
    let problem = Problem::new(Code::AgentTooOld, what);
    match wait {
        AgentWait::Turn => problem.because("its upgrade is under way, or waits for its turn").next("wait"),
        AgentWait::Package => problem
            .because(format!("the artifacts have no quorate-agent {leader} for its architecture"))
            .next(format!("as an admin: quorate artifacts add quorate-agent_{leader}_*.deb")),
        AgentWait::Halted(node) => problem
            .because(format!("the upgrade of agents has stopped, because that of {node} has not come back"))
            .next(format!("on {node}: journalctl -u quorate-agent; to go on without it: quorate node upgrade-agent")),
        AgentWait::Failed(failure) => problem
            .because(format!("its upgrade has failed, and is tried again: {}", failure.reason()))
            .next(format!("on {machine}: journalctl -u quorate-agent")),
        AgentWait::ByHand => problem
            .because("quorate downgrades no agent, and upgrades none that is older than 0.4.0")
            .next(format!("for a newer agent: quorate coordinator upgrade ./quorate-*.deb; otherwise, on {machine}: apt install ./quorate-agent_{leader}_*.deb")),
    }
}

fn condition(kind: CheckName, holds: bool, otherwise: impl FnOnce() -> Problem) -> Finding {
    match holds {
        true => passed(kind),
        false => otherwise().fatal(kind),
    }
}

/// Passes if the node has joined, and the steps that run on it only maintain it. The other conditions show what those steps take down.
fn settled(evidence: &Evidence<'_>, node: &DesiredNode, has_joined: bool) -> Finding {
    let Inputs { facts, desired, .. } = evidence.cx;
    let name = &node.name;
    let progress = evidence.round.progress.get(name);
    let phase = progress.map(|it| it.phase);
    let running = facts.running.by_name(&name.0).map(|step| step.kind);
    let kinds = Vec::from_iter(running.chain(facts.failures.by_name(&name.0).map(|it| it.kind)));
    let is_upkeep = !kinds.is_empty() && kinds.iter().all(|kind| kind.properties().background);
    // A rollout reconfigures every load balancer and proxy for each server that it takes out.
    let follows = [StepKind::ConfigureBalancer, StepKind::ConfigureLocalProxy];
    let is_rolling = desired.operation.is_some() || desired.update.active;
    let is_maintained = matches!(phase, Some(Phase::Update | Phase::Renew | Phase::Endpoint))
        || (is_rolling && facts.is_running_any(&follows, name));
    if phase == Some(Phase::Ready)
        || (has_joined && is_maintained)
        || (is_upkeep && phase != Some(Phase::Failed) && health::joined(facts, node))
    {
        return passed(CheckName::Join);
    }
    let what = "the node has not reached its desired state yet";
    Problem::new(Code::JoinUnfinished, what)
        .because(progress.map_or("", |it| &it.detail))
        .next(format!("quorate logs {name}"))
        .warning(CheckName::Join)
}

/// `object` is `None` if the Nodes are unknown.
fn ready(name: &str, object: Option<Option<&KubeNode>>) -> Finding {
    const NAME: CheckName = CheckName::NodeReady;
    let problem = |what: String| Problem::new(Code::NodeNotReady, what).at(name);
    match object {
        None => {
            let what = "no control plane can list the Node objects";
            let problem = Problem::new(Code::NodesUnknown, what);
            problem.next("kubectl get nodes").warning(NAME)
        }
        Some(None) => problem(format!("the Node object {name} does not exist"))
            .because("it was deleted, or the kubelet registered under another name")
            .next(format!("if the machine is gone: quorate node remove {name} --dead; otherwise: quorate repair {NAME}"))
            .fatal(NAME)
            .with_repair(RepairKind::RestartKubelet),
        Some(Some(node)) if !node.ready => {
            let reason = &node.reason;
            let what = format!("Kubernetes reports this node as not ready: {reason}");
            let problem = problem(what).next(format!("kubectl describe node {name}"));
            (problem.fatal(NAME)).with_reason(Reason::of_unready_node(reason))
        }
        Some(Some(node)) if node.unschedulable => {
            let next = format!("once its maintenance is finished: quorate node uncordon {name}");
            problem("this node is cordoned and accepts no new pods".into())
                .because("it was drained or cordoned, and has not been uncordoned")
                .next(next)
                .warning(NAME)
        }
        Some(Some(node)) => ok(NAME, format!("ready, kubelet {}", node.kubelet_version)),
    }
}
