//! Decides whether a delivered order is started, answered from the journal, or refused. It is pure, so a table can test redelivery,
//! reordering and stale coordinators.

use crate::context::malformed;
use crate::state::fence::Fence;
use crate::state::journal::{Entry, State};
use crate::state::order_id::is_order_id;
use quorate_proto::v1::{Code, Order, OrderResult, Problem};
use serde_json::{Value, json};

#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    Start,
    AlreadyRunning,
    ReturnRecorded(Box<OrderResult>),
    /// The result carries a secret that is not stored, so the order runs again.
    Recompute,
    Refuse(Problem),
}

/// Any coordinator gets the answer to a known order, because that has no effect. An order that would run must pass the fence.
pub fn decide(entry: Option<&Entry>, order: &Order, fence: &Fence) -> Decision {
    let Some(action) = order.action.as_ref().filter(|_| is_order_id(&order.id)) else {
        return Decision::Refuse(malformed(
            "the order has an unknown action or an invalid ID",
        ));
    };
    let Some(entry) = entry else {
        return match fence.admit(order) {
            Ok(()) => Decision::Start,
            Err(problem) => Decision::Refuse(problem),
        };
    };
    if !is_same(&entry.order, order) {
        return Decision::Refuse(reused(&order.id));
    }
    match &entry.state {
        State::Accepted | State::Running { .. } => Decision::AlreadyRunning,
        State::Finished { result } if !action.result_is_sealed() => {
            Decision::ReturnRecorded(result.clone())
        }
        State::Finished { .. } => match fence.admit(order) {
            Ok(()) => Decision::Recompute,
            Err(problem) => Decision::Refuse(problem),
        },
    }
}

/// Ignores the epoch, because a restarted coordinator redelivers orders under its new epoch.
fn is_same(known: &Order, delivered: &Order) -> bool {
    let content = |it: &Order| json!([it.cluster, it.node, it.action]);
    known.generation == delivered.generation && is_part_of(&content(known), &content(delivered))
}

/// An agent that was upgraded while the order ran has journaled it without the fields that it did not know then.
fn is_part_of(known: &Value, delivered: &Value) -> bool {
    match (known, delivered) {
        (Value::Object(known), Value::Object(delivered)) => known.iter().all(|(key, it)| {
            delivered
                .get(key)
                .is_some_and(|other| is_part_of(it, other))
        }),
        (Value::Array(known), Value::Array(delivered)) if known.len() == delivered.len() => known
            .iter()
            .zip(delivered)
            .all(|(it, other)| is_part_of(it, other)),
        _ => {
            known == delivered
                || [Value::Null, json!(false), json!(0), json!(""), json!([])].contains(known)
        }
    }
}

