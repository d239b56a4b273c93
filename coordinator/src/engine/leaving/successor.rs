//! The second half of a replacement whose operation ended after the first: the old node is gone, the new one has not joined. The same
//! command goes on from there.

use crate::engine::endpoint::refuse;
use crate::engine::operation::{self, Asked};
use crate::engine::plan::{current_facts, quorum_effects, wire_stage};
use crate::engine::records::ClusterRecord;
use crate::engine::shared::Shared;
use crate::engine::wants;
use crate::store::{Entry, Kind, Prefix, Transaction};
use quorate_planner::facts::Facts;
use quorate_planner::intent::Intent;
use quorate_planner::predict;
use quorate_planner::time::Time;
use quorate_proto::v1::{ApplyResponse, PlanRemovalResponse, Problem, RemovalRequest};
use std::sync::Arc;

pub const KIND: &str = "node-replace";

pub struct Awaited {
    entry: Entry<ClusterRecord>,
    intent: Intent,
    facts: Facts,
    now: Time,
}

/// None: what is asked for is something else.
pub fn awaited(shared: &Shared, request: &RemovalRequest) -> Result<Option<Awaited>, Problem> {
    let gone = request.replace && shared.cluster_of(&request.node).is_none();
    let Some(cluster) = shared.cluster_of(&request.successor).filter(|_| gone) else {
        return Ok(None);
    };
    let entry = refuse::free_but_for(shared, &cluster, &request.successor)?;
    let new = entry
        .value
        .spec
        .node(&request.successor)
        .map(|it| &it.config);
    let Some(new) = new.filter(|it| !has_joined(shared, &entry.value, &it.name)) else {
        return Ok(None);
    };
    if !request.address.is_empty() && request.address != new.address {
        let what = format!("{} is to join as {} already", new.name, new.address);
        let next = format!(
            "leave the address out, or first: quorate node remove {}",
            new.name
        );
        return Err(Problem::new("invalid-address", what)
            .at(&request.address)
            .next(next));
    }
    let intent = wants::intent(&entry.value);
    let now = Time(shared.now_ms());
    let facts = current_facts(shared, &entry.value, &intent, now)?;
    Ok(Some(Awaited {
        entry,
        intent,
        facts,
        now,
    }))
}

/// By what it has reported last, however long ago.
pub fn has_joined(shared: &Shared, record: &ClusterRecord, node: &str) -> bool {
    let agent = shared.agents.get(node);
    let marks = agent.and_then(|it| it.report.as_ref()?.marks.clone());
    marks.is_some_and(|it| {
        it.cluster_id == record.id && !(it.finished.is_empty() && it.worker.is_empty())
    })
}

impl Awaited {
    pub fn plan(&self, request: &RemovalRequest) -> PlanRemovalResponse {
        let (record, old, new) = (&self.entry.value, &request.node, &request.successor);
        let stages = predict::unroll(&self.facts, &self.intent, self.now);
        let voters = self.facts.members().iter().filter(|it| !it.learner).count();
        PlanRemovalResponse {
            cluster: record.name.clone(),
            node: old.clone(),
            successor: new.clone(),
            revision: record.revision,
            quorum: quorum_effects(voters, &stages),
            stages: stages.iter().map(|it| wire_stage(it, record)).collect(),
            warnings: vec![format!(
                "{old} is no part of the cluster: nothing is removed, and {new} joins"
            )],
            ..PlanRemovalResponse::default()
        }
    }

    pub async fn begin(self, shared: &Arc<Shared>, caller: &str) -> Result<ApplyResponse, Problem> {
        let (asked, Entry { value, revision }) = (Asked { caller, kind: KIND }, self.entry);
        // What an earlier try found is looked at anew.
        let anew = Transaction::new().delete_all(Prefix::under(Kind::Finding, &[&value.name]));
        operation::begin(shared, &asked, value, Some(revision), anew).await
    }
}
