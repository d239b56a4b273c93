//! Decides whether this node's pods may run (pure). Other nodes take them over once the coordinator has seen neither a heartbeat nor a
//! Lease renewal for longer than `fence_ms`. Only contact that the coordinator is sure to have seen counts: an acknowledged heartbeat or an
//! accepted Lease renewal, each from the time it was sent.

/// Silence is normal for `fence_ms` divided by this. After that, the agent also renews the Lease.
const QUIET_DIVISOR: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodState {
    MayRun,
    Stopped,
}

#[derive(Clone, Copy, Debug)]
pub struct IsolationState {
    pub now_ms: u64,
    /// `None` if no other node takes over this node's pods.
    pub fence_ms: Option<u64>,
    /// When the last acknowledged heartbeat was sent.
    pub coordinator_ms: Option<u64>,
    /// When the last successful Lease renewal was started.
    pub api_ms: Option<u64>,
    pub pods: PodState,
    /// Whether the kubelet or a container is still running although it should have stopped.
    pub still_running: bool,
    /// Whether static pods of a control plane run here.
    pub control_plane: bool,
}

impl IsolationState {
    /// The time until running pods must stop.
    pub fn remaining_ms(&self) -> Option<u64> {
        let last = self.coordinator_ms.max(self.api_ms)?;
        let silence = self.now_ms.saturating_sub(last);
        match self.pods {
            PodState::MayRun => Some(self.fence_ms?.saturating_sub(silence)),
            PodState::Stopped => None,
        }
    }

