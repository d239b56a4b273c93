//! Builds etcd's member list and each member's health from the members' reports.

use super::sources::{OrderEnd, Sources, is_fresh};
use crate::agents::AgentState;
use quorate_planner::model::Time;
use quorate_planner::model::{Member, MemberHealth, MemberList, Observed};
use quorate_planner::safety;
use quorate_proto::v1::EtcdView;

/// An agent abandons an observation that takes longer than this.
const OLDEST_OBSERVATION_MS: u64 = 30_000;

/// A learner that etcd has confirmed adding.
#[derive(Clone, Debug)]
pub struct Added {
    pub member: u64,
    /// The node that made the call, and the end of its order.
    pub via: String,
    pub ended: OrderEnd,
}

impl Added {
    /// Discards the views whose member list is older than the add. The time a report arrives does not show that: an agent may have read
    /// the list before the add, or from a follower that had not applied it yet. Such a list would end the join, and the learner would
    /// then be dropped as a leftover.
    pub fn discard_older(&self, sources: &Sources<'_>, views: &mut Vec<(&str, &EtcdView)>) {
        let lacks = |view: &EtcdView| {
            !view.members.is_empty() && view.members.iter().all(|it| it.id != self.member)
        };
        // The member that made the call has applied the add. If a later report of its agent lacks the learner, it has been removed.
        let agent = sources.agents.get(&self.via);
        let later = self.ended.report > 0 && agent.is_some_and(|it| self.ended.is_before(it));
        let removed = later
            && views
                .iter()
                .any(|(node, it)| *node == self.via && lacks(it));
        if !removed && sources.now.since(Time(self.ended.at_ms)) <= OLDEST_OBSERVATION_MS {
            views.retain(|(_, view)| !lacks(view));
        }
    }
}

/// Only membership orders make this view outdated. Otherwise every order would cause a gap and restart the wait for stability.
pub fn etcd_view<'a>(sources: &Sources<'_>, agent: &'a AgentState) -> Option<&'a EtcdView> {
    let fresh = agent.connected
        && is_fresh(sources, agent, agent.reported_ms)
        && agent.reported_ms >= sources.past.membership_ended_ms;
    let report = agent.report.as_deref().filter(|_| fresh)?;
    report.etcd.as_ref()
}

/// Whether etcd is running, or is still receiving its data and cannot answer yet.
pub fn is_present(view: Option<&EtcdView>) -> bool {
    view.is_some_and(|view| view.running || view.receives)
}

/// The member list follows from etcd's log, so the linearizable view with the highest applied index is the newest.
pub fn member_list(views: &[(&str, &EtcdView)]) -> MemberList {
    let linearizable: Vec<&EtcdView> = views
        .iter()
        .map(|(_, view)| *view)
        .filter(|view| view.linearizable && !view.members.is_empty())
        .collect();
    let Some(newest) = linearizable.iter().max_by_key(|view| view.applied_index) else {
        return MemberList::Unknown;
    };
    if let Some((node, other)) = views
        .iter()
        .find(|(_, v)| v.running && v.cluster_id != 0 && v.cluster_id != newest.cluster_id)
    {
        return MemberList::Conflict(format!(
            "{node} belongs to the etcd cluster {:x}, the others to {:x}",
            other.cluster_id, newest.cluster_id
        ));
    }
    // A removed member has applied less than the members that no longer list it. If it has applied more, the histories differ: a bootstrap
    // node lost its data and created the cluster again with the same IDs.
    let listed = |id: u64| newest.members.iter().any(|member| member.id == id);
    let knows_more = |v: &EtcdView| v.running && v.applied_index > newest.applied_index;
    let unlisted = |v: &EtcdView| v.member_id != 0 && !listed(v.member_id);
    if let Some((node, _)) = views.iter().find(|(_, v)| knows_more(v) && unlisted(v)) {
        return MemberList::Conflict(format!(
            "{node} has applied more entries than the members that do not list it, so one side has lost its data"
        ));
    }
    let members = newest.members.iter().map(|member| Member {
        id: member.id,
        name: (!member.name.is_empty()).then(|| member.name.clone()),
        peer_url: member.peer_urls.first().cloned().unwrap_or_default(),
        learner: member.learner,
        seen_since: Time(0),
        health: health(views, member.id),
    });
    MemberList::Known(members.collect())
}

fn health(views: &[(&str, &EtcdView)], id: u64) -> Observed<MemberHealth> {
    let view = views
        .iter()
        .map(|(_, view)| *view)
        .find(|v| v.running && v.member_id == id);
    match view {
        Some(view) if view.alarms_known => Observed::Known(MemberHealth {
            serving: view.linearizable,
            leader: view.leader,
            term: view.term,
            applied: view.applied_index,
            db_size: view.db_size,
            db_quota: match view.db_quota {
                0 => safety::DEFAULT_DB_QUOTA,
                quota => quota,
            },
            alarms: view
                .alarms
                .iter()
                .filter(|a| [id, quorate_proto::repair::NO_MEMBER].contains(&a.member_id))
                .map(|a| a.kind.clone())
                .collect(),
        }),
        Some(_) | None => Observed::Unknown,
    }
}
