//! A storage system with a quorum of its own, as quorate sees it: it answers yes or no, or it does not answer.

use super::orders::{Abort, Worker};
use super::state::World;
use quorate_agent::orders::storage::UNHEALTHY_CODE;
use quorate_proto::v1::{CheckStorage, Problem};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Answer {
    #[default]
    Yes,
    No,
    Silence,
}

/// Runs the operator's check command on a member.
pub async fn check(worker: &Worker, order: &CheckStorage) -> Result<(), Abort> {
    worker.work(5, 300).await?;
    let world = &worker.world;
    if world.lock().storage == Answer::Silence {
        let timeout_ms = u64::from(order.within_seconds) * 1_000;
        worker.work(timeout_ms, timeout_ms).await?;
        return Err(Problem::new("tool-timeout", "no answer in time").into());
    }
    let mut state = world.lock();
    let yes = state.storage == Answer::Yes;
    (state.checks).storage_answered(&order.node, world.now_ms(), yes);
    match yes {
        true => Ok(()),
        false => Err(Problem::new(UNHEALTHY_CODE, "data would be on too few machines").into()),
    }
}

/// Makes the storage unhealthy or silent for a while, in half of all calls.
pub async fn disturb(world: Arc<World>) {
    if world.lock().faults_over {
        return;
    }
    let (answer, kind) = match world.lock().random.between(0, 3) {
        0 => (Answer::No, "storage says no"),
        1 => (Answer::Silence, "storage is silent"),
        _ => return,
    };
    let ms = world.lock().random.between(100, 60_000);
    world.fault(kind, &format!("for {ms} ms"));
    world.lock().storage = answer;
    tokio::time::sleep(Duration::from_millis(ms)).await;
    world.lock().storage = Answer::Yes;
}
