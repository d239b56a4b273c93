//! Ends a removal: revokes the node's certificate and deletes the node from the desired state. Also abandons a removal
//! while the node still serves.

use crate::engine::execute::{Context, completion};
use crate::engine::observe::View;
use crate::engine::operations::operation::Effect;
use crate::engine::state::ClusterRecord;
use crate::store::{Key, Transaction};
use quorate_planner::membership::restart;
use quorate_planner::model::{ActiveOperation, Decision, Leaving};
use quorate_proto::v1::Problem;

/// Everything that was to be done is seen to be done, or given up on the operator's word that the machine is gone. Each part may
/// be done again: a crash in between leaves the word in the record.
pub async fn advance(
    cx: &mut Context,
    view: &View,
    leaving: &Leaving,
    decision: &Decision,
) -> Result<Effect, Problem> {
    if view.operation.is_none() || !decision.is_complete() {
        return Ok(Effect::Unchanged);
    }
    // Once it is shut out it tells nobody any more that it is clean, and after a crash it would be waited for without end.
    if !leaving.reset && !leaving.dead {
        let mut reset = leaving.clone();
        reset.reset = true;
        let record = view.record.with(ActiveOperation::Removal(reset));
        cx.write(view, &record, "node-let-go").await?;
        return Ok(Effect::Changed);
    }
    let node = leaving.node.0.as_str();
    if !leaving.identity.is_empty() {
        cx.shared
            .agents
            .revoke(view.ordered_by(), node, &leaving.identity)
            .await?;
    }
    // A machine of the same name must not get what was meant for this one.
    let mut transaction = Transaction::new().delete(Key::finding(&cx.cluster, node));
    for pending in view.pending.values().filter(|it| it.on == node) {
        transaction = transaction.delete(Key::order(&cx.cluster, &pending.order.id));
    }
    cx.commit(transaction).await?;
    cx.troubles
        .retain(|trouble| trouble.subject != leaving.node);
    let mut record = without(view.record.idle(), leaving);
    match may_have_stale_labels(view, leaving) {
        true => record.remembered.insert(node.to_owned(), record.revision),
        false => record.remembered.remove(node),
    };
    cx.log(view, node, "has left the cluster");
    if leaving.successor.is_some() {
        // Its place is to be taken; the operation goes on.
        cx.write(view, &record, "node-left").await?;
    } else {
        completion::succeed(cx, view, record).await?;
    }
    Ok(Effect::Changed)
}

/// As one that has got its labels.
fn may_have_stale_labels(view: &View, leaving: &Leaving) -> bool {
    let mut others = view.intent.members().filter(|it| it.name != leaving.node);
    view.record.spec.is_kubeadm()
        && others.any(|member| {
            let marks = view.facts.node(&member.name).marks.known();
            marks.is_none_or(|it| it.configured.contains_key(&leaving.node))
        })
}

/// The wish without it. One that another machine of the same name takes over stays in it, as a node that has not joined.
fn without(mut record: ClusterRecord, leaving: &Leaving) -> ClusterRecord {
    let node = &leaving.node.0;

    record.revision += 1;
    if leaving.successor.as_ref() != Some(&leaving.node) {
        record.spec.nodes.retain(|it| &it.config.name != node);
        if record.founder.as_ref() == Some(node) {
            let heir = record.spec.members().next();
            record.founder = heir.map(|it| it.config.name.clone());
        }
        record.retired.remove(node);
    }
    record.behind.remove(node);
    record.out_of_service.remove(node);
    // A machine that was said to be dead may have been mended and enrolled anew, with all that was on it.
    match leaving.dead && !leaving.reset && record.spec.node(node).is_some() {
        true => record.dirty.insert(node.clone()),
        false => record.dirty.remove(node),
    };
    record
}

/// A stopped member that runs again may stay: its removal can be cancelled, and a failed removal is abandoned. Returns whether the
/// record changed.
pub async fn record_restart(cx: &Context, view: &View, leaving: &Leaving) -> Result<bool, Problem> {
    if !restart::runs(&view.facts, &view.intent) {
        return Ok(false);
    }
    let mut running = leaving.clone();
    running.stopped = false;
    let record = if !view.at_work() && can_stay(view, &running) {
        view.record.idle()
    } else if leaving.stopped {
        view.record.with(ActiveOperation::Removal(running))
    } else {
        return Ok(false);
    };
    cx.write(view, &record, "leaving-node-runs-again").await?;
    Ok(true)
}

/// Whether the node still serves as before, so that its removal can be abandoned.
pub fn can_stay(view: &View, leaving: &Leaving) -> bool {
    let node = view.record.spec.node(&leaving.node.0);
    let member = node.filter(|node| node.config.member);
    let listed = member.is_none_or(|node| view.facts.member(&node.peer_url()).is_some());
    listed && !leaving.serves_no_more()
}
