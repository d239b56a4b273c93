//! Whether every reference and every serving certificate matches the endpoint.

use super::evidence::Evidence;
use crate::health::sans;
use crate::model::DesiredNode;
use quorate_proto::check::passed;
use quorate_proto::v1::{
    CheckName, Code, EndpointRefStatus, Finding, Problem, ReferenceState, RepairKind, Severity,
};

const NAME: CheckName = CheckName::Endpoint;

/// Counts the current references, and reports the other references and any certificate that lacks a SAN.
pub fn findings(evidence: &Evidence<'_>) -> Vec<Finding> {
    let Evidence { cx, references, .. } = evidence;
    let mut findings = Vec::new();
    let states = references.iter().filter_map(|it| it.state());
    let current = states.filter(|it| *it == ReferenceState::InLine).count();
    if current > 0 {
        let endpoint = cx.desired.node_endpoint();
        let what = format!("{current} endpoint references point to {endpoint}");
        findings.push(listed(Problem::new(Code::EndpointInLine, what)));
    }
    findings.extend(references.iter().filter_map(|it| reference(evidence, it)));
    let control_planes = cx.desired.control_planes();
    findings.extend(control_planes.filter_map(|node| certificate(evidence, node)));
    if findings.is_empty() {
        findings.push(passed(NAME));
    }
    findings
}

/// An unmanaged reference may belong to another cluster, so it is listed without a warning.
fn reference(evidence: &Evidence<'_>, reference: &EndpointRefStatus) -> Option<Finding> {
    let describe = || format!("{} points to {:?}", reference.location, reference.value);
    let at = match reference.node.as_str() {
        "" => evidence.cluster,
        node => node,
    };
    let problem = |code, what: &str| Problem::new(code, what).at(at).next(&reference.next);
    Some(match reference.state()? {
        ReferenceState::Stray => changed(evidence, problem(Code::EndpointStray, &describe())),
        ReferenceState::Unknown => {
            let what = "the node's endpoint references are unknown";
            let problem = problem(Code::EndpointUnknown, what);
            problem.because("its agent is disconnected").warning(NAME)
        }
        ReferenceState::Outside if !reference.next.is_empty() => {
            listed(problem(Code::EndpointOutside, &describe()))
        }
        ReferenceState::InLine
        | ReferenceState::Local
        | ReferenceState::Earlier
        | ReferenceState::Outside => return None,
    })
}

fn certificate(evidence: &Evidence<'_>, node: &DesiredNode) -> Option<Finding> {
    let known = evidence.cx.facts.node(&node.name).endpoint.known()?;
    let (missing, _) = sans::difference(&known.serving.as_ref()?.names, evidence.cx.desired, node);
    let missing = Vec::from_iter(missing).join(", ");
    let what = format!("the serving certificate lacks these SANs: {missing}");
    let problem = Problem::new(Code::EndpointNameMissing, what).at(&node.name.0);
    (!missing.is_empty()).then(|| changed(evidence, problem))
}

fn listed(problem: Problem) -> Finding {
    Finding::new(NAME, Severity::Ok, Some(problem))
}

fn changed(Evidence { cluster, .. }: &Evidence<'_>, problem: Problem) -> Finding {
    problem
        .because("it was changed by hand, or restored from an older copy")
        .next(format!("quorate endpoint repair --cluster {cluster}"))
        .warning(NAME)
        .with_repair(RepairKind::RepairEndpoint)
}
