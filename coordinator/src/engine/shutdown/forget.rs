//! `quorate cluster forget`: the cluster's record goes, so that its name and its machines may be used anew. Allowed at any time, as it is
//! the way out of a cluster that can neither be formed nor repaired.

use super::ask::FORGET;
use crate::engine::cluster::ClusterLoop;
use crate::engine::endpoint::refuse as others;
use crate::engine::operation::{self, Asked};
use crate::engine::plan::{action_word, current_facts};
use crate::engine::records::{ClusterRecord, OperationRecord, OperationState};
use crate::engine::shared::Shared;
use crate::engine::view::View;
use crate::engine::{apply, wants};
use crate::store::{Entry, Key, Kind, Prefix, Transaction};
use quorate_planner::intent::NodeName;
use quorate_planner::progress::describe;
use quorate_planner::shutdown::{Shutdown, Wanted};
use quorate_planner::step::StepKind;
use quorate_planner::time::Time;
use quorate_proto::v1::*;
use std::sync::Arc;

struct Considered {
    entry: Entry<ClusterRecord>,
    /// Nodes that are to be reset.
    reset: Vec<String>,
    /// Those that would be if they could be reached.
    away: Vec<String>,
    refusals: Vec<Problem>,
}

pub fn plan(shared: &Shared, request: &PowerRequest) -> Result<PlanPowerResponse, Problem> {
    let considered = consider(shared, request)?;
    let record = &considered.entry.value;
    let steps = considered.reset.iter().map(|node| PlanStep {
        node: node.clone(),
        action: action_word(StepKind::Reset).to_owned(),
        detail: describe(StepKind::Reset).to_owned(),
        membership_change: false,
    });
    let stage = PlanStage {
        steps: steps.collect(),
    };
    Ok(PlanPowerResponse {
        cluster: record.name.clone(),
        revision: record.revision,
        forget: true,
        stages: [stage]
            .into_iter()
            .filter(|it| !it.steps.is_empty())
            .collect(),
        warnings: warnings(&considered, request),
        refusals: considered.refusals,
        ..PlanPowerResponse::default()
    })
}

pub async fn begin(
    shared: &Arc<Shared>,
    caller: &str,
    request: &PowerRequest,
) -> Result<ApplyResponse, Problem> {
    if !caller.starts_with("admin/") {
        return Err(
            Problem::new("denied-forget", "only an admin may forget a cluster")
                .at(request.forget.clone())
                .because("what it holds may be lost with it")
                .next("ask an admin: quorate certificates issued 'admin/*' names them"),
        );
    }
    let considered = consider(shared, request)?;
    if !considered.refusals.is_empty() {
        return Err(apply::first_of(considered.refusals));
    }
    let record = considered.entry.value;
    let wish = ClusterRecord {
        shutdown: Some(Shutdown {
            wanted: Wanted::Forgotten,
            since: Time(shared.now_ms()),
        }),
        dirty: considered.reset.into_iter().collect(),
        // These have rounds of their own.
        recovery: None,
        leaving: None,
        ..record
    };
    let asked = Asked {
        caller,
        kind: FORGET,
    };
    let transaction = Transaction::new().delete(Key::slot(&wish.name));
    let known = Some(considered.entry.revision);
    operation::begin(shared, &asked, wish, known, transaction).await
}

fn consider(shared: &Shared, request: &PowerRequest) -> Result<Considered, Problem> {
    let entry = others::known(shared, &request.forget)?;
    let record = &entry.value;
    let intent = wants::intent(record);
    let facts = current_facts(shared, record, &intent, Time(shared.now_ms()))?;
    let names = record.spec.nodes.iter().map(|node| &node.config.name);
    let (reset, away) = names
        .filter(|name| request.reset && !facts.is_clean(&NodeName((*name).clone())))
        .cloned()
        .partition(|name| facts.node(&NodeName(name.clone())).connected);
    let refusals = fenced(record).filter(|_| !request.reset);
    Ok(Considered {
        refusals: refusals.into_iter().collect(),
        reset,
        away,
        entry,
    })
}

/// They would stop their pods some time after the coordinator is gone, which nobody would think of by then.
fn fenced(record: &ClusterRecord) -> Option<Problem> {
    (record.isolation.fence_ms > 0 && !record.isolation.armed.is_empty()).then(|| {
        Problem::new(
            "refused-fenced",
            "its nodes stop their pods when the coordinator cannot see them",
        )
        .at(record.name.clone())
        .next("take deadNodes out of the cluster file and apply it, then ask again; or have the nodes reset: --reset")
    })
}

fn warnings(considered: &Considered, request: &PowerRequest) -> Vec<String> {
    let record = &considered.entry.value;
    let mut warnings = Vec::new();
    if request.reset && record.founder.is_some() {
        warnings.push(format!(
            "all that the cluster holds is lost; to save etcd before: quorate snapshot create --cluster {}",
            record.name
        ));
    }
    if !considered.away.is_empty() {
        warnings.push(format!(
            "cannot be reached, and keep what they run: {}",
            considered.away.join(", ")
        ));
    }
    if !request.reset && record.founder.is_some() {
        warnings.push(
            "machines are left as they are, and go on by themselves; none can join another cluster before it is reset"
                .to_owned(),
        );
    }
    warnings
}

impl ClusterLoop {
    /// The last write of the cluster. Its operations and the audit log stay.
    pub(super) async fn forget(&mut self, view: &View) -> Result<bool, Problem> {
        let name = &self.cluster;
        let ended = view.operation.as_ref().map(|operation| {
            let operation = OperationRecord {
                troubles: self.troubles.clone(),
                ..operation.clone()
            };
            operation.ended(OperationState::Done, view.now.0)
        });
        let who = ended.as_ref().map_or("coordinator", |it| &it.ordered_by);
        let detail = format!("{name}, which had the id {}", view.record.id);
        let mut transaction = Transaction::new()
            .unchanged(Key::cluster(name), view.stored)
            .delete(Key::cluster(name))
            .delete(Key::slot(name))
            .delete_all(Prefix::under(Kind::Order, &[name]))
            .delete_all(Prefix::under(Kind::Finding, &[name]))
            .audit(who, "cluster-forgotten", detail);
        if let Some(operation) = &ended {
            transaction = transaction.put(Key::operation(&operation.id), operation);
        }
        self.commit(transaction).await?;
        self.let_go(|_| true);
        if let Some(operation) = &ended {
            self.say(view, "", "the cluster is forgotten");
            self.tell_end(operation);
        }
        // Another one of this name may begin at any time.
        self.shared.since.forget(&self.cluster);
        self.shared.storage.forget(&self.cluster);
        self.shared.snapshots.forget(&self.cluster);
        *self = ClusterLoop::new(&self.shared, &self.cluster, self.inbox.clone());
        Ok(true)
    }
}
