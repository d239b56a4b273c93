//! The plan of a drill.

use super::admit::{Proposal, consider_with_pods};
use crate::engine::execute::orders::drill;
use crate::engine::operations::admission::Admission;
use crate::engine::operations::plan;
use crate::spec::address::host_port;
use quorate_planner::model::{Distribution, NodeIntent, Part};
use quorate_proto::v1::{DrillRequest, PlanDrillResponse, PlanStage, Problem};

pub async fn plan(
    admission: &Admission<'_>,
    request: &DrillRequest,
) -> Result<PlanDrillResponse, Problem> {
    Ok(match consider_with_pods(admission, request).await {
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
    let subject = match drill.part {
        Part::Pod => drill.pod.clone(),
        Part::ControlPlane | Part::LoadBalancer | Part::Node => drill.node.0.clone(),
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
    if drill.part == Part::Pod {
        let detail = format!("evicts {}, and waits for its successor", drill.pod);
        return vec![step(observer, "measure", detail)];
    }
    let endpoint = proposal.entry.value.spec.cluster.endpoint.as_ref();
    let endpoint = endpoint.map(host_port).unwrap_or_default();
    let node = &drill.node.0;
    let what = proposal.intent.node(&drill.node);
    let what = what.map(|it| ends(proposal, it)).unwrap_or_default();
    vec![
        step(
            observer,
            "measure",
            format!("writes through {endpoint}, ten times a second"),
        ),
        step(
            node,
            "kill",
            format!("{what}; back after {} s", drill.seconds),
        ),
        step(
            observer,
            "check",
            "that all is there which was acknowledged".to_owned(),
        ),
    ]
}

/// Of that node, what is not told to end but killed.
fn ends(proposal: &Proposal, node: &NodeIntent) -> String {
    let kubernetes = proposal.intent.distribution == Distribution::Kubeadm;
    let control = match kubernetes {
        true => "its control plane and its kubelet",
        false => "its etcd",
    };
    let balancer = node.balancer.then_some("its load balancer");
    let of_cluster = match (kubernetes, node.member || node.worker) {
        (true, true) => Some("its kubelet and all containers"),
        (false, true) => Some(control),
        (true | false, false) => None,
    };
    let parts: Vec<&str> = match proposal.drill.part {
        Part::ControlPlane => vec![control],
        Part::LoadBalancer => balancer.into_iter().collect(),
        Part::Node => balancer.into_iter().chain(of_cluster).collect(),
        Part::Pod => Vec::new(),
    };
    parts.join(" and ")
}

fn warnings(proposal: &Proposal) -> Vec<String> {
    if !proposal.refusals.is_empty() {
        return Vec::new();
    }
    let mut warnings: Vec<String> = proposal.accepted.iter().map(ToString::to_string).collect();
    match proposal.drill.part {
        Part::Pod => {}
        Part::ControlPlane | Part::LoadBalancer | Part::Node => warnings.push(
            "requests that are under way there fail; until it is back another failure counts twice"
                .to_owned(),
        ),
    }
    warnings
}