    /// The last contact to assume if pods other than static ones are found running, or `None` if that would tell nothing new.
    ///
    /// After a boot, a control plane's kubelet may reach the API server and start pods before the agent has renewed the Lease. The pods
    /// must still stop if that contact was the last one. It is dated back, because they are found only some seconds later.
    pub fn contact_implied_by_pods(&self) -> Option<u64> {
        let has_contact = self.coordinator_ms.or(self.api_ms).is_some();
        let applies = self.control_plane && self.pods == PodState::MayRun && !has_contact;
        applies.then_some(self.now_ms.saturating_sub(self.fence_ms? / 2))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Nothing,
    /// Renew the Lease. While pods run, this requires a healthy kubelet.
    RenewLease,
    Stop,
    Start,
}

pub fn next(known: &IsolationState) -> Action {
    let Some(fence_ms) = known.fence_ms else {
        return match known.pods {
            PodState::MayRun => Action::Nothing,
            PodState::Stopped => Action::Start,
        };
    };
    match known.pods {
        PodState::MayRun => running(known, fence_ms),
        PodState::Stopped => stopped(known, fence_ms),
    }
}

fn running(known: &IsolationState, fence_ms: u64) -> Action {
    let Some(last) = known.coordinator_ms.max(known.api_ms) else {
        // There has been no contact since boot. A control plane's API server needs quorum, and until it is up the kubelet runs only the
        // static pods that form that quorum. Other pods start once the API server is up, so keep trying to renew the Lease.
        return match known.control_plane {
            true => Action::RenewLease,
            false => Action::Stop,
        };
    };
    match known.now_ms.saturating_sub(last) {
        silence if silence >= fence_ms => Action::Stop,
        silence if silence >= fence_ms / QUIET_DIVISOR => Action::RenewLease,
        _ => Action::Nothing,
    }
}

/// The Lease is renewed before pods start: the coordinator checks it last before releasing the pods, and aborts if it is fresh.
fn stopped(known: &IsolationState, fence_ms: u64) -> Action {
    let fresh = |at: Option<u64>| {
        at.is_some_and(|it| known.now_ms.saturating_sub(it) < fence_ms / QUIET_DIVISOR)
    };
    // A control plane's API server may need its kubelet. Without an API server, the kubelet runs only static pods.
    if fresh(known.api_ms) || (known.control_plane && fresh(known.coordinator_ms)) {
        Action::Start
    } else if known.still_running {
        Action::Stop
    } else {
        Action::RenewLease
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PodState::{MayRun, Stopped};

    const NOW: u64 = 1_000_000;
    const FENCE: u64 = 12_000;

    /// A worker with running pods whose heartbeat the coordinator has just acknowledged.
    fn known() -> IsolationState {
        IsolationState {
            now_ms: NOW,
            fence_ms: Some(FENCE),
            coordinator_ms: Some(NOW - 100),
            api_ms: None,
            pods: MayRun,
            still_running: false,
            control_plane: false,
        }
    }

    #[test]
    fn pods_that_started_after_a_boot_without_contact_are_stopped() {
        let mut booted = known();
        (booted.coordinator_ms, booted.control_plane) = (None, true);
        booted.coordinator_ms = booted.contact_implied_by_pods();
        assert_eq!(next(&booted), Action::RenewLease);
        booted.now_ms += FENCE / 2;
        assert_eq!(booted.contact_implied_by_pods(), None);
        assert_eq!(next(&booted), Action::Stop);
    }

    type Change = fn(&mut IsolationState);

    #[test]
    fn each_state_leads_to_the_expected_action() {
        let rows: [(&str, Action, Change); 19] = [
            ("recent heartbeat", Action::Nothing, |_| {}),
            ("the coordinator is quiet", Action::RenewLease, |k| {
                k.coordinator_ms = Some(NOW - FENCE / 4)
            }),
            ("just before the deadline", Action::RenewLease, |k| {
                k.coordinator_ms = Some(NOW - FENCE + 1)
            }),
            ("at the deadline", Action::Stop, |k| {
                k.coordinator_ms = Some(NOW - FENCE)
            }),
            ("no heartbeat, fresh Lease", Action::Nothing, |k| {
                (k.coordinator_ms, k.api_ms) = (Some(NOW - FENCE), Some(NOW));
            }),
            ("only a fresh Lease", Action::Nothing, |k| {
                (k.coordinator_ms, k.api_ms) = (None, Some(NOW))
            }),
            ("only a stale Lease", Action::Stop, |k| {
                (k.coordinator_ms, k.api_ms) = (None, Some(NOW - FENCE))
            }),
            ("worker without any contact", Action::Stop, |k| {
                k.coordinator_ms = None
            }),
            (
                "control plane without any contact",
                Action::RenewLease,
                |k| (k.coordinator_ms, k.control_plane) = (None, true),
            ),
            ("isolated control plane", Action::Stop, |k| {
                (k.coordinator_ms, k.control_plane) = (Some(NOW - FENCE), true);
            }),
            ("no policy", Action::Nothing, |k| {
                (k.fence_ms, k.coordinator_ms) = (None, None)
            }),
            ("no policy any more", Action::Start, |k| {
                (k.fence_ms, k.pods) = (None, Stopped)
            }),
            ("stopped and isolated", Action::RenewLease, |k| {
                (k.pods, k.coordinator_ms) = (Stopped, Some(NOW - FENCE));
            }),
            ("partly stopped", Action::Stop, |k| {
                (k.pods, k.coordinator_ms, k.still_running) = (Stopped, Some(NOW - FENCE), true);
            }),
            ("stopped worker, heartbeat only", Action::RenewLease, |k| {
                k.pods = Stopped
            }),
            (
                "stopped control plane, heartbeat only",
                Action::Start,
                |k| (k.pods, k.control_plane) = (Stopped, true),
            ),
            ("stopped, fresh Lease", Action::Start, |k| {
                (k.pods, k.api_ms) = (Stopped, Some(NOW - 1))
            }),
            ("stopped, stale Lease", Action::RenewLease, |k| {
                (k.pods, k.api_ms) = (Stopped, Some(NOW - FENCE))
            }),
            ("after a boot", Action::RenewLease, |k| {
                (k.pods, k.coordinator_ms) = (Stopped, None)
            }),
        ];
        for (what, expected, change) in rows {
            let mut known = known();
            change(&mut known);
            assert_eq!(next(&known), expected, "{what}");
            let ends = known.remaining_ms() == Some(0);
            assert!(!ends || expected == Action::Stop, "{what}");
        }
    }
}
