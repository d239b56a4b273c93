//! Validates a request for a drill, and starts the drill.

use crate::engine::execute::{orders, query};
use crate::engine::observe::Observation;
use crate::engine::operations::admission::Admission;
use crate::engine::operations::refusals::{QUORUM, ensure_none};
use crate::engine::state::{ClusterRecord, OperationKind};
use crate::store::{Entry, Key, Transaction};
use quorate_planner::model::{
    ActiveOperation, Balancing, Distribution, Drill, Facts, Intent, NodeIntent, NodeName, Part,
    WaitingOn,
};
use quorate_planner::operations::drill;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::ops::RangeInclusive;

/// Load balancers need some seconds to notice; after two minutes nothing new is to be learnt, and a real failure in that time would find the
/// cluster without its reserve.
const SECONDS: RangeInclusive<u32> = 5..=120;
/// Two lists of the API server.
const LOOK_SECONDS: u32 = 20;

/// What was asked for, looked at.
pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    pub intent: Intent,
    pub drill: Drill,
    pub refusals: Vec<Problem>,
    /// What would speak against it without the operator's word.
    pub accepted: Vec<WaitingOn>,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &DrillRequest,
) -> Result<ApplyResponse, Problem> {
    let proposal = consider_with_pods(admission, request).await?;
    ensure_none(proposal.refusals)?;
    let known = Some(proposal.entry.revision);
    let mut updated = proposal.entry.value;
    updated.active.set(ActiveOperation::Drill(proposal.drill));
    let kind = OperationKind::Drill;
    // Nobody joins or leaves in between.
    let transaction = Transaction::new().absent(Key::slot(&updated.name));
    admission.begin(kind, updated, known, transaction).await
}

/// Of pods only a control plane knows what speaks against it.
pub async fn consider_with_pods(
    admission: &Admission<'_>,
    request: &DrillRequest,
) -> Result<Proposal, Problem> {
    let mut proposal = consider(admission, request)?;
    if proposal.drill.part != Part::Pod || !proposal.refusals.is_empty() {
        return Ok(proposal);
    }
    let record = &proposal.entry.value;
    let Some(Action::ReplacePod(replace)) = orders::drill::measure(record, &proposal.drill) else {
        return Ok(proposal);
    };
    let action = Action::ReplacePod(ReplacePod {
        only_look: true,
        ..replace
    });
    let observer = &proposal.drill.observer.0;
    let result = query::run(admission.shared, record, observer, LOOK_SECONDS, action).await?;
    proposal.refusals.extend(result.problem);
    Ok(proposal)
}

fn consider(admission: &Admission<'_>, request: &DrillRequest) -> Result<Proposal, Problem> {
    let entry = admission.idle(&request.cluster)?;
    let record = &entry.value;
    let Observation { intent, facts, now } = Observation::of(admission.shared, record)?;
    let part = part(request)?;
    let node = subject(request, part, record, &intent, &facts)?;
    let observer = drill::observer(&facts, &intent, node.as_ref())
        .or_else(|| drill::observer(&facts, &intent, None));
    // Without anybody who serves, what is wrong with the members is what speaks against it.
    let first = || intent.members().next().map(|it| it.name.clone());
    let observer = observer
        .or_else(first)
        .ok_or_else(|| invalid("the cluster has no members"))?;
    let drill = Drill {
        part,
        node: node.unwrap_or_else(|| observer.clone()),
        pod: match part {
            Part::Pod => request.subject.clone(),
            Part::ControlPlane | Part::LoadBalancer | Part::Node => String::new(),
        },
        observer,
        seconds: seconds(request, part)?,
        accept_downtime: request.accept_downtime,
        since: now,
        answered: false,
        returned: false,
        measured: false,
    };
    let against = drill::against(&facts, &intent, &drill);
    let strict = Drill {
        accept_downtime: false,
        ..drill.clone()
    };
    let accepted = drill::against(&facts, &intent, &strict);
    let accepted = accepted.into_iter().filter(|it| !against.contains(it));
    Ok(Proposal {
        accepted: accepted.collect(),
        refusals: against.iter().map(|it| refusal(record, it)).collect(),
        entry,
        intent,
        drill,
    })
}

