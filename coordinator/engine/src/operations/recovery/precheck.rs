//! Finds out what data each member holds, chooses the source of a recovery, and lists the reasons to refuse it.

use crate::shared::Shared;
use quorate_planner::model::{ChangeKind, Facts, MemberList, NodeName, StepKind};
use quorate_planner::safety::quorum;
use quorate_proto::v1::{Code, EtcdView, Problem, RecoveryRequest, SnapshotInfo};
use quorate_state::ClusterRecord;
use std::collections::BTreeSet;

/// One etcd member, as its agent reports it.
pub struct Survivor {
    pub name: String,
    pub connected: bool,
    /// Whether etcd is running, or `None` if that was not reported.
    pub running: Option<bool>,
    /// The applied Raft index, or `None` if etcd does not report it.
    pub applied: Option<u64>,
    /// It has no committed data, because it never joined, is still joining or is being reset.
    pub holds_no_data: bool,
    /// Its etcd is running, or its join was finished. A node that was only prepared has no etcd configuration to start a snapshot with,
    /// and one that awaits its cleanup may be about to lose it.
    has_etcd: bool,
    /// The last key space revision that it reported.
    revision: u64,
    snapshots: Vec<SnapshotInfo>,
}

impl Survivor {
    pub fn snapshot(&self, id: &str) -> Option<&SnapshotInfo> {
        self.snapshots.iter().find(|it| it.id == id)
    }
}

pub struct Survey<'a> {
    pub record: &'a ClusterRecord,
    pub facts: &'a Facts,
    pub members: Vec<Survivor>,
    /// The number of voters according to etcd's members, or else according to the cluster file.
    pub voters: usize,
    pub without: &'a BTreeSet<NodeName>,
    request: &'a RecoveryRequest,
}

pub fn survey<'a>(
    shared: &Shared,
    record: &'a ClusterRecord,
    facts: &'a Facts,
    without: &'a BTreeSet<NodeName>,
    request: &'a RecoveryRequest,
) -> Survey<'a> {
    let agents = shared.agents_of(record);
    let mut listed = 0;
    let members: Vec<Survivor> = record
        .spec
        .etcd_members()
        .map(|member| {
            let name = member.config.name.clone();
            let known = facts.node(&NodeName(name.clone()));
            let report = agents.get(&name).and_then(|agent| agent.report.as_ref());
            let etcd: Option<&EtcdView> = report.and_then(|report| report.etcd.as_ref());
            let revision = etcd.map_or(0, |etcd| etcd.revision);
            let snapshots = report.map(|report| report.snapshots.clone());
            let etcd = etcd.filter(|etcd| known.etcd_running.is(&true) && etcd.running);
            let voters = etcd.map_or(0, |it| it.members.iter().filter(|m| !m.learner).count());
            listed = listed.max(voters);
            let clean =
                known.is_marked(|it| !(it.ca || it.bootstrapped || it.prepared || it.finished));
            let change = facts.membership_lock.as_ref();
            let joins = change.is_some_and(|it| it.kind == ChangeKind::Join && it.node.0 == name);
            let resets = (facts.running.by_name(&name)).any(|run| run.kind == StepKind::Reset);
            Survivor {
                connected: known.connected,
                running: known.etcd_running.known().copied(),
                applied: etcd.map(|etcd| etcd.applied_index),
                holds_no_data: clean || joins || resets || etcd.is_some_and(|etcd| etcd.learner),
                has_etcd: !record.dirty.contains(&name)
                    && (etcd.is_some() || known.is_marked(|it| it.bootstrapped || it.finished)),
                revision,
                snapshots: snapshots.unwrap_or_default(),
                name,
            }
        })
        .collect();
    let in_file = members.iter().filter(|it| !it.holds_no_data).count();
    Survey {
        record,
        facts,
        voters: if listed > 0 { listed } else { in_file },
        members,
        without,
        request,
    }
}

pub fn not_a_member(cluster: &str, node: &NodeName) -> Problem {
    let what = format!("{node} is not an etcd member of {cluster}");
    let next = format!("list the members: quorate status {cluster}");
    Problem::new(Code::NotFoundNode, what).next(next)
}

