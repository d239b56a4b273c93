//! The one set of conditions that `status`, `check`, the console and the metrics show (pure). A condition is a line of `check`.

use super::{causes, dead_nodes, nodes};
use crate::agents::{AgentState, AgentStates};
use crate::observe::components::{self, line};
use crate::shared::checked::Checked;
use quorate_planner::controllers::virtual_ip;
use quorate_planner::health::conditions::{self, NodeCondition};
use quorate_planner::model::{DesiredNode, DesiredState, Facts, Time, VirtualIpState};
use quorate_planner::operations::renewal;
use quorate_planner::round::Round;
use quorate_planner::safety::availability::faults::Fault;
use quorate_proto::check::{fatal, ok, warning};
use quorate_proto::coordinators::agent_status;
use quorate_proto::v1::*;
use quorate_state::ClusterRecord;
use quorate_text::names::is_listed;
use std::collections::{BTreeMap, BTreeSet};

/// What is known without asking any node.
pub struct Reported<'a> {
    pub record: &'a ClusterRecord,
    pub desired: &'a DesiredState,
    pub facts: &'a Facts,
    pub round: &'a Round,
    pub agents: &'a AgentStates,
    pub faults: &'a [Fault],
    pub now: Time,
}

impl Reported<'_> {
    pub fn conditions(
        &self,
        etcd: &EtcdStatus,
        balancers: &[LoadBalancerStatus],
    ) -> Vec<CheckLine> {
        let Reported {
            record,
            desired,
            facts,
            agents,
            now,
            ..
        } = *self;
        let mut findings = vec![quorum_finding(record, etcd)];
        findings.extend(balancers.iter().map(balancer_finding));
        findings.extend(virtual_ip_findings(facts, desired));
        findings.extend(expiry_findings(record, facts, desired));
        for problem in dead_nodes::findings(record, agents) {
            findings.push(warning(CheckName::DeadNodes, problem));
        }
        let of_cluster = findings
            .into_iter()
            .map(|finding| line(Category::Cluster, &record.name, finding));
        of_cluster
            .chain(self.of_nodes())
            .chain(components::lines(record, agents, now))
            .collect()
    }

    fn of_nodes(&self) -> Vec<CheckLine> {
        let mut lines = Vec::new();
        let objects = nodes::kube_nodes(self.record, self.agents, self.now);
        let ignored = &self.record.spec.cluster.ignore_preflight_errors;
        let mut add = |node: &str, mut finding: Finding| {
            // `all` applies only to preflight.
            if finding.severity() == Severity::Fatal && is_listed(ignored, &finding.name) {
                finding.set_severity(Severity::Ignored);
            }
            lines.push(line(Category::Node, node, finding));
        };
        for node in &self.desired.nodes {
            let name = &node.name.0;
            let progress = self.round.progress.get(&node.name);
            let detail = progress.map_or("", |progress| &progress.detail);
            for (condition, holds) in conditions::of_node(
                self.facts,
                self.desired,
                node,
                progress.map(|progress| progress.phase),
            ) {
                add(name, self.describe(condition, holds, name, detail));
            }
            let object = objects.as_ref().map(|all| all.get(name).copied());
            let has_joined = self
                .facts
                .node(&node.name)
                .is_marked(|markers| markers.finished || markers.worker);
            let is_expected = has_joined && !self.desired.is_being_removed(&node.name);
            if self.desired.has_kubelet(node) && (is_expected || object.flatten().is_some()) {
                add(name, node_finding(name, object));
            }
        }
        for finding in components::node_findings(self.record, self.agents, self.now) {
            add(
                finding
                    .problem
                    .as_ref()
                    .map_or("", |problem| &problem.r#where),
                finding.clone(),
            );
        }
        for fault in self.faults {
            let Fault::LocalProxiesDown(down) = fault else {
                continue;
            };
            for node in down {
                let problem = Problem::new(
                    Code::LoadBalancerDown,
                    "the node-local proxy is not running",
                );
                add(
                    &node.0,
                    fatal(CheckName::LocalProxy, problem.next("quorate check")),
                );
            }
        }
        lines
    }

    fn describe(&self, condition: NodeCondition, holds: bool, node: &str, detail: &str) -> Finding {
        use NodeCondition::*;
        #[rustfmt::skip]
        let (check, code, what, log) = match condition {
            AgentConnected => (CheckName::Agent, Code::AgentAway, "the agent is not connected", ""),
            Settled => (CheckName::Join, Code::JoinUnfinished, "the node is not yet as the cluster file describes it", ""),
            KubeletHealthy => (CheckName::Kubelet, Code::KubeletUnhealthy, "the kubelet's health check failed", " kubelet"),
            EtcdRuns => (CheckName::EtcdMember, Code::EtcdUnhealthy, "etcd does not answer", " etcd"),
            ApiServerReady => (CheckName::ApiServer, Code::ApiNotReady, "kube-apiserver is not ready", " kube-apiserver"),
        };
        if holds {
            return passed(check);
        }
        let problem = Problem::new(code, what).next(format!("quorate logs {node}{log}"));
        match condition {
            AgentConnected => fatal(check, problem.next(agent_status(node))),
            Settled => warning(check, problem.because(detail)),
            KubeletHealthy | EtcdRuns => fatal(check, problem),
            ApiServerReady => {
                let kube = self.agents.get(node).and_then(AgentState::kube);
                let cause = kube.and_then(|kube| kube.api_problem.as_ref().map(Problem::reason));
                problem.because(cause.unwrap_or_default()).fatal(check)
            }
        }
    }
}

