//! Validates a request for a drill, and starts the drill.

use super::volume;
use crate::execute::{orders, query};
use crate::observe::Observation;
use crate::operations::admission::Admission;
use crate::operations::refusals::ensure_none;
use quorate_planner::model::{
    ActiveOperation, Balancing, DesiredNode, DesiredState, Drill, DrillTarget, Facts, NodeName,
    WaitReason,
};
use quorate_planner::operations::drill;
use quorate_planner::safety::availability::layout::Group;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_state::{ClusterRecord, OperationKind};
use quorate_store::{Entry, Key, Transaction};
use std::ops::RangeInclusive;

/// Load balancers need some seconds to notice a failure. A drill longer than two minutes shows nothing new, and leaves the cluster
/// without redundancy for longer.
const SECONDS: RangeInclusive<u32> = 5..=120;
/// The timeout of the query, which makes two list calls to the API server.
const QUERY_SECONDS: u32 = 20;

/// The result of evaluating a drill request.
pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    pub desired: DesiredState,
    pub drill: Drill,
    pub refusals: Vec<Problem>,
    /// The blockers that `--accept-downtime` overrides.
    pub accepted: Vec<WaitReason>,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &DrillRequest,
) -> Result<ApplyResponse, Problem> {
    let proposal = evaluate_with_query(admission, request).await?;
    ensure_none(proposal.refusals)?;
    let revision = Some(proposal.entry.revision);
    let mut updated = proposal.entry.value;
    updated.active.set(ActiveOperation::Drill(proposal.drill));
    let kind = OperationKind::Drill;
    // The transaction fails if a membership change has started meanwhile.
    let transaction = Transaction::new().absent(Key::membership_lock(&updated.name));
    admission.begin(kind, updated, revision, transaction).await
}

/// Evaluates the request. For a pod or a volume it also queries a control plane, because the coordinator knows nothing about these.
pub async fn evaluate_with_query(
    admission: &Admission<'_>,
    request: &DrillRequest,
) -> Result<Proposal, Problem> {
    let mut proposal = evaluate(admission, request)?;
    let record = &proposal.entry.value;
    let action = match orders::drill::measure(record, &proposal.drill)
        .filter(|_| proposal.refusals.is_empty())
    {
        Some(Action::ReplacePod(it)) => Action::ReplacePod(ReplacePod {
            only_look: true,
            ..it
        }),
        Some(Action::Measure(Measure {
            volume: Some(it), ..
        })) => Action::Measure(Measure {
            volume: Some(VolumeDrill {
                only_look: true,
                ..it
            }),
            ..Measure::default()
        }),
        _ => return Ok(proposal),
    };
    let observer = &proposal.drill.observer.0;
    let shared = admission.shared;
    let result = query::run(shared, record, observer, QUERY_SECONDS, action).await?;
    proposal.refusals.extend(result.problem);
    Ok(proposal)
}

fn evaluate(admission: &Admission<'_>, request: &DrillRequest) -> Result<Proposal, Problem> {
    let entry = admission.idle(&request.cluster)?;
    let record = &entry.value;
    let Observation { desired, facts, .. } = Observation::of(admission.shared, record)?;
    let part = part(request)?;
    let coordinators = Group::of_coordinators(&facts.coordinators);
    let node = match part == DrillTarget::Volume {
        true => Some(volume::node(request, &desired, &facts, &coordinators)?),
        false => subject(request, part, record, &desired, &facts)?,
    };
    let observer = drill::observer(&facts, &desired, node.as_ref())
        .or_else(|| drill::observer(&facts, &desired, None));
    // If no control plane is healthy, take the first one, so that the refusal reports what is wrong with them.
    let first = || desired.control_planes().next().map(|it| it.name.clone());
    let observer = observer
        .or_else(first)
        .ok_or_else(|| invalid("the cluster has no control planes"))?;
    let drill = Drill {
        part,
        node: node.unwrap_or_else(|| observer.clone()),
        pod: match part == DrillTarget::Pod {
            true => request.subject.clone(),
            false => String::new(),
        },
        observer,
        storage_class: request.storage_class.clone(),
        seconds: seconds(request, part)?,
        accept_downtime: request.accept_downtime,
        since: admission.shared.now(),
        ..Drill::default()
    };
    let blockers = drill::blockers(&facts, &desired, &drill);
    let strict = Drill {
        accept_downtime: false,
        ..drill.clone()
    };
    let accepted = drill::blockers(&facts, &desired, &strict);
    let accepted = accepted.into_iter().filter(|it| !blockers.contains(it));
    Ok(Proposal {
        accepted: accepted.collect(),
        refusals: blockers.iter().map(|it| refusal(record, it)).collect(),
        entry,
        desired,
        drill,
    })
}

