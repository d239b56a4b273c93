//! Decides whether this node's pods may run (pure). Other nodes take them over once the coordinator has seen neither a heartbeat nor a
//! Lease renewal for longer than `fence_ms`. Only contact that the coordinator is sure to have seen counts: an acknowledged heartbeat or an
//! accepted Lease renewal, each from the time it was sent.

/// Silence is normal for `fence_ms` divided by this. After that, the agent also renews the Lease.
const QUIET_DIVISOR: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pods {
    MayRun,
    Stopped,
}

#[derive(Clone, Copy, Debug)]
pub struct Known {
    pub now_ms: u64,
    /// `None` if no other node takes over this node's pods.
    pub fence_ms: Option<u64>,
    /// When the last acknowledged heartbeat was sent.
    pub coordinator_ms: Option<u64>,
    /// When the last successful Lease renewal was started.
    pub api_ms: Option<u64>,
    pub pods: Pods,
    /// Whether the kubelet or a container is still running although it should have stopped.
    pub remains: bool,
    /// Whether static pods of a control plane run here.
    pub member: bool,
}

impl Known {
    /// The time until running pods must stop.
    pub fn left_ms(&self) -> Option<u64> {
        let last = self.coordinator_ms.max(self.api_ms)?;
        let silence = self.now_ms.saturating_sub(last);
        match self.pods {
            Pods::MayRun => Some(self.fence_ms?.saturating_sub(silence)),
            Pods::Stopped => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    Nothing,
    /// Renew the Lease. While pods run, this requires a healthy kubelet.
    AskApi,
    Stop,
    Start,
}

pub fn next(known: &Known) -> Act {
    let Some(fence_ms) = known.fence_ms else {
        return match known.pods {
            Pods::MayRun => Act::Nothing,
            Pods::Stopped => Act::Start,
        };
    };
    match known.pods {
        Pods::MayRun => running(known, fence_ms),
        Pods::Stopped => stopped(known, fence_ms),
    }
}

fn running(known: &Known, fence_ms: u64) -> Act {
    let Some(last) = known.coordinator_ms.max(known.api_ms) else {
        // There has been no contact since boot. A control plane's API server needs quorum, and until it is up the kubelet runs only the
        // static pods that form that quorum. Other pods start once the API server is up, so keep trying to renew the Lease.
        return match known.member {
            true => Act::AskApi,
            false => Act::Stop,
        };
    };
    match known.now_ms.saturating_sub(last) {
        silence if silence >= fence_ms => Act::Stop,
        silence if silence >= fence_ms / QUIET_DIVISOR => Act::AskApi,
        _ => Act::Nothing,
    }
}

/// The Lease is renewed before pods start: the coordinator checks it last before releasing the pods, and aborts if it is fresh.
fn stopped(known: &Known, fence_ms: u64) -> Act {
    let fresh = |at: Option<u64>| {
        at.is_some_and(|it| known.now_ms.saturating_sub(it) < fence_ms / QUIET_DIVISOR)
    };
    // A control plane's API server may need its kubelet. Without an API server, the kubelet runs only static pods.
    if fresh(known.api_ms) || (known.member && fresh(known.coordinator_ms)) {
        Act::Start
    } else if known.remains {
        Act::Stop
    } else {
        Act::AskApi
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Pods::{MayRun, Stopped};

    const NOW: u64 = 1_000_000;
    const FENCE: u64 = 12_000;

    /// A worker with running pods whose heartbeat the coordinator has just acknowledged.
    fn known() -> Known {
        Known {
            now_ms: NOW,
            fence_ms: Some(FENCE),
            coordinator_ms: Some(NOW - 100),
            api_ms: None,
            pods: MayRun,
            remains: false,
            member: false,
        }
    }

    type Change = fn(&mut Known);

    #[test]
    fn each_state_leads_to_the_expected_action() {
        let rows: [(&str, Act, Change); 19] = [
            ("recent heartbeat", Act::Nothing, |_| {}),
            ("the coordinator is quiet", Act::AskApi, |k| {
                k.coordinator_ms = Some(NOW - FENCE / 4)
            }),
            ("just before the deadline", Act::AskApi, |k| {
                k.coordinator_ms = Some(NOW - FENCE + 1)
            }),
            ("at the deadline", Act::Stop, |k| {
                k.coordinator_ms = Some(NOW - FENCE)
            }),
            ("no heartbeat, fresh Lease", Act::Nothing, |k| {
                (k.coordinator_ms, k.api_ms) = (Some(NOW - FENCE), Some(NOW));
            }),
            ("only a fresh Lease", Act::Nothing, |k| {
                (k.coordinator_ms, k.api_ms) = (None, Some(NOW))
            }),
            ("only a stale Lease", Act::Stop, |k| {
                (k.coordinator_ms, k.api_ms) = (None, Some(NOW - FENCE))
            }),
            ("worker without any contact", Act::Stop, |k| {
                k.coordinator_ms = None
            }),
            ("control plane without any contact", Act::AskApi, |k| {
                (k.coordinator_ms, k.member) = (None, true)
            }),
            ("isolated control plane", Act::Stop, |k| {
                (k.coordinator_ms, k.member) = (Some(NOW - FENCE), true);
            }),
            ("no policy", Act::Nothing, |k| {
                (k.fence_ms, k.coordinator_ms) = (None, None)
            }),
            ("no policy any more", Act::Start, |k| {
                (k.fence_ms, k.pods) = (None, Stopped)
            }),
            ("stopped and isolated", Act::AskApi, |k| {
                (k.pods, k.coordinator_ms) = (Stopped, Some(NOW - FENCE));
            }),
            ("partly stopped", Act::Stop, |k| {
                (k.pods, k.coordinator_ms, k.remains) = (Stopped, Some(NOW - FENCE), true);
            }),
            ("stopped worker, heartbeat only", Act::AskApi, |k| {
                k.pods = Stopped
            }),
            ("stopped control plane, heartbeat only", Act::Start, |k| {
                (k.pods, k.member) = (Stopped, true)
            }),
            ("stopped, fresh Lease", Act::Start, |k| {
                (k.pods, k.api_ms) = (Stopped, Some(NOW - 1))
            }),
            ("stopped, stale Lease", Act::AskApi, |k| {
                (k.pods, k.api_ms) = (Stopped, Some(NOW - FENCE))
            }),
            ("after a boot", Act::AskApi, |k| {
                (k.pods, k.coordinator_ms) = (Stopped, None)
            }),
        ];
        for (what, expected, change) in rows {
            let mut known = known();
            change(&mut known);
            assert_eq!(next(&known), expected, "{what}");
            let ends = known.left_ms() == Some(0);
            assert!(!ends || expected == Act::Stop, "{what}");
        }
    }
}