impl Survey<'_> {
    /// With external etcd, every API server is stopped for the recovery, unless its machine is given up.
    fn api_server_refusals(&self) -> Vec<Problem> {
        let spec = &self.record.spec;
        if !spec.has_external_etcd() {
            return Vec::new();
        }
        let names = || spec.members().map(|it| NodeName(it.config.name.clone()));
        if names().all(|it| self.without.contains(&it)) {
            let what = "--without lists every control plane".to_owned();
            return vec![
                self.refused(Code::RefusedNoSurvivor, what)
                    .because("only the control planes have the Kubernetes CAs")
                    .next("bring up one control plane, and leave it out of --without"),
            ];
        }
        let refusal = |name: NodeName| {
            let problem = match (self.without.contains(&name), self.facts.node(&name).connected) {
            (true, true) => Problem::new(Code::RefusedAlive, format!("{name} is connected")).next("leave it out of --without"),
            (false, false) => Problem::new(Code::RefusedAway, format!("{name} cannot be reached"))
                .because("its API server must be stopped, or it would keep serving data that the recovery discards")
                .next(format!("bring it up and wait for its agent; if it is permanently lost, add --without {name}")),
            (true, false) | (false, true) => return None,
        };
            Some(problem.at(name.0))
        };
        names().filter_map(refusal).collect()
    }

    fn is_excluded(&self, member: &Survivor) -> bool {
        self.without.contains(&NodeName(member.name.clone()))
    }

    /// The members whose data the cluster could be recovered from.
    fn candidates(&self) -> impl Iterator<Item = &Survivor> {
        let usable = |it: &&Survivor| it.connected && !it.holds_no_data && !self.is_excluded(it);
        self.members.iter().filter(usable)
    }

    /// The candidates that can restore the requested snapshot. One that awaits its cleanup may be half reset, so it counts only if
    /// there is no intact member to stop.
    fn holders(&self) -> impl Iterator<Item = &Survivor> {
        let any_intact = self.candidates().any(|it| it.has_etcd);
        self.candidates()
            .filter(|it| it.snapshot(&self.request.snapshot).is_some())
            .filter(move |it| !(any_intact && self.record.dirty.contains(&it.name)))
    }

    /// The highest known revision of any member or snapshot, or 0 if none is known.
    pub fn last_revision(&self) -> u64 {
        let reported = self.members.iter().map(|it| it.revision);
        let saved = self.members.iter().flat_map(|it| &it.snapshots);
        let all = reported.chain(saved.map(|it| it.revision));
        all.max().unwrap_or_default()
    }

    /// The requested member or a holder of the requested snapshot. The default is the survivor with the highest applied index.
    pub fn source(&self) -> Option<&Survivor> {
        let member = &self.request.from_member;
        let snapshot = &self.request.snapshot;
        if !snapshot.is_empty() {
            // A reset keeps snapshots, so a node that has yet to join again may hold one. It is used only if it is named.
            return self
                .holders()
                .find(|it| it.name == *member || member.is_empty() && it.has_etcd);
        }
        if !member.is_empty() {
            return self.candidates().find(|it| it.name == *member);
        }
        let reporting = self.candidates().filter(|it| it.applied.is_some());
        // On a tie, the first in the cluster file wins.
        reporting.reduce(|best, it| if it.applied > best.applied { it } else { best })
    }

    pub fn refusals(&self) -> Vec<Problem> {
        let from_snapshot = !self.request.snapshot.is_empty();
        // A snapshot may be restored despite a quorum, because bad data is replicated to every member.
        let quorum = self.quorum_refusal().filter(|_| !from_snapshot);
        let mut problems: Vec<Problem> = quorum.into_iter().collect();
        problems.extend(self.reachability_refusals());
        problems.extend(self.api_server_refusals());
        if problems.is_empty() {
            problems.extend(match from_snapshot {
                true => self.snapshot_refusal().into_iter().collect(),
                false => self.source_refusals(),
            });
        }
        problems
    }

    /// Refuses unless a usable member holds the snapshot.
    fn snapshot_refusal(&self) -> Option<Problem> {
        if self.source().is_some() {
            return None;
        }
        let holds = |it: &&Survivor| it.snapshot(&self.request.snapshot).is_some();
        let holders: Vec<&str> = (self.members.iter().filter(holds))
            .map(|it| it.name.as_str())
            .collect();
        let because = match holders.as_slice() {
            [] => "no member has reported it".to_owned(),
            names => format!(
                "the members that hold it ({}) are unreachable, not joined, being reset, or excluded by --without or --from-member",
                names.join(", ")
            ),
        };
        let what = match self.request.from_member.as_str() {
            "" => "no surviving member holds this snapshot".to_owned(),
            member => format!("{member} does not hold this snapshot, or is not a surviving member"),
        };
        let next = match self.holders().next() {
            Some(holder) => format!("to use the copy on {0}: --from-member {0}", holder.name),
            None if self.candidates().any(|it| holds(&it)) => {
                "repeat this once a holder has joined again, or restore an exported file: man quorate-recovery".to_owned()
            }
            None => format!("quorate snapshot list --cluster {}", self.record.name),
        };
        Some(
            Problem::new(Code::MissingSnapshot, what)
                .at(&self.request.snapshot)
                .because(because)
                .next(next),
        )
    }

    fn refused(&self, code: Code, what: String) -> Problem {
        Problem::new(code, what).at(self.record.name.clone())
    }

    /// Refuses unless the quorum is really lost.
    fn quorum_refusal(&self) -> Option<Problem> {
        let name = &self.record.name;
        let running = |it: &&Survivor| it.running == Some(true) && !it.holds_no_data;
        let running = self.members.iter().filter(running).count();
        let voters = self.voters;
        let needed = quorum::quorum(self.voters);
        let refused = |what: String| self.refused(Code::RefusedQuorum, what);
        Some(match &self.facts.etcd.list {
            MemberList::Known(_) => {
                refused("etcd has quorum: its members agree on the member list".to_owned())
                    .next("remove dead members instead: quorate node remove NODE --dead")
            }
            MemberList::Conflict(detail) => refused(format!(
                "etcd members disagree, and some have a quorum: {detail}"
            ))
            .next(format!("quorate check {name}")),
            MemberList::Unknown if running < needed => return None,
            MemberList::Unknown => refused(format!(
                "{running} of {voters} etcd voters are running, and the quorum is {needed}"
            ))
            .because("they cannot reach each other, or are electing a leader")
            .next(format!(
                "quorate check {name}; then repair the network between them"
            )),
        })
    }

    /// Every member must either report its state or be listed in `--without`. A listed member must not be running etcd.
    fn reachability_refusals(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for named in self.without {
            let mut servers = self.record.spec.servers();
            if !servers.any(|it| it.config.name == named.0) {
                problems.push(not_a_member(&self.record.name, named).at(&named.0));
            }
        }
        for member in &self.members {
            let name = &member.name;
            let because = "its data may be newer than that of the other members";
            let if_lost = format!("if it is permanently lost, add --without {name}");
            match (self.is_excluded(member), member.connected, member.running) {
                (true, true, Some(true) | None) => problems.push(
                    Problem::new(Code::RefusedAlive, format!("{name} is connected, and its etcd may be running"))
                        .at(name.clone())
                        .because(because)
                        .next(format!(
                            "leave it out of --without; if its data is bad, power {name} off instead and repeat this command, which removes it from the cluster"
                        )),
                ),
                (false, false, _) => problems.push(
                    Problem::new(Code::RefusedAway, format!("{name} cannot be reached"))
                        .at(name.clone())
                        .because(because)
                        .next(format!("bring it up and wait for its agent; {if_lost}")),
                ),
                (false, true, None) => problems.push(
                    Problem::new(Code::RefusedUnknown, format!("{name} has not reported whether its etcd is running"))
                        .at(name.clone())
                        .next("retry in a moment"),
                ),
                (true, ..) | (false, true, Some(_)) => {}
            }
        }
        problems
    }

    /// Refuses if there is no source, or if another member may have newer data.
    fn source_refusals(&self) -> Vec<Problem> {
        let cluster = &self.record.name;
        let named = self.request.from_member.as_str();
        let from_snapshot = format!(
            "quorate snapshot list --cluster {cluster}; quorate cluster recover {cluster} --snapshot ID"
        );
        let Some(source) = self.source() else {
            let what = match (named, self.candidates().count()) {
                ("", 0) => "no surviving member has usable data".to_owned(),
                ("", _) => "no surviving member reports its applied index".to_owned(),
                (named, _) => format!("{named} is not a surviving member with usable data"),
            };
            let next = match (named, self.candidates().next()) {
                ("", Some(first)) => format!(
                    "choose one, and list the others in --without: quorate cluster recover {cluster} --from-member {}",
                    first.name
                ),
                (_, Some(first)) => format!("choose another member: --from-member {}", first.name),
                (_, None) => from_snapshot,
            };
            return vec![self.refused(Code::RefusedNoSurvivor, what).next(next)];
        };
        let mut problems = Vec::new();
        for other in self.candidates().filter(|it| it.name != source.name) {
            let name = &other.name;
            let chosen = &source.name;
            let from_other = format!("recover from it: --from-member {name}");
            let (what, next) = match (source.applied, other.applied) {
                (Some(own), Some(newer)) if newer > own => (
                    format!(
                        "{name} has newer data: its applied index is {newer}, and that of {chosen} is {own}"
                    ),
                    from_other,
                ),
                (None, Some(_)) => (
                    format!("{chosen} does not report its applied index, but {name} does"),
                    from_other,
                ),
                (_, None) => (
                    format!(
                        "{name} may have newer data: its etcd does not report its applied index"
                    ),
                    format!(
                        "on {name}: systemctl restart etcd; if its data is lost, add --without {name}"
                    ),
                ),
                (Some(_), Some(_)) => continue,
            };
            problems.push(self.refused(Code::RefusedBetterCopy, what).next(next));
        }
        problems
    }
}