fn part(request: &DrillRequest) -> Result<Part, Problem> {
    match request.part() {
        DrillPart::ControlPlane => Ok(Part::ControlPlane),
        DrillPart::LoadBalancer => Ok(Part::LoadBalancer),
        DrillPart::Node => Ok(Part::Node),
        DrillPart::Pod => Ok(Part::Pod),
        DrillPart::Unspecified => Err(invalid("it does not say what the drill is about")),
    }
}

fn seconds(request: &DrillRequest, part: Part) -> Result<u32, Problem> {
    let fits = part == Part::Pod || SECONDS.contains(&request.seconds);
    fits.then_some(request.seconds).ok_or_else(|| {
        let (least, most) = (SECONDS.start(), SECONDS.end());
        invalid(format!("a drill takes {least} to {most} seconds"))
    })
}

/// Whom it is about, if that is a node: as named, or the one whose loss is the hardest.
fn subject(
    request: &DrillRequest,
    part: Part,
    record: &ClusterRecord,
    intent: &Intent,
    facts: &Facts,
) -> Result<Option<NodeName>, Problem> {
    let cluster = &record.name;
    let named = NodeName(request.subject.clone());
    let fits: fn(&NodeIntent) -> bool = match part {
        Part::ControlPlane => |it| it.member,
        Part::LoadBalancer => |it| it.balancer,
        Part::Node => |_| true,
        Part::Pod => return pod(request, intent).map(|()| None),
    };
    if part == Part::LoadBalancer && intent.balancing != Balancing::Managed {
        return Err(invalid(format!(
            "{cluster} has no load balancer of quorate's"
        )));
    }
    if request.subject.is_empty() {
        let first = intent
            .nodes
            .iter()
            .find(|it| fits(it) && !record.retired.contains(&it.name.0));
        let hardest = drill::hardest(facts, intent).filter(|_| part == Part::ControlPlane);
        return Ok(hardest.or_else(|| first.map(|it| it.name.clone())));
    }
    match intent.node(&named).filter(|it| fits(it)) {
        Some(_) => Ok(Some(named)),
        None => Err(Problem::new(
            "missing-node",
            format!("{cluster} has no such node: {named}"),
        )
        .because("it is not in the cluster file, or has another role there")
        .next(format!("quorate status {cluster}"))),
    }
}

fn pod(request: &DrillRequest, intent: &Intent) -> Result<(), Problem> {
    if intent.distribution != Distribution::Kubeadm {
        return Err(invalid("an etcd cluster of its own has no pods"));
    }
    let plain = |text: &str| {
        let word = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || b"-.".contains(&it);
        !text.is_empty() && text.len() <= 253 && text.bytes().all(word)
    };
    match request.subject.split_once('/') {
        Some((namespace, name)) if plain(namespace) && plain(name) => Ok(()),
        Some(_) | None => Err(invalid("name the pod as NAMESPACE/POD")),
    }
}

fn invalid(what: impl Into<String>) -> Problem {
    Problem::new("invalid-drill", what).next("man 7 quorate-drill")
}

fn refusal(record: &ClusterRecord, why: &WaitingOn) -> Problem {
    let name = &record.name;
    let problem = |code: &str| Problem::new(code, why.to_string()).at(name.clone());
    if matches!(why, WaitingOn::DownCostsQuorum { .. }) {
        return problem(QUORUM).next(format!("bring the others up first: quorate status {name}"));
    }
    if matches!(why, WaitingOn::EndpointIs(_) | WaitingOn::LastBalancer(_)) {
        return problem("refused-downtime")
            .because("the cluster could not be reached for all of the drill")
            .next("another way to it makes that safe; to see the downtime all the same: --accept-downtime");
    }
    problem("refused-unwell")
        .because("a drill is for a cluster that is well")
        .next(format!("quorate status {name}; quorate check {name}"))
}
