//! Ends the first half of a recovery: deletes the lost nodes from the desired state, and lets the survivors join the
//! new single-member cluster as new nodes.

use crate::engine::execute::Context;
use crate::engine::observe::View;
use crate::engine::operations::operation::Effect;
use crate::engine::state::ClusterRecord;
use crate::store::Key;
use quorate_planner::model::{ActiveOperation, NodeName, Recovery};
use quorate_proto::v1::Problem;

/// A session outlasts its machine by some seconds, so a machine that the operator named as lost may turn out to be gone only after
/// the recovery has begun.
pub async fn record_lost_nodes(
    cx: &Context,
    view: &View,
    recovery: &Recovery,
) -> Result<Effect, Problem> {
    let gone = recovery.newly_gone(&view.facts, view.now);
    if gone.is_empty() {
        return Ok(Effect::Unchanged);
    }
    let mut recovery = recovery.clone();
    recovery.gone.extend(gone.iter().cloned());
    let record = view.record.with(ActiveOperation::Recovery(recovery));
    cx.write(view, &record, "recovery-node-gone").await?;
    for node in gone {
        let line = "was named with --without and no longer answers: it is taken out of the cluster and must never run again as it was";
        cx.log(view, &node.0, line);
    }
    Ok(Effect::Changed)
}

/// The cluster of one is seen to serve. Each part may be done again: a crash in between leaves the word in the record.
pub async fn finish(cx: &mut Context, view: &View, recovery: &Recovery) -> Result<Effect, Problem> {
    let who = view.ordered_by();
    let agents = cx.shared.agents.clone();
    for gone in &recovery.gone {
        if let Some(agent) = agents.get(&gone.0).filter(|agent| !agent.revoked) {
            agents.revoke(who, &gone.0, &agent.node_id).await?;
        }
    }
    let record = recovered_record(view.record.idle(), recovery);
    let mut transaction = view.update(&record).delete(Key::slot(&cx.cluster)).audit(
        who,
        "recovered",
        format!("{}: from {}", record.name, recovery.node),
    );
    let of_gone = |name: &str| recovery.gone.contains(&NodeName(name.to_owned()));
    for pending in view.pending.values().filter(|it| of_gone(&it.on)) {
        transaction = transaction.delete(Key::order(&cx.cluster, &pending.order.id));
    }
    for gone in &recovery.gone {
        transaction = transaction.delete(Key::finding(&cx.cluster, &gone.0));
    }
    cx.commit(transaction).await?;
    // What failed before was of a cluster that is no more.
    cx.troubles.clear();
    cx.log(view, &recovery.node.0, "is the only member; others join it");
    Ok(Effect::Changed)
}

fn recovered_record(mut record: ClusterRecord, recovery: &Recovery) -> ClusterRecord {
    let gone = |name: &String| recovery.gone.contains(&NodeName(name.clone()));

    record.revision += 1;
    record.founder = Some(recovery.node.0.clone());
    record.spec.nodes.retain(|it| !gone(&it.config.name));
    record.retired.retain(|it| !gone(it));
    record.behind.retain(|it| !gone(it));
    let others = record.spec.members().map(|it| it.config.name.clone());
    let others: Vec<String> = others.filter(|it| *it != recovery.node.0).collect();
    record
        .dirty
        .retain(|it| !gone(it) && *it != recovery.node.0);
    // Their Nodes are deleted by hand, or may be younger than the data.
    let anew = recovery.gone.iter().map(|it| &it.0).chain(&others);
    record
        .remembered
        .extend(anew.map(|it| (it.clone(), record.revision)));
    record.dirty.extend(others);
    record
}
