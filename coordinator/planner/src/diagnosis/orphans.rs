//! The etcd members and Node objects that belong to no node of the cluster file: what happens to each, and how to remove it.

use super::evidence::Evidence;
use crate::controllers::orphaned_nodes;
use crate::membership::orphans::{self, Disposition};
use crate::model::{Inputs, Member, NodeName};
use quorate_proto::check::passed;
use quorate_proto::v1::{CheckName, Code, Finding, Problem};

pub fn findings(evidence: &Evidence<'_>) -> Vec<Finding> {
    let cx = evidence.cx;
    let members = orphans::members(cx.facts, cx.desired, cx.now).into_iter();
    let members = members.map(|(orphan, disposition)| member(evidence, orphan, disposition));
    let objects = orphaned_nodes::objects(cx.facts, cx.desired, cx.now).into_iter();
    let all = members.chain(objects.map(|(name, disposition)| node(cx, name, disposition)));
    let mut findings = Vec::from_iter(all.map(|it| it.warning(CheckName::Orphans)));
    if findings.is_empty() {
        findings.push(passed(CheckName::Orphans));
    }
    findings
}

fn member(evidence: &Evidence<'_>, member: &Member, disposition: Disposition) -> Problem {
    let (id, cluster, delay) = (member.id, evidence.cluster, delay(evidence.cx));
    let kind = if member.learner { "learner" } else { "voter" };
    let never = if member.started() { "" } else { "never " };
    let what = format!(
        "the etcd member {id:x} ({kind}, {never}started) belongs to no node of the cluster file"
    );
    let remove = format!("quorate member remove {id:x} --cluster {cluster}");
    let problem = Problem::new(Code::OrphanMember, what).at(&member.peer_url);
    match disposition {
        Disposition::Removed { .. } => problem
            .because("it was added manually, or is left over from a machine that is gone")
            .next(format!("unless it starts, it is removed after {delay} if the other members keep their quorum; to remove it now: {remove}")),
        Disposition::Reported => problem
            .because("it was added manually; it holds the cluster's data, and a voter counts toward the quorum")
            .next(format!("add its machine to the cluster file, or: {remove}")),
    }
}

fn node(cx: Inputs<'_>, name: &NodeName, disposition: Disposition) -> Problem {
    let is_ready = cx.facts.orphaned_nodes.get(name).is_some_and(|it| it.ready);
    let what = format!("the Node {name} belongs to no node of the cluster file");
    let delete = format!("kubectl delete node {name}");
    let problem = Problem::new(Code::OrphanNode, what).at(&name.0);
    match disposition {
        Disposition::Removed { .. } => problem
            .because("no kubelet has ever written its status")
            .next(format!("it is deleted after {}; to delete it now: {delete}", delay(cx))),
        Disposition::Reported if is_ready => problem
            .because("a machine was joined manually")
            .next(format!("add it to the cluster file, or: kubectl drain {name} --ignore-daemonsets && {delete}")),
        Disposition::Reported => problem
            .because("its machine is gone, or its kubelet is silent while its pods keep running")
            .next(format!("once you are sure that its machine is powered off: {delete}")),
    }
}

fn delay(cx: Inputs<'_>) -> String {
    let seconds = cx.desired.orphans_after_ms / 1_000;
    match seconds % 60 {
        0 => format!("{} min", seconds / 60),
        _ => format!("{seconds} s"),
    }
}
