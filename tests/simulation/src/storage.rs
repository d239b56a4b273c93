//! A storage system with a quorum of its own, as quorate sees it: it answers yes or no, or it does not answer.

use super::World;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Answer {
    #[default]
    Yes,
    No,
    Silence,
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