/// Joins what is reported with what checks have found. Of two lines about the same condition the worse counts, and otherwise the check's,
/// which says more.
pub fn combine(
    record: &ClusterRecord,
    mut reported: Vec<CheckLine>,
    checked: &Checked,
) -> Vec<CheckLine> {
    let gravity = |line: &CheckLine| (line.truth() == Some(false), !line.holds(), !line.passes());
    let keyed = |line: &CheckLine| (line.category.clone(), line.key());
    reported.retain(|line| {
        line.problem()
            .is_none_or(|problem| !checked.refuted.contains(&problem.what))
    });
    let found = BTreeMap::from_iter(checked.lines().map(|line| (keyed(line), gravity(line))));
    reported.retain(|line| {
        found
            .get(&keyed(line))
            .is_none_or(|other| gravity(line) > *other)
    });
    let worse = BTreeSet::from_iter(reported.iter().map(keyed));
    // `repair` needs every repair.
    let has_repair = |line: &CheckLine| {
        line.finding
            .as_ref()
            .is_some_and(|finding| !finding.repair.is_empty())
    };
    let mut lines = reported;
    lines.extend(
        checked
            .lines()
            .filter(|line| has_repair(line) || !worse.contains(&keyed(line)))
            .cloned(),
    );

    let nodes = record.spec.nodes.iter().zip(1_usize..);
    let positions =
        BTreeMap::from_iter(nodes.map(|(node, position)| (&node.config.name, position)));
    let position = |line: &CheckLine| match line.category.parse() == Ok(Category::Cluster) {
        true => Some(0),
        false => positions.get(&line.node).copied(),
    };
    lines.retain(|line| position(line).is_some());
    lines.sort_by_cached_key(position);
    causes::link(&mut lines);
    lines
}

/// The health of a cluster that has its quorum and its endpoint.
pub fn health(lines: &[CheckLine]) -> Health {
    if lines.iter().any(|line| line.truth() == Some(false)) {
        Health::Degraded
    } else if lines.iter().all(CheckLine::holds) {
        Health::Healthy
    } else {
        Health::Unknown
    }
}

