//! What is part of a cluster and of no node of its file: what is seen of it, what operators are told, and the removal of a member on
//! their word. What goes by itself is the planner's ([`quorate_planner::orphans`]).

use super::apply;
use super::endpoint::refuse as others;
use super::observe::{Sources, fresh_report};
use super::operation::{self, Asked};
use super::plan::{current_facts, quorum_effects, wire_stage};
use super::records::ClusterRecord;
use super::shared::Shared;
use super::tracker::Tracker;
use super::wants;
use crate::store::{Entry, Transaction};
use quorate_planner::facts::{Facts, Member, MemberList, Stranger};
use quorate_planner::intent::{Intent, NodeName};
use quorate_planner::orphans::{self, Fate, Stray};
use quorate_planner::predict;
use quorate_planner::quorum;
use quorate_planner::safety;
use quorate_planner::time::Time;
use quorate_proto::v1::{ApplyResponse, KubeNode, PlanRemovalResponse, Problem, RemovalRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Of the operation in which a member goes on the operator's word.
pub const KIND: &str = "member-remove";

/// From the newest list of Node objects. While nobody lists them nothing is known, and nothing new either.
pub fn observe(sources: &Sources<'_>, tracker: &mut Tracker) -> BTreeMap<NodeName, Stranger> {
    let Some(list) = node_objects(sources) else {
        return BTreeMap::new();
    };
    let of_nobody = |node: &&KubeNode| sources.intent.node(&NodeName(node.name.clone())).is_none();
    let strangers: BTreeMap<NodeName, &KubeNode> = list
        .iter()
        .filter(of_nobody)
        .map(|node| (NodeName(node.name.clone()), node))
        .collect();
    let names: BTreeSet<NodeName> = strangers.keys().cloned().collect();
    tracker.observe_strangers(&names, sources.now);
    let stranger = |name: &NodeName, node: &KubeNode| Stranger {
        ready: node.ready,
        reported: !node.kubelet_version.is_empty(),
        seen_since: tracker.stranger_since(name).unwrap_or(sources.now),
    };
    strangers
        .iter()
        .map(|(name, node)| (name.clone(), stranger(name, node)))
        .collect()
}

/// Nodes that are to be reset, and have a Node object.
pub fn dirty_objects(sources: &Sources<'_>) -> BTreeSet<NodeName> {
    let names = node_objects(sources)
        .into_iter()
        .flatten()
        .map(|it| &it.name);
    let dirty = names.filter(|it| sources.record.dirty.contains(*it));
    dirty.cloned().map(NodeName).collect()
}

/// The newest list that a control plane has told.
fn node_objects<'a>(sources: &Sources<'a>) -> Option<&'a [KubeNode]> {
    let lists = sources.intent.members().filter_map(|node| {
        let agent = sources.agents.get(&node.name.0)?;
        let kube = fresh_report(sources, agent)?.kube.as_ref()?;
        kube.nodes_known.then_some((agent.reported_ms, &kube.nodes))
    });
    let (_, newest) = lists.max_by_key(|(reported_ms, _)| *reported_ms)?;
    Some(newest)
}

/// In `quorate status` and `quorate check`: what is there, what becomes of it, and the command.
pub fn shown(record: &ClusterRecord, facts: &Facts, intent: &Intent, now: Time) -> Vec<Problem> {
    let members = orphans::members(facts, intent, now).into_iter();
    let members = members.map(|(member, fate)| member_shown(record, member, fate));
    let objects = orphans::objects(facts, intent, now).into_iter();
    let objects = objects.map(|(name, fate)| {
        let ready = facts.strangers.get(name).is_some_and(|it| it.ready);
        object_shown(record, name, fate, ready)
    });
    members.chain(objects).collect()
}

fn member_shown(record: &ClusterRecord, member: &Member, fate: Fate) -> Problem {
    let kind = if member.learner { "learner" } else { "voter" };
    let state = if member.started() {
        "started"
    } else {
        "never started"
    };
    let remove = format!(
        "quorate member remove {:x} --cluster {}",
        member.id, record.name
    );
    let problem = Problem::new(
        "orphan-member",
        format!(
            "the etcd member {:x} ({kind}, {state}) belongs to no node of the cluster file",
            member.id
        ),
    )
    .at(member.peer_url.clone());
    match fate {
        Fate::Cleaned { .. } => problem
            .because("it was added by hand, or is left of a machine that is gone")
            .next(format!(
                "none: unless it starts it is removed after {}, when the others keep their quorum without it; sooner: {remove}",
                minutes(record.spec.orphans_after_ms)
            )),
        Fate::Shown => problem
            .because("it was added by hand; it has the cluster's data, and as a voter it counts for the quorum")
            .next(format!("add its machine to the cluster file, or: {remove}")),
    }
}

