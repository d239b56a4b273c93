//! Stores orders and sends them to the agents, again if necessary.

use super::interrupt::Interrupts;
use super::loop_state::LoopState;
use super::orders::sealed;
use crate::agents::AgentState;
use crate::observe::View;
use quorate_proto::v1::{Order, Problem};
use quorate_state::OrderRecord;
use quorate_store::{Key, Transaction};
use std::sync::Arc;

/// The limit on orders in one transaction. A cluster of thousands of nodes then needs a few writes of at most a megabyte or two, and each
/// batch is sent while the next is written.
pub const ORDER_BATCH: usize = 512;

/// Stores the orders and then sends them. After a crash they are delivered again with the same IDs.
pub async fn write_and_send(
    cx: &mut LoopState,
    view: &View,
    orders: &[Arc<OrderRecord>],
    transaction: Transaction,
) -> Result<(), Problem> {
    write_orders(cx, view, orders, transaction).await?;
    for record in orders {
        let sealed = sealed::of(&view.record, &record.order);
        send(cx, &record.on, &record.order, sealed);
    }
    Ok(())
}

pub async fn write_orders(
    cx: &mut LoopState,
    view: &View,
    orders: &[Arc<OrderRecord>],
    transaction: Transaction,
) -> Result<(), Problem> {
    let transaction = orders.iter().fold(transaction, |transaction, record| {
        transaction.put(Key::order(&cx.cluster, &record.order.id), &**record)
    });
    let revision = cx.shared.commit(transaction).await?;
    for record in orders {
        let id = record.order.id.clone();
        cx.observer
            .orders
            .insert_written(id, revision, Arc::clone(record));
        cx.log(view, &record.subject, record.step.properties().description);
    }
    Ok(())
}

pub fn send(cx: &mut LoopState, node: &str, order: &Order, sealed: Vec<u8>) {
    if let Err(problem) = cx.shared.deliver(node, order.clone(), sealed) {
        tracing::info!(%node, order = %order.id, "delivery postponed: {}", problem.what);
        cx.undelivered.insert(node.to_owned());
    }
}

/// Resends undelivered orders in one pass, because thousands of agents may reconnect at once. An agent that is disconnected or has another
/// version gets its orders in its next session.
pub fn redeliver(cx: &mut LoopState, view: &View, interrupts: &mut Interrupts) {
    let mut owed = std::mem::take(&mut cx.undelivered);
    let takes_orders = |agent: &AgentState| agent.connected && !agent.is_other_version();
    owed.retain(|node| view.agents.get(node).is_some_and(takes_orders));
    for pending in view.pending.values().filter(|it| owed.contains(&it.on)) {
        interrupts.sent.remove(&pending.order.id);
        // Agents refuse orders from an earlier epoch. The stored order is unchanged.
        let mut order = pending.order.clone();
        order.epoch = cx.shared.epoch;
        send(cx, &pending.on, &order, sealed::of(&view.record, &order));
    }
}
