//! The Kubernetes API: the nodes' Leases and taints, and one pod of a StatefulSet, which is recreated only after it was deleted.

use super::{CONTROL_PLANES, Run, START_MS, WORKERS};
use std::ops::Range;

/// A node is not ready after this long without a Lease renewal.
const READY_MS: u64 = 40_000;
const SCHEDULED_MS: u64 = 500;

pub struct Node {
    /// When its lease was last renewed.
    pub renewed: u64,
    /// The node has the out-of-service taint.
    pub tainted: bool,
}

pub struct Pod {
    /// Increases with each pod of this name.
    pub uid: u64,
    pub node: Option<usize>,
    /// When the pod was created or scheduled.
    pub since: u64,
}

impl Pod {
    /// Force-deletes the pod, and the StatefulSet creates the next one.
    pub fn replace(&mut self, now: u64) {
        *self = Pod {
            uid: self.uid + 1,
            node: None,
            since: now,
        };
    }
}

pub struct Api {
    pub nodes: Vec<Node>,
    pub pod: Pod,
    /// The nodes that may run the pod. In some schedules they include the control planes.
    hosts: Range<usize>,
}

impl Api {
    pub fn new(run: &mut Run) -> Self {
        let node = |_| Node {
            renewed: START_MS,
            tainted: false,
        };
        let first = match run.random.chance(300) {
            true => 0,
            false => CONTROL_PLANES,
        };
        Api {
            nodes: (0..CONTROL_PLANES + WORKERS).map(node).collect(),
            pod: Pod {
                uid: 1,
                node: None,
                since: START_MS,
            },
            hosts: first..CONTROL_PLANES + WORKERS,
        }
    }

    pub fn is_ready(&self, at: usize, now: u64) -> bool {
        now - self.nodes[at].renewed < READY_MS
    }

    /// The Lease's renewal time in microseconds.
    pub fn lease_us(&self, at: usize) -> i64 {
        i64::try_from(self.nodes[at].renewed * 1_000).unwrap_or(i64::MAX)
    }

    pub fn all_in_service(&self) -> bool {
        self.nodes.iter().all(|it| !it.tainted)
    }

    pub fn schedule(&mut self, run: &mut Run) {
        if self.pod.node.is_some() || run.now < self.pod.since + SCHEDULED_MS {
            return;
        }
        let can = |at: &usize| !self.nodes[*at].tainted && self.is_ready(*at, run.now);
        let able: Vec<usize> = self.hosts.clone().filter(can).collect();
        if able.is_empty() {
            return;
        }
        let at = *run.random.pick(&able);
        (self.pod.node, self.pod.since) = (Some(at), run.now);
        run.trace(&format!("pod {} is for n{}", self.pod.uid, at + 1));
    }
}
