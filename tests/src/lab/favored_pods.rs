//! Makes up for the cores that the hosts share.
//!
//! A pod's CPU request is a share of its node's cores. Here it is a share of what the other hosts and the test leave, so a pod that requests
//! 100m may get a hundredth of a core.

use super::Host;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

/// How soon a new pod is found.
const INTERVAL: Duration = Duration::from_secs(2);

/// While this exists, the pods that run certain programs have the CPU weight of a request for a whole core.
pub struct FavoredPods {
    _stop: Sender<()>,
}

impl FavoredPods {
    pub fn running(programs: &'static [&'static str], hosts: Vec<Host>) -> Self {
        let (stop, stopped) = mpsc::channel();
        thread::spawn(move || {
            loop {
                for cgroups in hosts.iter().flat_map(Host::cgroups) {
                    cgroups.favor_pods_of(programs);
                }
                if stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        });
        FavoredPods { _stop: stop }
    }
}
