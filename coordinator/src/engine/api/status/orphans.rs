//! Describes the etcd members and Node objects that belong to no node of the cluster file.

use crate::engine::state::ClusterRecord;
use quorate_planner::controllers::orphaned_nodes;
use quorate_planner::membership::orphans;
use quorate_planner::membership::orphans::Fate;
use quorate_planner::model::{Facts, Intent, Member, NodeName, Time};
use quorate_proto::v1::Problem;

/// In `quorate status` and `quorate check`: what is there, what becomes of it, and the command.
pub fn shown(record: &ClusterRecord, facts: &Facts, intent: &Intent, now: Time) -> Vec<Problem> {
    let members = orphans::members(facts, intent, now).into_iter();
    let members = members.map(|(member, fate)| member_shown(record, member, fate));
    let objects = orphaned_nodes::objects(facts, intent, now).into_iter();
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
