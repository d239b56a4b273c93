//! Stores orders and sends them to the agents, again if necessary.

use super::context::Context;
use super::interrupt::Interrupts;
use crate::engine::observe::View;
use crate::engine::state::OrderRecord;
use crate::store::{Key, Transaction};
use quorate_proto::v1::{Order, Problem};
use std::sync::Arc;

/// Orders that are written by one transaction: enough that a cluster of thousands costs a few writes; each is a megabyte or two at most,
/// and its orders are on their way while the next is written.
pub const ORDERS_TOGETHER: usize = 512;

/// StoredView before they are sent: after a crash they are delivered again under the same ids.
pub async fn write_and_send(
    cx: &mut Context,
    view: &View,
    orders: &[Arc<OrderRecord>],
    transaction: Transaction,
) -> Result<(), Problem> {
    write_orders(cx, view, orders, transaction).await?;
    for record in orders {
        send(cx, &record.on, &record.order, Vec::new());
    }
    Ok(())
}

pub async fn write_orders(
    cx: &mut Context,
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
        cx.observer.orders.know(id, revision, Arc::clone(record));
        cx.log(view, &record.subject, record.step.properties().description);
    }
    Ok(())
}

pub fn send(cx: &mut Context, node: &str, order: &Order, sealed: Vec<u8>) {
    if let Err(problem) = cx.shared.deliver(node, order.clone(), sealed) {
        tracing::info!(%node, order = %order.id, "delivered later: {}", problem.what);
        cx.undelivered.insert(node.to_owned());
    }
}

/// For all at once: thousands may come back while each has an order. Who is away is owed its orders when it connects.
pub fn redeliver(cx: &mut Context, view: &View, interrupts: &mut Interrupts) {
    let mut owed = std::mem::take(&mut cx.undelivered);
    owed.retain(|node| view.agents.get(node).is_some_and(|it| it.connected));
    for pending in view.pending.values().filter(|it| owed.contains(&it.on)) {
        interrupts.sent.remove(&pending.order.id);
        // Agents refuse orders of an earlier run of the coordinator; the order is still the one on record.
        let mut order = pending.order.clone();
        order.epoch = cx.shared.epoch;
        send(cx, &pending.on, &order, Vec::new());
    }
}
