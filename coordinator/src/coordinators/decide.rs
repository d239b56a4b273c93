//! Chooses the next steps toward the stored list of coordinators (pure).
//!
//! The store moves to etcd only when every member has joined it, and a standby gets the CA only after that. So no standby can be elected
//! while a coordinator serves from its own disk. The store moves back only when no other member is left.

#[cfg(test)]
mod tests;

use super::record::{Member, Record, Stage};
use crate::engine::api::coordinators::EtcdCluster;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The node of the leader.
    pub own: String,
    /// The store is in etcd.
    pub is_shared: bool,
    /// The agents have had the time to find this leader.
    pub has_settled: bool,
    pub cluster: Option<EtcdCluster>,
    /// By node ID.
    pub machines: BTreeMap<String, Machine>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Machine {
    pub enrolled: bool,
    pub connected: bool,
    pub has_user: bool,
    pub etcd_agent_enrolled: bool,
    pub etcd_agent_reports: bool,
    /// How many artifacts its standby lacks. `None` if that does not report.
    pub lacks_artifacts: Option<usize>,
}

/// Each text is the name of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Prepare(String),
    FormEtcd,
    MoveToEtcd,
    Start(String),
    /// Its certificate was revoked, so it is no longer trusted.
    Expel(String),
    Resign,
    RemoveFromEtcd(String),
    Depart(String),
    MoveToDisk,
    Dissolve,
    ForgetEtcd,
    Revoke(String),
    CleanUp(String),
}

impl Step {
    pub fn node(&self) -> Option<&str> {
        use Step::*;
        match self {
            Prepare(it) | Start(it) | Expel(it) | RemoveFromEtcd(it) | Depart(it) | Revoke(it)
            | CleanUp(it) => Some(it),
            FormEtcd | MoveToEtcd | Resign | MoveToDisk | Dissolve | ForgetEtcd => None,
        }
    }

    /// It only waits for an agent or for the engine, so others run beside it, and the wait may be given up.
    pub fn waits(&self) -> bool {
        use Step::*;
        matches!(
            self,
            Prepare(_) | FormEtcd | Start(_) | RemoveFromEtcd(_) | ForgetEtcd | CleanUp(_)
        )
    }
}

impl Facts {
    pub fn of(&self, member: &Member) -> Machine {
        self.machines
            .get(&member.node_id)
            .copied()
            .unwrap_or_default()
    }

    /// Whether it is a standby that can take over.
    pub fn is_ready(&self, member: &Member) -> bool {
        member.node != self.own
            && member.stage == Stage::Running
            && self.of(member).lacks_artifacts == Some(0)
    }

    /// Whether its etcd member has joined. `None` if the cluster does not have its node.
    fn in_etcd(&self, member: &Member) -> Option<bool> {
        self.cluster
            .as_ref()?
            .nodes
            .get(&member.etcd_node())
            .copied()
    }
}

pub fn next(record: &Record, facts: &Facts) -> Vec<Step> {
    if record.members.is_empty() && facts.cluster.is_some() {
        return vec![Step::ForgetEtcd];
    }
    let clean_up = |member: &Member| match facts.of(member) {
        it if it.etcd_agent_enrolled || it.has_user => Some(Step::Revoke(member.node.clone())),
        it => (it.connected || !it.enrolled).then(|| Step::CleanUp(member.node.clone())),
    };
    let steps = shrink(record, facts).unwrap_or_else(|| grow(record, facts));
    steps
        .into_iter()
        .chain(record.departed.iter().filter_map(clean_up))
        .collect()
}

/// `None` if no member is to leave. They leave one at a time: the lost ones first, and the leader last.
fn shrink(record: &Record, facts: &Facts) -> Option<Vec<Step>> {
    let has_successor = record.members.iter().any(|it| facts.is_ready(it));
    let is_revoked = |member: &&Member| {
        let (machine, needs_agent) = (
            facts.of(member),
            record.external.is_none() && member.stage != Stage::Added,
        );
        let may_go = member.stage != Stage::Leaving
            && (member.node != facts.own || has_successor || !facts.is_shared);
        may_go && (!machine.enrolled || (needs_agent && !machine.etcd_agent_enrolled))
    };
    let leaving = record
        .members
        .iter()
        .filter(|it| it.stage == Stage::Leaving);
    let first = leaving.min_by_key(|it| (it.node == facts.own, facts.of(it).etcd_agent_reports));
    let step = match (
        record.members.iter().find(is_revoked),
        first,
        facts.is_shared,
    ) {
        (_, _, true) if record.members.len() == 1 => Some(Step::MoveToDisk),
        (_, _, false) if record.members.len() == 1 => Some(Step::Dissolve),
        (Some(it), _, _) => Some(Step::Expel(it.node.clone())),
        (None, None, _) => return None,
        // Nothing depends on an etcd that is still being formed.
        (None, Some(_), false) => Some(Step::Dissolve),
        (None, Some(it), true) if it.node == facts.own => has_successor.then_some(Step::Resign),
        (None, Some(it), true) if facts.in_etcd(it).is_none() => {
            Some(Step::Depart(it.node.clone()))
        }
        (None, Some(it), true) => (facts.has_settled || facts.of(it).etcd_agent_reports)
            .then(|| Step::RemoveFromEtcd(it.node.clone())),
    };
    Some(Vec::from_iter(step))
}

fn grow(record: &Record, facts: &Facts) -> Vec<Step> {
    let at = |stage| record.members.iter().filter(move |it| it.stage == stage);
    let has_joined =
        |member: &Member| record.external.is_some() || facts.in_etcd(member) == Some(true);
    let is_clean = |member: &&Member| record.departed.iter().all(|it| it.node != member.node);
    if at(Stage::Added).next().is_some() {
        let ready = at(Stage::Added)
            .filter(is_clean)
            .filter(|it| facts.of(it).connected);
        ready.map(|it| Step::Prepare(it.node.clone())).collect()
    } else if !at(Stage::Prepared).all(has_joined) {
        Vec::from_iter(
            at(Stage::Prepared)
                .all(|it| facts.of(it).etcd_agent_reports)
                .then_some(Step::FormEtcd),
        )
    } else if record.members.is_empty() || facts.cluster.as_ref().is_some_and(|it| it.is_busy) {
        Vec::new()
    } else if facts.is_shared {
        at(Stage::Prepared)
            .filter(|it| facts.of(it).connected)
            .map(|it| Step::Start(it.node.clone()))
            .collect()
    } else {
        vec![Step::MoveToEtcd]
    }
}
