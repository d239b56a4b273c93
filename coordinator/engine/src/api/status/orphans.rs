//! Describes the etcd members and Node objects that belong to no node of the cluster file.

use quorate_planner::controllers::orphaned_nodes;
use quorate_planner::membership::orphans;
use quorate_planner::membership::orphans::Disposition;
use quorate_planner::model::{DesiredState, Facts, Member, NodeName, Time};
use quorate_proto::v1::{Code, Problem};
use quorate_state::ClusterRecord;

/// Describes each orphan for `quorate status` and `quorate check`: what it is, what happens to it, and how to remove it.
pub fn describe(
    record: &ClusterRecord,
    facts: &Facts,
    desired: &DesiredState,
    now: Time,
) -> Vec<Problem> {
    let members = orphans::members(facts, desired, now).into_iter();
    let members = members.map(|(member, disposition)| describe_member(record, member, disposition));
    let objects = orphaned_nodes::objects(facts, desired, now).into_iter();
    let objects = objects.map(|(name, disposition)| {
        let ready = facts.orphaned_nodes.get(name).is_some_and(|it| it.ready);
        describe_node(record, name, disposition, ready)
    });
    members.chain(objects).collect()
}

fn describe_member(record: &ClusterRecord, member: &Member, disposition: Disposition) -> Problem {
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
        Code::OrphanMember,
        format!(
            "the etcd member {:x} ({kind}, {state}) belongs to no node of the cluster file",
            member.id
        ),
    )
    .at(member.peer_url.clone());
    match disposition {
        Disposition::Removed { .. } => problem
            .because("it was added manually, or is left over from a machine that is gone")
            .next(format!(
                "unless it starts, it is removed after {} if the other members keep their quorum; to remove it now: {remove}",
                minutes(record.spec.orphans_after_ms)
            )),
        Disposition::Reported => problem
            .because("it was added manually; it holds the cluster's data, and a voter counts toward the quorum")
            .next(format!("add its machine to the cluster file, or: {remove}")),
    }
}

fn describe_node(
    record: &ClusterRecord,
    name: &NodeName,
    disposition: Disposition,
    ready: bool,
) -> Problem {
    let problem = Problem::new(
        Code::OrphanNode,
        format!("the Node {name} belongs to no node of the cluster file"),
    )
    .at(name.0.clone());
    match disposition {
        Disposition::Removed { .. } => problem
            .because("no kubelet has ever written its status")
            .next(format!(
                "it is deleted after {}; to delete it now: kubectl delete node {name}",
                minutes(record.spec.orphans_after_ms)
            )),
        Disposition::Reported if ready => problem
            .because("a machine was joined manually")
            .next(format!(
                "add it to the cluster file, or: kubectl drain {name} --ignore-daemonsets && kubectl delete node {name}"
            )),
        Disposition::Reported => problem
            .because("its machine is gone, or its kubelet is silent while its pods keep running")
            .next(format!(
                "once you are sure that its machine is powered off: kubectl delete node {name}"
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
