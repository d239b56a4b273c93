//! Starts the steps that do not change etcd's membership. Their orders are stored and sent in batches.

use super::delivery::{self, ORDER_BATCH};
use super::loop_state::LoopState;
use super::orders::OrderBuilder;
use super::preflight::DuplicateMachines;
use super::{out_of_service, prerequisites};
use crate::observe::View;
use quorate_planner::health;
use quorate_planner::model::{Formation, KeyPart, KeyStage, NodeName, Step};
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, OrderRecord, updates};
use quorate_store::Transaction;
use std::sync::Arc;

/// Starts `steps`. Returns whether the cluster's record was written, so that the next round should follow at once.
pub async fn start(cx: &mut LoopState, view: &View, steps: &[&Step]) -> Result<bool, Problem> {
    let mut written = false;
    let mut orders = Vec::new();
    let mut new_nodes = Vec::new();
    let (changes, steps): (Vec<&Step>, Vec<&Step>) = steps
        .iter()
        .partition(|it| updates::is_change(&view.record, it));
    for step in &steps {
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "most steps need nothing but their order"
        )]
        match step {
            Step::Prepare { from, .. } => {
                prerequisites::fetch_join_material(cx, view, step, from, true)
            }
            Step::JoinWorker { via, .. } => {
                prerequisites::fetch_join_material(cx, view, step, via, false)
            }
            Step::Repair {
                signer: Some(signer),
                ..
            } => prerequisites::fetch_kubelet_certificate(cx, view, step, signer),
            Step::RotateKeys {
                part: KeyPart::Kubelets,
                ..
            } => {
                if let Some(signer) = health::api_control_plane(&view.facts, &view.desired) {
                    prerequisites::fetch_kubelet_certificate(cx, view, step, &signer);
                }
            }
            Step::RotateKeys {
                part: KeyPart::Servers,
                ..
            } => match view.record.active.key_rotation() {
                Some(rotation) if rotation.stage == KeyStage::Trust => {
                    prerequisites::fetch_keys(cx, view, step, rotation)
                }
                Some(_) | None => orders.extend(order(cx, view, step)),
            },
            Step::Preflight { node } => new_nodes.push(node.clone()),
            Step::CreateCa { node } => {
                if let Some(transaction) = choose_bootstrap_node(view, node) {
                    written |= send_with(cx, view, step, transaction).await?;
                }
            }
            Step::TaintNode { node, .. } => {
                written |=
                    send_with(cx, view, step, out_of_service::record_tainted(view, node)).await?;
            }
            _ => orders.extend(order(cx, view, step)),
        }
    }
    // The record can be written only once in a round. The next round decides these steps again.
    if !written && !changes.is_empty() {
        send_changes(cx, view, &changes).await?;
        written = true;
    }
    send_in_batches(cx, view, &orders).await?;
    let duplicates = DuplicateMachines::among(&view.agents);
    // The first orders are already on their way while the next ones are built.
    for nodes in new_nodes.chunks(ORDER_BATCH) {
        let orders = prerequisites::start_preflights(cx, view, nodes, &duplicates);
        send_in_batches(cx, view, &orders).await?;
    }
    Ok(written)
}

fn order(cx: &LoopState, view: &View, step: &Step) -> Option<Arc<OrderRecord>> {
    let order = OrderBuilder::new(&cx.shared, view).for_step(step);
    order.map(Arc::new)
}

/// Stores the orders of an update together with what they may leave behind, and sends them.
async fn send_changes(cx: &mut LoopState, view: &View, steps: &[&Step]) -> Result<(), Problem> {
    let mut record = ClusterRecord::clone(&view.record);
    let mut orders = Vec::new();
    for step in steps.iter().take(ORDER_BATCH) {
        orders.extend(order(cx, view, step));
        updates::before_step(&mut record, step);
    }
    delivery::write_and_send(cx, view, &orders, view.update(&record)).await
}

async fn send_in_batches(
    cx: &mut LoopState,
    view: &View,
    orders: &[Arc<OrderRecord>],
) -> Result<(), Problem> {
    for batch in orders.chunks(ORDER_BATCH) {
        delivery::write_and_send(cx, view, batch, Transaction::new()).await?;
    }
    Ok(())
}

/// Stores the step's order in `transaction` and sends it. Returns false if the step has no order.
async fn send_with(
    cx: &mut LoopState,
    view: &View,
    step: &Step,
    transaction: Transaction,
) -> Result<bool, Problem> {
    let Some(order) = order(cx, view, step) else {
        return Ok(false);
    };
    delivery::write_and_send(cx, view, &[order], transaction).await?;
    Ok(true)
}

/// Records `node` as the only node that may bootstrap the cluster. Returns `None` if another node was chosen before.
fn choose_bootstrap_node(view: &View, node: &NodeName) -> Option<Transaction> {
    let mut record = ClusterRecord::clone(&view.record);
    // A restore always brings the same CAs.
    if record.bootstrap_node.is_some() && record.restore.is_none() {
        // The CAs are created again, so members that may hold certificates of the lost ones must be reset.
        let others = view.desired.etcd_members().map(|it| &it.name);
        let outdated = others.filter(|it| *it != node && !view.facts.is_clean(it));
        record.dirty.extend(outdated.map(|it| it.0.clone()));
    }
    let markers = view.facts.node(node).markers.known();
    record.formation = match markers.is_some_and(|it| it.bootstrapped) {
        _ if record.formation.is_formed() => record.formation,
        true => Formation::Bootstrapped,
        false => Formation::New,
    };
    if *record.bootstrap_node.get_or_insert_with(|| node.0.clone()) != node.0 {
        return None;
    }
    let detail = format!("{}: on {node}", record.name);
    let transaction = view.update(&record);
    Some(transaction.audit(view.ordered_by(), "found", detail))
}
