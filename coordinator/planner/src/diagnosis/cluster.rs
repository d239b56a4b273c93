//! What must be true of etcd, the load balancers and the cluster's nodes as a whole.

use super::evidence::{Evidence, has_frozen_pods, since};
use crate::controllers::virtual_ip;
use crate::model::{DesiredNode, Facts, Inputs, VirtualIpState};
use crate::operations::renewal;
use crate::safety::{self, quorum};
use quorate_proto::check::{ok, passed};
use quorate_proto::v1::{
    CheckName, Code, Finding, Health, LoadBalancerStatus, Problem, RepairKind,
};

pub fn findings(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut findings = vec![quorum(evidence)];
    findings.extend(evidence.balancers.iter().map(balancer));
    findings.extend(virtual_ip(evidence.cx));
    findings.extend(expired_certificates(evidence));
    findings.extend(dead_nodes(evidence).map(|it| it.warning(CheckName::DeadNodes)));
    findings
}

/// The health of a cluster whose quorum is lost or unknown.
pub fn outage(facts: &Facts) -> Option<Health> {
    let Ok(members) = facts.member_list() else {
        return Some(Health::Unknown);
    };
    let tolerance = quorum::tolerance(facts.voters(), safety::healthy_voters(members));
    (tolerance < 0).then_some(Health::Unavailable)
}

/// Whether the endpoint is the virtual IP, and every load balancer reports that it does not hold it.
pub fn lacks_endpoint(evidence: &Evidence<'_>) -> bool {
    let Inputs { facts, desired, .. } = evidence.cx;
    let mut states = (desired.balancers()).map(|it| facts.node(&it.name).virtual_ip());
    evidence.is_endpoint_virtual
        && states.all(|it| it.is_some_and(|it| it != VirtualIpState::Holder))
}

fn quorum(Evidence { cx, cluster, .. }: &Evidence<'_>) -> Finding {
    let Ok(members) = cx.facts.member_list() else {
        let member = cx.desired.etcd_members().next();
        let member = member.map_or("NODE", |node| &node.name.0);
        let what = "no etcd member returns a linearizable member list";
        return Problem::new(Code::EtcdUnknown, what)
            .because("quorum is lost, or no etcd member has a connected agent")
            .next(format!("quorate node list; quorate logs {member} etcd"))
            .fatal(CheckName::EtcdQuorum);
    };
    let (voters, healthy) = (cx.facts.voters(), safety::healthy_voters(members));
    if healthy >= voters {
        return passed(CheckName::EtcdQuorum);
    }
    let tolerance = quorum::tolerance(voters, healthy);
    let spare = tolerance.max(0);
    let what = format!("{healthy} of {voters} voters are healthy; {spare} more may fail");
    let next = format!("find the unhealthy member: quorate status {cluster}");
    Problem::new(Code::EtcdDegraded, what)
        .because("an etcd member is down, unreachable or still starting")
        .next(next)
        .fatal_if(tolerance < 0, CheckName::EtcdQuorum)
}

fn balancer(balancer: &LoadBalancerStatus) -> Finding {
    if balancer.running {
        return passed(CheckName::LoadBalancer);
    }
    let node = &balancer.node;
    let what = format!("the load balancer on {node} is not running");
    Problem::new(Code::LoadBalancerDown, what)
        .at(node)
        .because(&balancer.detail)
        .next(format!("quorate logs {node} haproxy"))
        .fatal(CheckName::LoadBalancer)
}

/// Who holds the virtual IP, and then the load balancers that could not take it over.
fn virtual_ip(Inputs { facts, desired, .. }: Inputs<'_>) -> Vec<Finding> {
    const NAME: CheckName = CheckName::VirtualIP;
    let Some(address) = &desired.virtual_ip else {
        return Vec::new();
    };
    let holders = virtual_ip::holders(facts, desired).into_iter();
    let holders = Vec::from_iter(holders.map(|it| it.name.0.clone()));
    let mut findings = vec![match &holders[..] {
        [] => Problem::unheld_virtual_ip(address).fatal(NAME),
        [one] => ok(NAME, format!("{one} holds {address}")),
        [_, _, ..] => Problem::split_virtual_ip(address, &holders).fatal(NAME),
    }];
    let of_standby = |DesiredNode { name, .. }: &DesiredNode| {
        let balancer = facts.node(name).balancer.known().filter(|it| it.running)?;
        let problem = Problem::new(Code::KeepalivedFailed, format!("{name} cannot take over {address}"))
            .at(&name.0)
            .because("keepalived is not running, or its interface is down or was renamed")
            .next(format!("it is configured again in the background, or at once by an apply; if this warning stays: quorate logs {name} keepalived"));
        (balancer.virtual_ip == VirtualIpState::Off).then(|| problem.warning(NAME))
    };
    findings.extend(desired.balancers().filter_map(of_standby));
    findings
}

fn expired_certificates(Evidence { cx, cluster, .. }: &Evidence<'_>) -> Vec<Finding> {
    let cause = "they were not renewed because the coordinator or the node's agent was offline";
    let expired = renewal::expired(cx.facts, cx.desired).into_iter();
    Vec::from_iter(expired.map(|node| {
        let what =
            format!("the certificates of {node} have expired, so clients cannot connect to it");
        Problem::new(Code::CertificatesEnded, what)
            .at(node.0)
            .because(cause)
            .next(format!("quorate certificates renew --cluster {cluster}"))
            .fatal(CheckName::Certificates)
            .with_repair(RepairKind::RenewCertificates)
    }))
}

/// The nodes that are out of service, and those that have frozen their pods.
fn dead_nodes(evidence: &Evidence<'_>) -> impl Iterator<Item = Problem> {
    let facts = evidence.cx.facts;
    let out = facts.out_of_service.iter().map(|(node, out)| {
        let what = format!("{node} is out of service{}", since(Some(out.since)));
        let next = match facts.node(node).connected {
            true => "it has returned; see what it waits for: quorate status".to_owned(),
            false => format!("start the machine, and it returns to service automatically; if it will not come back: quorate node remove {node} --dead"),
        };
        let cause = "its agent, kubelet and etcd stopped responding";
        Problem::new(Code::NodeDead, what).at(&node.0).because(cause).next(next)
    });
    let frozen = evidence.reports.iter().filter(|it| has_frozen_pods(it.1));
    out.chain(frozen.map(|(node, _)| {
        Problem::new(Code::NodeIsolated, format!("{node} has frozen the pods that must not run twice"))
            .at(*node)
            .because("it could neither reach the coordinator nor renew its lease, so other nodes may run its pods (deadNodes.policy)")
            .next(format!("if it does not reconnect soon, check whether it can reach the API server: quorate logs {node}"))
    }))
}