fn object_shown(record: &ClusterRecord, name: &NodeName, fate: Fate, ready: bool) -> Problem {
    let problem = Problem::new(
        "orphan-node",
        format!("the Node {name} belongs to no node of the cluster file"),
    )
    .at(name.0.clone());
    match fate {
        Fate::Cleaned { .. } => problem
            .because("no kubelet has ever written its status")
            .next(format!(
                "none: it is deleted after {}; sooner: kubectl delete node {name}",
                minutes(record.spec.orphans_after_ms)
            )),
        Fate::Shown if ready => problem
            .because("a machine has joined by hand")
            .next(format!(
                "add it to the cluster file, or: kubectl drain {name} --ignore-daemonsets && kubectl delete node {name}"
            )),
        Fate::Shown => problem
            .because("its machine is gone, or its kubelet is silent while its pods run on")
            .next(format!(
                "once its machine is certain to be without power: kubectl delete node {name}"
            )),
    }
}

fn minutes(ms: u64) -> String {
    let seconds = ms / 1_000;
    match seconds % 60 {
        0 => format!("{} min", seconds / 60),
        _ => format!("{seconds} s"),
    }
}

// ---- on the operator's word

struct Considered {
    entry: Entry<ClusterRecord>,
    wish: ClusterRecord,
    intent: Intent,
    facts: Facts,
    now: Time,
    refusals: Vec<Problem>,
}

pub fn plan(shared: &Arc<Shared>, request: &RemovalRequest) -> PlanRemovalResponse {
    let node = format!("the etcd member {:x}", request.member);
    let considered = match consider(shared, request) {
        Ok(considered) => considered,
        Err(problem) => {
            return PlanRemovalResponse {
                node,
                refusals: vec![problem],
                ..PlanRemovalResponse::default()
            };
        }
    };
    let mut answer = PlanRemovalResponse {
        cluster: considered.wish.name.clone(),
        node,
        member: request.member,
        revision: considered.entry.value.revision,
        refusals: considered.refusals.clone(),
        ..PlanRemovalResponse::default()
    };
    if answer.refusals.is_empty() {
        let (facts, intent) = (&considered.facts, &considered.intent);
        let stages = predict::unroll(facts, intent, considered.now);
        let before = facts.members().iter().filter(|m| !m.learner).count();
        answer.quorum = quorum_effects(before, &stages);
        answer.stages = stages
            .iter()
            .map(|stage| wire_stage(stage, &considered.wish))
            .collect();
    }
    answer
}

pub async fn begin(
    shared: &Arc<Shared>,
    caller: &str,
    request: &RemovalRequest,
) -> Result<ApplyResponse, Problem> {
    let considered = consider(shared, request)?;
    if !considered.refusals.is_empty() {
        return Err(apply::first_of(considered.refusals));
    }
    let asked = Asked { caller, kind: KIND };
    let known = Some(considered.entry.revision);
    operation::begin(shared, &asked, considered.wish, known, Transaction::new()).await
}

fn consider(shared: &Arc<Shared>, request: &RemovalRequest) -> Result<Considered, Problem> {
    let entry = others::free(shared, &request.cluster)?;
    let now = Time(shared.now_ms());
    let mut wish = entry.value.clone();
    let facts = current_facts(shared, &wish, &wants::intent(&wish), now)?;
    let members = match &facts.etcd.list {
        MemberList::Known(members) => members,
        MemberList::Unknown | MemberList::Conflict(_) => return Err(undecided(&wish)),
    };
    let member = members.iter().find(|it| it.id == request.member);
    let member = member.ok_or_else(|| no_member(&wish, request.member))?;
    wish.stray = Some(Stray {
        member: member.id,
        peer_url: member.peer_url.clone(),
    });
    let intent = wants::intent(&wish);
    let refusals = refusals(&wish, &intent, members, member);
    Ok(Considered {
        refusals,
        entry,
        wish,
        intent,
        facts,
        now,
    })
}

fn undecided(record: &ClusterRecord) -> Problem {
    Problem::new(
        super::leaving::QUORUM,
        "no etcd member gives a list that a majority agrees on",
    )
    .at(record.name.clone())
    .because("without a majority etcd takes no change of its members")
    .next(format!(
        "bring members back: quorate status {}",
        record.name
    ))
}

fn no_member(record: &ClusterRecord, member: u64) -> Problem {
    Problem::new(
        "not-found-member",
        format!("{} has no etcd member {member:x}", record.name),
    )
    .next(format!("quorate status {} -o wide lists them", record.name))
}

fn refusals(
    record: &ClusterRecord,
    intent: &Intent,
    members: &[Member],
    member: &Member,
) -> Vec<Problem> {
    if let Some(node) = intent.by_peer_url(&member.peer_url) {
        let what = format!("the member {:x} is that of {}", member.id, node.name);
        return vec![
            Problem::new("refused-of-node", what)
                .at(node.name.0.clone())
                .next(format!("quorate node remove {}", node.name)),
        ];
    }
    let voters = members.iter().filter(|it| !it.learner).count();
    let healthy = safety::able_others(members, member.id);
    if member.learner || quorum::can_remove(voters, healthy) {
        return Vec::new();
    }
    let stay = voters.saturating_sub(1);
    vec![
        Problem::new(
            super::leaving::QUORUM,
            format!(
                "without it {healthy} of {stay} voters would be healthy; {} are needed",
                quorum::quorum(stay)
            ),
        )
        .at(member.peer_url.clone())
        .next(format!(
            "bring the others up first: quorate status {}",
            record.name
        )),
    ]
}

#[cfg(test)]
mod tests;