fn reused(id: &str) -> Problem {
    Problem::new(
        Code::OrderIdReused,
        "a different order with this ID is already in the journal",
    )
    .at(id)
    .because("the coordinator was restored from an old copy of its state")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::cluster_with_id;
    use quorate_proto::v1::order::Action;
    use quorate_proto::v1::{Check, ExportJoinMaterial, Install, OrderStatus, PromoteMember};
    use std::collections::BTreeMap;

    const ID: &str = "01JD0000000000000000000001";

    fn order(action: Action, generation: u64, epoch: u64) -> Order {
        Order {
            id: ID.to_owned(),
            generation,
            epoch,
            cluster: Some(cluster_with_id("c1")),
            action: Some(action),
            ..Order::default()
        }
    }

    fn check(generation: u64, epoch: u64) -> Order {
        order(Action::Check(Check::default()), generation, epoch)
    }

    fn export(generation: u64, epoch: u64) -> Order {
        let action = ExportJoinMaterial::default();
        order(Action::ExportJoinMaterial(action), generation, epoch)
    }

    fn finished() -> State {
        State::Finished {
            result: Box::new(OrderResult {
                id: ID.to_owned(),
                status: OrderStatus::Succeeded as i32,
                ..OrderResult::default()
            }),
        }
    }

    fn known(order: Order, state: State) -> Option<Entry> {
        Some(Entry::new(order, state))
    }

    fn name(decision: &Decision) -> String {
        match decision {
            Decision::Start => "start".to_owned(),
            Decision::AlreadyRunning => "running".to_owned(),
            Decision::ReturnRecorded(result) => format!("recorded {}", result.id),
            Decision::Recompute => "recompute".to_owned(),
            Decision::Refuse(problem) => problem.code.clone(),
        }
    }

    #[test]
    fn admission_depends_on_the_journal_and_the_fence() {
        let fence = Fence {
            epoch: 5,
            proof: Vec::new(),
            generations: BTreeMap::from([("c1".to_owned(), 7)]),
        };
        let running = || State::Running {
            unit: "u".to_owned(),
        };
        let recorded = format!("recorded {ID}");
        let mut no_action = check(7, 5);
        no_action.action = None;
        let mut bad_id = check(7, 5);
        bad_id.id = "../../etc/passwd".to_owned();
        let mut other_cluster = check(1, 5);
        other_cluster.cluster = Some(cluster_with_id("c2"));
        let mut no_cluster = check(0, 5);
        no_cluster.cluster = None;
        let promote = order(Action::PromoteMember(PromoteMember::default()), 7, 5);
        let install = |package: &str, packages_only| {
            let action = Install {
                packages: vec![package.to_owned()],
                packages_only,
                ..Install::default()
            };
            order(Action::Install(action), 7, 5)
        };
        #[rustfmt::skip]
        let table: Vec<(&str, Option<Entry>, Order, &str)> = vec![
            ("new", None, check(7, 5), "start"),
            ("new, next revision", None, check(8, 5), "start"),
            ("new, next epoch", None, check(7, 6), "start"),
            ("old revision", None, check(6, 5), "stale-generation"),
            ("old epoch", None, check(7, 4), "stale-coordinator"),
            ("other cluster", None, other_cluster, "start"),
            ("no cluster", None, no_cluster, "start"),
            ("no action", None, no_action, "order-malformed"),
            ("bad id", None, bad_id, "order-malformed"),
            ("twice, waiting", known(check(7, 5), State::Accepted), check(7, 5), "running"),
            ("twice, running", known(check(7, 5), running()), check(7, 5), "running"),
            ("running, new epoch", known(check(7, 5), running()), check(7, 6), "running"),
            ("twice, finished", known(check(7, 5), finished()), check(7, 5), &recorded),
            ("finished, old epoch", known(check(7, 4), finished()), check(7, 4), &recorded),
            ("finished, old revision", known(check(3, 5), finished()), check(3, 5), &recorded),
            ("sealed, finished", known(export(7, 5), finished()), export(7, 5), "recompute"),
            ("sealed, running", known(export(7, 5), running()), export(7, 5), "running"),
            ("sealed, old epoch", known(export(7, 4), finished()), export(7, 4), "stale-coordinator"),
            ("sealed, old revision", known(export(6, 5), finished()), export(6, 5), "stale-generation"),
            ("journaled by an older agent", known(install("a", false), finished()), install("a", true), &recorded),
            ("id reused, other content", known(install("a", true), finished()), install("b", true), "order-id-reused"),
            ("id reused", known(check(7, 5), finished()), promote, "order-id-reused"),
            ("id reused, revision", known(check(7, 5), running()), check(8, 5), "order-id-reused"),
        ];
        for (case, entry, order, expected) in table {
            let decision = decide(entry.as_ref(), &order, &fence);
            assert_eq!(name(&decision), expected, "{case}");
        }
    }

    #[test]
    fn the_fence_only_rises() {
        let mut fence = Fence::default();
        assert!(fence.raise(&check(3, 2)));
        assert!(!fence.raise(&check(2, 1)));
        assert!(fence.raise(&check(4, 1)));
        assert_eq!(fence.epoch, 2);
        assert_eq!(fence.generations["c1"], 4);
        assert!(!fence.raise_epoch(2));
        assert!(fence.raise_epoch(3));
    }

    #[test]
    fn a_proof_belongs_to_its_epoch() {
        let mut fence = Fence::default();
        assert!(fence.raise_with_proof(2, b"two"));
        assert!(!fence.raise_with_proof(2, b"two"));
        assert!(!fence.raise_with_proof(1, b"one"));
        assert_eq!(fence.proof, b"two");
        assert!(fence.raise(&check(1, 3)));
        assert!(fence.proof.is_empty());
        assert!(fence.raise_with_proof(3, b"three"));
        assert_eq!((fence.epoch, fence.proof.as_slice()), (3, &b"three"[..]));
    }
}
