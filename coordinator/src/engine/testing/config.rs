//! Which `kubernetes.config` the machines of the world run with, and orders that fail or hang because of it.

use super::{State, World};
use quorate_proto::problem::{CRASH_LOOP, ORDER_CANCELLED};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Order, Problem};

impl World {
    /// What a container that crashes prints last.
    pub const LAST_LINE: &str = "Error: unknown flag";
}

/// Records a delivery. Returns whether the order hangs.
pub fn receive(state: &mut State, name: &str, order: &Order) -> bool {
    let kind = order.action.as_ref().map_or("", Action::kind);
    state.received.push((name.to_owned(), kind.to_owned()));
    let node = state.nodes.get(name);
    node.is_some_and(|it| it.hangs_at == Some(kind))
}

pub fn apply(state: &mut State, name: &str, action: &Action, order: &Order) -> Result<(), Problem> {
    let (Some(node), Some(cluster)) = (state.nodes.get_mut(name), &order.cluster) else {
        return Ok(());
    };
    if state.cancelled.contains(&order.id) {
        return Err(Problem::new(ORDER_CANCELLED, "cancelled"));
    }
    let config = match matches!(action, Action::JoinWorker(_)) {
        true => state.config_maps.clone(),
        false => cluster.kubeadm_documents.concat(),
    };
    if node.crashes_at == Some(action.kind()) && config.contains("broken") {
        return Err(
            Problem::new(CRASH_LOOP, "a container keeps crashing").because(World::LAST_LINE)
        );
    }
    let finishes = matches!(action, Action::FinishMember(_));
    if matches!(action, Action::UploadConfig(_)) || (finishes && !node.marks.init.is_empty()) {
        state.config_maps.clone_from(&config);
    }
    if matches!(action, Action::Init(_) | Action::StartMember(_)) {
        node.etcd_config = config;
    } else if finishes || matches!(action, Action::JoinWorker(_)) {
        node.config = config;
    }
    Ok(())
}