/// `object` is `None` if the Nodes are unknown.
fn node_finding(name: &str, object: Option<Option<&KubeNode>>) -> Finding {
    const NAME: CheckName = CheckName::NodeReady;
    let problem = |what: String| Problem::new(Code::NodeNotReady, what).at(name);
    match object {
        None => Problem::new(
            Code::NodesUnknown,
            "no control plane can list the Node objects",
        )
        .next("kubectl get nodes")
        .warning(NAME),
        Some(None) => {
            let next = format!(
                "if the machine is gone: quorate node remove {name} --dead; otherwise: quorate repair {NAME}"
            );
            problem(format!("the Node object {name} does not exist"))
                .because("it was deleted, or the kubelet registered under another name")
                .next(next)
                .fatal(NAME)
                .with_repair(RepairKind::RestartKubelet)
        }
        Some(Some(node)) if !node.ready => {
            let reason = &node.reason;
            let what = format!("Kubernetes reports this node as not ready: {reason}");
            fatal(
                NAME,
                problem(what).next(format!("kubectl describe node {name}")),
            )
            .with_reason(quorate_proto::v1::Reason::of_unready_node(reason))
        }
        Some(Some(node)) if node.unschedulable => {
            problem("this node is cordoned and accepts no new pods".into())
                .because("it was drained or cordoned, and has not been uncordoned")
                .next(format!(
                    "once its maintenance is finished: quorate node uncordon {name}"
                ))
                .warning(NAME)
        }
        Some(Some(node)) => ok(NAME, format!("ready, kubelet {}", node.kubelet_version)),
    }
}

pub fn passed(name: CheckName) -> Finding {
    Finding::new(name, Severity::Ok, None)
}

fn quorum_finding(record: &ClusterRecord, etcd: &EtcdStatus) -> Finding {
    if !etcd.known {
        let member = record.spec.etcd_members().next();
        let member = member.map_or("NODE", |node| &node.config.name);
        let what = "no etcd member returns a linearizable member list";
        let problem = Problem::new(Code::EtcdUnknown, what)
            .because("quorum is lost, or no etcd member has a connected agent")
            .next(format!("quorate node list; quorate logs {member} etcd"));
        return fatal(CheckName::EtcdQuorum, problem);
    }
    let name = &record.name;
    let healthy = etcd.healthy_voters;
    let voters = etcd.voters;
    if healthy >= voters {
        return passed(CheckName::EtcdQuorum);
    }
    let spare = etcd.failure_tolerance.max(0);
    let what = format!("{healthy} of {voters} voters are healthy; {spare} more may fail");
    let problem = Problem::new(Code::EtcdDegraded, what)
        .because("an etcd member is down, unreachable or still starting")
        .next(format!("find the unhealthy member: quorate status {name}"));
    problem.fatal_if(etcd.failure_tolerance < 0, CheckName::EtcdQuorum)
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
        fatal(CheckName::Certificates, problem).with_repair(RepairKind::RenewCertificates)
    });
    found.collect()
}

/// Who holds the virtual IP, and then the load balancers that could not take it over.
fn virtual_ip_findings(facts: &Facts, desired: &DesiredState) -> Vec<Finding> {
    let Some(address) = &desired.virtual_ip else {
        return Vec::new();
    };
    let holders = virtual_ip::holders(facts, desired).into_iter();
    let holders: Vec<String> = holders.map(|it| it.name.0.clone()).collect();
    let name = CheckName::VirtualIP;
    let mut findings = vec![match &holders[..] {
        [] => fatal(name, Problem::unheld_virtual_ip(address)),
        [one] => ok(name, format!("{one} holds {address}")),
        [_, _, ..] => fatal(name, Problem::split_virtual_ip(address, &holders)),
    }];
    let of_standby = |node: &DesiredNode| {
        let name = &node.name;
        let balancer = facts.node(name).balancer.known().filter(|it| it.running)?;
        let problem = Problem::new(Code::KeepalivedFailed, format!("{name} cannot take over {address}"))
            .at(&name.0)
            .because("keepalived is not running, or its interface is down or was renamed")
            .next(format!("it is configured again in the background, or at once by an apply; if this warning stays: quorate logs {name} keepalived"));
        (balancer.virtual_ip == VirtualIpState::Off).then(|| warning(CheckName::VirtualIP, problem))
    };
    findings.extend(desired.balancers().filter_map(of_standby));
    findings
}