fn part(request: &DrillRequest) -> Result<DrillTarget, Problem> {
    match request.part() {
        DrillPart::ControlPlane => Ok(DrillTarget::ControlPlane),
        DrillPart::LoadBalancer => Ok(DrillTarget::LoadBalancer),
        DrillPart::Node => Ok(DrillTarget::Node),
        DrillPart::Network => Ok(DrillTarget::Network),
        DrillPart::Pod => Ok(DrillTarget::Pod),
        DrillPart::Volume => Ok(DrillTarget::Volume),
        DrillPart::Unspecified => Err(invalid("the request does not name the drill's target")),
    }
}

fn seconds(request: &DrillRequest, part: DrillTarget) -> Result<u32, Problem> {
    let valid = part == DrillTarget::Pod || SECONDS.contains(&request.seconds);
    valid.then_some(request.seconds).ok_or_else(|| {
        let min = SECONDS.start();
        let max = SECONDS.end();
        invalid(format!("--for must be between {min} and {max} seconds"))
    })
}

/// The node to take down, or `None` for a pod drill. The default is the node whose failure has the most impact.
fn subject(
    request: &DrillRequest,
    part: DrillTarget,
    record: &ClusterRecord,
    desired: &DesiredState,
    facts: &Facts,
) -> Result<Option<NodeName>, Problem> {
    let cluster = &record.name;
    let named = NodeName(request.subject.clone());
    let has_role: fn(&DesiredNode) -> bool = match part {
        DrillTarget::ControlPlane => DesiredNode::is_server,
        DrillTarget::LoadBalancer => |it| it.balancer,
        DrillTarget::Node | DrillTarget::Network | DrillTarget::Volume => |_| true,
        DrillTarget::Pod => return validate_pod(request, desired).map(|()| None),
    };
    if part == DrillTarget::LoadBalancer && desired.balancing != Balancing::Managed {
        return Err(invalid(format!("{cluster} has no managed load balancer")));
    }
    if request.subject.is_empty() {
        let first = desired
            .nodes
            .iter()
            .find(|it| has_role(it) && !record.endpoint.retired.contains(&it.name.0));
        let worst = match part {
            DrillTarget::ControlPlane => drill::default_target(facts, desired),
            DrillTarget::LoadBalancer => drill::virtual_ip_holder(facts, desired),
            DrillTarget::Node | DrillTarget::Network | DrillTarget::Pod | DrillTarget::Volume => {
                None
            }
        };
        return Ok(worst.or_else(|| first.map(|it| it.name.clone())));
    }
    match desired.node(&named).filter(|it| has_role(it)) {
        Some(_) => Ok(Some(named)),
        None => Err(Problem::new(
            Code::MissingNode,
            format!("{cluster} has no node {named} that this drill applies to"),
        )
        .because("it is not in the cluster file, or has another role there")
        .next(format!("quorate status {cluster}"))),
    }
}

fn validate_pod(request: &DrillRequest, desired: &DesiredState) -> Result<(), Problem> {
    if !desired.has_kubernetes() {
        return Err(invalid("a standalone etcd cluster has no pods"));
    }
    let is_name = |text: &str| {
        let allowed =
            |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || b"-.".contains(&it);
        !text.is_empty() && text.len() <= 253 && text.bytes().all(allowed)
    };
    match request.subject.split_once('/') {
        Some((namespace, name)) if is_name(namespace) && is_name(name) => Ok(()),
        Some(_) | None => Err(invalid("name the pod as NAMESPACE/POD")),
    }
}

fn invalid(what: impl Into<String>) -> Problem {
    Problem::new(Code::InvalidDrill, what).next("man 7 quorate-drill")
}

fn refusal(record: &ClusterRecord, blocker: &WaitReason) -> Problem {
    let name = &record.name;
    let problem = |code: Code| Problem::new(code, blocker.to_string()).at(name.clone());
    if blocker.is_quorum_loss() {
        return problem(Code::RefusedQuorumLoss).next(format!(
            "bring the other members up first: quorate status {name}"
        ));
    }
    if matches!(
        blocker,
        WaitReason::NodeIsEndpoint(_)
            | WaitReason::LastBalancer(_)
            | WaitReason::LastControlPlane(_)
    ) {
        return problem(Code::RefusedDowntime)
            .because("clients could not reach the cluster during the drill")
            .next("make the endpoint redundant first, or use --accept-downtime to run the drill anyway");
    }
    problem(Code::RefusedUnwell)
        .because("a drill requires a healthy cluster")
        .next(format!("quorate status {name}; quorate check {name}"))
}
