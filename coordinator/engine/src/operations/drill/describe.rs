//! The plan of a drill.

use super::admit::{Proposal, evaluate_with_query};
use crate::execute::orders::drill;
use crate::operations::admission::Admission;
use crate::operations::plan;
use quorate_planner::controllers::dead;
use quorate_planner::model::{DesiredNode, DrillTarget};
use quorate_proto::v1::{DrillRequest, PlanDrillResponse, PlanStage, Problem};
use quorate_spec::address::host_port;

pub async fn plan(
    admission: &Admission<'_>,
    request: &DrillRequest,
) -> Result<PlanDrillResponse, Problem> {
    Ok(match evaluate_with_query(admission, request).await {
        Ok(proposal) => response(proposal),
        Err(problem) => PlanDrillResponse {
            cluster: request.cluster.clone(),
            part: request.part,
            subject: request.subject.clone(),
            refusals: vec![problem],
            ..PlanDrillResponse::default()
        },
    })
}

fn response(proposal: Proposal) -> PlanDrillResponse {
    let record = &proposal.entry.value;
    let drill = &proposal.drill;
    let subject = match drill.part == DrillTarget::Pod {
        true => drill.pod.clone(),
        false => drill.node.0.clone(),
    };
    let stages = match proposal.refusals.is_empty() {
        true => stages(&proposal),
        false => Vec::new(),
    };
    PlanDrillResponse {
        cluster: record.name.clone(),
        revision: record.revision,
        part: drill::part(drill.part) as i32,
        subject,
        observer: drill.observer.0.clone(),
        seconds: drill.seconds,
        stages,
        warnings: warnings(&proposal),
        refusals: proposal.refusals,
    }
}

fn stages(proposal: &Proposal) -> Vec<PlanStage> {
    let drill = &proposal.drill;
    let step = |node: &str, action: &str, detail: String| PlanStage {
        steps: vec![plan::step(node, action, detail)],
    };
    let observer = &drill.observer.0;
    if drill.part == DrillTarget::Pod {
        let detail = format!("evicts {}, and waits for its replacement", drill.pod);
        return vec![step(observer, "measure", detail)];
    }
    let endpoint = proposal.entry.value.spec.cluster.endpoint.as_ref();
    let endpoint = endpoint.map(host_port).unwrap_or_default();
    let node = &drill.node.0;
    let what = proposal.desired.node(&drill.node);
    let what = what.map(|it| taken_down(proposal, it)).unwrap_or_default();
    let action = match drill.part.cuts_network() {
        true => "cut-off",
        false => "kill",
    };
    let dns = match proposal.desired.has_kubernetes() {
        true => " and queries the cluster DNS",
        false => "",
    };
    let writes = match drill.part == DrillTarget::Volume {
        true => format!(
            "runs a pod on {node} that writes to a new volume, in the namespace quorate-drill"
        ),
        false => format!("writes through {endpoint}{dns}, ten times a second"),
    };
    let outage = format!("{what}; restored after {} s", drill.seconds);
    let check = "verifies that no acknowledged write was lost".to_owned();
    vec![
        step(observer, "measure", writes),
        step(node, action, outage),
        step(observer, "check", check),
    ]
}

/// Describes what the drill takes down on the node, without a graceful shutdown.
fn taken_down(proposal: &Proposal, node: &DesiredNode) -> String {
    let kubernetes = proposal.desired.has_kubelet(node);
    let control = match kubernetes {
        true => "its control plane and its kubelet",
        false => "its etcd",
    };
    let balancer = node.balancer.then_some("its load balancer");
    let cluster_services = match (kubernetes, node.is_server() || node.worker) {
        (true, true) => Some("its kubelet and all containers"),
        (false, true) => Some(control),
        (true | false, false) => None,
    };
    let parts: Vec<&str> = match proposal.drill.part {
        DrillTarget::ControlPlane => vec![control],
        DrillTarget::LoadBalancer => balancer.into_iter().collect(),
        DrillTarget::Node => balancer.into_iter().chain(cluster_services).collect(),
        DrillTarget::Network | DrillTarget::Volume => vec!["its network, by dropping all packets"],
        DrillTarget::Pod => Vec::new(),
    };
    parts.join(" and ")
}

fn warnings(proposal: &Proposal) -> Vec<String> {
    if !proposal.refusals.is_empty() {
        return Vec::new();
    }
    let mut warnings: Vec<String> = proposal.accepted.iter().map(ToString::to_string).collect();
    if proposal.drill.part != DrillTarget::Pod {
        let warning = "requests in flight on the node fail, and the cluster tolerates one failure fewer until it is back";
        warnings.push(warning.to_owned());
    }
    if proposal.drill.part == DrillTarget::Volume {
        let node = &proposal.drill.node;
        warnings.push(format!("{node} is declared dead, so all of its pods move, and those without a controller are lost"));
    }
    if proposal.drill.part.cuts_network() {
        warnings.extend(isolation_warnings(proposal));
    }
    warnings
}

/// The coordinator does not act on dead nodes during a drill, but a node fences itself without it.
fn isolation_warnings(proposal: &Proposal) -> Vec<String> {
    let node = &proposal.drill.node;
    let mut warnings = vec![format!(
        "SSH and all other connections to {node} hang meanwhile, and the drill cannot be ended early"
    )];
    let desired = proposal.desired.node(node);
    let has_pods = desired.is_some_and(DesiredNode::runs_workloads);
    if let Some(ms) = dead::fence_ms(&proposal.desired)
        .filter(|_| has_pods && proposal.drill.part == DrillTarget::Network)
    {
        warnings.push(format!(
            "under deadNodes.policy, {node} freezes the pods that must not run twice after about {} s without contact, and thaws them when it is back",
            ms / 1_000
        ));
    }
    warnings
}
