//! Ends the first half of a recovery: deletes the lost nodes from the desired state, and lets the survivors join the
//! new single-member cluster.

use crate::execute::LoopState;
use crate::observe::View;
use crate::operations::endpoint_rotation::admit::repair_rotation;
use crate::operations::operation::Effect;
use quorate_planner::model::{ActiveOperation, NodeName, Recovery};
use quorate_proto::v1::Problem;
use quorate_state::ClusterRecord;
use quorate_store::Key;

/// A session outlasts its machine by some seconds, so a machine that the operator declared lost may fall silent only after the
/// recovery has started.
pub async fn record_lost_nodes(
    cx: &LoopState,
    view: &View,
    recovery: &Recovery,
) -> Result<Effect, Problem> {
    let lost = recovery.newly_lost(&view.facts, view.now);
    if lost.is_empty() {
        return Ok(Effect::Unchanged);
    }
    let mut recovery = recovery.clone();
    recovery.lost.extend(lost.iter().cloned());
    let record = view.record.with(ActiveOperation::Recovery(recovery));
    cx.write(view, &record, "recovery-node-gone").await?;
    for node in lost {
        let line = "is listed in --without and no longer responds: it is removed from the cluster and must never start again with its old data";
        cx.log(view, &node.0, line);
    }
    Ok(Effect::Changed)
}

/// Runs once the single-member cluster is serving. It is idempotent, because the recovery stays in the record after a crash.
pub async fn finish(
    cx: &mut LoopState,
    view: &View,
    recovery: &Recovery,
) -> Result<Effect, Problem> {
    let who = view.ordered_by();
    let agents = cx.shared.agents.clone();
    for node in &recovery.lost {
        if let Some(agent) = agents.get(&node.0) {
            agents.revoke(who, &node.0, &agent.node_id).await?;
        }
    }
    let record = recovered_record(view.record.idle(), recovery);
    let detail = format!("{}: from {}", record.name, recovery.node);
    let transaction = view.update(&record).audit(who, "recovered", detail);
    let mut transaction = transaction.delete(Key::membership_lock(&cx.cluster));
    let is_lost = |name: &str| recovery.lost.contains(&NodeName(name.to_owned()));
    for pending in view.pending.values().filter(|it| is_lost(&it.on)) {
        transaction = transaction.delete(Key::order(&cx.cluster, &pending.order.id));
    }
    for node in &recovery.lost {
        transaction = transaction.delete(Key::finding(&cx.cluster, &node.0));
    }
    cx.commit(transaction).await?;
    // Earlier step failures belong to the old cluster.
    cx.failures.clear();
    let line = "is now the only etcd member; the other survivors will join it";
    cx.log(view, &recovery.node.0, line);
    Ok(Effect::Changed)
}

fn recovered_record(mut record: ClusterRecord, recovery: &Recovery) -> ClusterRecord {
    let is_lost = |name: &String| recovery.lost.contains(&NodeName(name.clone()));

    record.revision += 1;
    record.bootstrap_node = Some(recovery.node.0.clone());
    for node in &recovery.lost {
        record.remember_lost(&node.0);
        record.end_adoption_of(&node.0);
        record.endpoint.retired.remove(&node.0);
        record.endpoint.missed_rotation.remove(&node.0);
    }
    record.spec.nodes.retain(|it| !is_lost(&it.config.name));
    let others = record.spec.etcd_members().map(|it| it.config.name.clone());
    let others: Vec<String> = others.filter(|it| *it != recovery.node.0).collect();
    record
        .dirty
        .retain(|it| !is_lost(it) && *it != recovery.node.0);
    // Their Node objects are deleted manually, or may be newer than the recovered data.
    let remembered = recovery.lost.iter().map(|it| &it.0).chain(&others);
    record
        .removed_at_revision
        .extend(remembered.map(|it| (it.clone(), record.revision)));
    // Halfway through a rotation or an update, their keys or their etcd release may not match the source's.
    let match_source =
        record.keys.rotation.is_none() && !record.update.run.active && !record.update.halted;
    let survivors = others.iter().filter(|name| {
        let was_intact = !record.dirty.contains(*name) || record.survivors.contains(*name);
        match_source && was_intact
    });
    record.survivors = survivors.cloned().collect();
    record.dirty.extend(others);
    // The other nodes and the cluster's objects may name the previous address as the endpoint.
    if let Some(previous) = &recovery.previous_address {
        let mut repair = repair_rotation(&record);
        // Another machine may get that address, which kubeadm's ConfigMap would put into later certificates.
        if !record.spec.cluster.extra_names.contains(previous) {
            repair.drop.insert(previous.clone());
        }
        record.active.set(ActiveOperation::EndpointRotation(repair));
    }
    record
}
