//! The faults that hit the few orders of an operation on volumes.

use super::{Fault, one};
use crate::coordinator::Coordinators;
use crate::{POLL, World};
use std::sync::Arc;
use std::time::Duration;

/// A hold, a transfer and a release of two claims take about this many steps.
const STEPS: u64 = 40;
/// A replacement holds the volumes once the successor has joined and the node is drained.
const MAX_POLLS: u32 = 40;

/// May kill the coordinator, an agent or a host at one of the next writes or steps, once a claim is held.
pub async fn during_transfer(world: Arc<World>, coordinators: Arc<Coordinators>) {
    for _ in 0..MAX_POLLS {
        tokio::time::sleep(POLL).await;
        if world.lock().model.kubernetes.storage.has_holds() {
            break;
        }
    }
    if !world.lock().fault_occurs(600) {
        return;
    }
    let (fault, after, lasts_ms) = {
        use Fault::*;
        let random = &mut world.lock().random;
        let faults = [
            CoordinatorDiesWriting,
            AgentDiesAtStep,
            HostDiesAtStep,
            HostDiesAtStep,
        ];
        let fault = *random.pick(&faults);
        (fault, random.between(0, STEPS), random.between(100, 60_000))
    };
    let lasts = Duration::from_millis(lasts_ms);
    one(&world, &coordinators, fault, "", lasts, after).await;
}
