//! The end of a removal: the wish changes, the certificate is taken back. Or the way back, while nothing is lost.

use crate::engine::cluster::ClusterLoop;
use crate::engine::records::{ClusterRecord, OperationState};
use crate::engine::view::View;
use crate::store::{Key, Transaction};
use quorate_planner::facts::Facts;
use quorate_planner::leaving::{Leaving, recall};
use quorate_proto::v1::Problem;

impl ClusterLoop {
    /// A member that runs again may stay: its removal can be cancelled, and one that has failed is off. Returns whether that was written.
    pub(in crate::engine) async fn note_recalled(&mut self, view: &View) -> Result<bool, Problem> {
        if !recall::runs(&view.facts, &view.intent) {
            return Ok(false);
        }
        let mut record = ClusterRecord::clone(&view.record);
        if let Some(leaving) = &mut record.leaving {
            leaving.stopped = false;
        }
        if view.operation.is_none() && view.slot.is_none() {
            record = turned_back(&record, &view.facts);
        }
        if record.leaving == view.record.leaving {
            return Ok(false);
        }
        self.write(view, &record, "leaving-node-runs-again").await?;
        Ok(true)
    }

    /// Everything that was to be done is seen to be done, or given up on the operator's word that the machine is gone. Each part may
    /// be done again: a crash in between leaves the word in the record.
    pub(in crate::engine) async fn departed(&mut self, view: &View) -> Result<bool, Problem> {
        let Some(leaving) = view.record.leaving.clone() else {
            return Ok(false);
        };
        // Once it is shut out it tells nobody any more that it is clean, and after a crash it would be waited for without end.
        if !leaving.reset && !leaving.dead {
            let mut record = ClusterRecord::clone(&view.record);
            record.leaving = Some(Leaving {
                reset: true,
                ..leaving
            });
            self.write(view, &record, "node-let-go").await?;
            return Ok(true);
        }
        let node = leaving.node.0.as_str();
        if !leaving.identity.is_empty() {
            let who = view.operation.as_ref();
            let who = who.map_or("coordinator", |it| it.ordered_by.as_str());
            let agents = self.shared.agents.clone();
            agents.revoke(who, node, &leaving.identity).await?;
        }
        // A machine of the same name must not get what was meant for this one.
        let mut transaction = Transaction::new().delete(Key::finding(&self.cluster, node));
        for pending in view.pending.values().filter(|it| it.on == node) {
            transaction = transaction.delete(Key::order(&self.cluster, &pending.order.id));
        }
        self.commit(transaction).await?;
        self.troubles
            .retain(|trouble| trouble.subject != leaving.node);
        let mut record = without(ClusterRecord::clone(&view.record), &leaving);
        match may_be_remembered(view, &leaving) {
            true => record.remembered.insert(node.to_owned(), record.revision),
            false => record.remembered.remove(node),
        };
        self.say(view, node, "has left the cluster");
        if leaving.successor.is_some() {
            // Its place is to be taken; the operation goes on.
            self.write(view, &record, "node-left").await?;
        } else {
            self.end_operation_with(view, record, OperationState::Done, None)
                .await?;
        }
        Ok(true)
    }
}

/// As one that has got its labels.
fn may_be_remembered(view: &View, leaving: &Leaving) -> bool {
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
    record.leaving = None;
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

/// After an operation that failed. While it serves as before, it stays in the cluster; otherwise the operator goes on from there.
pub fn turned_back(record: &ClusterRecord, facts: &Facts) -> ClusterRecord {
    let mut record = record.clone();
    let whole = record.leaving.as_ref().is_some_and(|leaving| {
        let spec = record.spec.node(&leaving.node.0);
        let member = spec.filter(|node| node.config.member);
        let listed = member.is_none_or(|node| facts.member(&node.peer_url()).is_some());
        listed && !leaving.serves_no_more()
    });
    if whole {
        record.leaving = None;
    }
    record
}
