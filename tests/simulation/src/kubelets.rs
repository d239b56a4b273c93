//! What Kubernetes does by itself: kubelets renew their Leases, and a StatefulSet keeps one pod running.

use super::host::Machine;
use super::random::Random;
use super::{State, World};
use quorate_model::kubernetes::NodeObject;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The interval of an agent's fencing checks.
const TICK: Duration = Duration::from_millis(500);
const RENEWS_MS: u64 = 10_000;
/// A node is not ready after this long without a Lease renewal.
const READY_MS: u64 = 40_000;
/// A node has two seconds for clock drift and for its other work. One is for the drift: this many millionths of 18 s.
pub const MAX_DRIFT: u64 = 54_000;
/// A force-deleted pod takes this long to terminate if its kubelet runs.
const ENDS_MS: (u64, u64) = (1_000, 10_000);

pub async fn run(world: Arc<World>) {
    loop {
        tokio::time::sleep(TICK).await;
        let lines = world.lock().run_kubelets();
        lines.iter().for_each(|it| world.trace(it));
    }
}

impl State {
    pub fn pod_runs_on(&self) -> Vec<String> {
        let machines = self.model.nodes.values();
        let runs = machines.filter(|it| it.kubeadm.runs_pods && !it.fence.is_frozen());
        runs.map(|it| it.name.clone()).collect()
    }

    /// The pods that have claims. A node has left once its identity is revoked.
    fn run_volumes(&mut self) {
        for machine in self.model.nodes.values_mut() {
            machine.volumes.has_left = machine.is_revoked(0);
        }
        self.model.run_pods(&mut self.random);
        for violation in std::mem::take(&mut self.model.volumes.ledger.violations) {
            self.checks.violated(violation);
        }
    }

    /// Returns lines for the trace.
    fn run_kubelets(&mut self) -> Vec<String> {
        let serving = self.api_servers().into_iter().filter(|it| it.serves);
        let partitions =
            BTreeSet::from_iter(serving.map(|it| self.model.nodes[&it.name].partition));
        let now = self.model.now_ms;
        let mut lines = self.run_fencing(&partitions);
        let objects = &mut self.model.kubernetes.nodes;
        for machine in self.model.nodes.values_mut().filter(|it| it.alive) {
            let object = objects.get_mut(&machine.name);
            let mut kubelet = Kubelet {
                object: object.filter(|_| partitions.contains(&machine.partition)),
                machine,
                random: &mut self.random,
                now,
            };
            let events = kubelet.sync();
            lines.extend(events.map(|it| format!("{} {it}", kubelet.machine.name)));
        }
        if !partitions.is_empty() {
            for object in objects.values_mut() {
                object.node.ready = object.lease_us > microseconds(now - READY_MS);
            }
            if self.has_stateful_set && objects.values().all(|it| it.pods == 0) {
                let mut able = Vec::from_iter(objects.values_mut().filter(|it| it.takes_pods()));
                let at = self.random.between(0, able.len().saturating_sub(1) as u64);
                (able.get_mut(at as usize).into_iter()).for_each(|it| it.pods = 1);
            }
        }
        self.run_volumes();
        let runs_on = self.pod_runs_on();
        self.checks.pod(&runs_on);
        lines
    }
}

struct Kubelet<'a> {
    machine: &'a mut Machine,
    /// Its Node, if it reaches an API server.
    object: Option<&'a mut NodeObject>,
    random: &'a mut Random,
    now: u64,
}

impl Kubelet<'_> {
    /// The kubelet admits no pod on a node that is out of service.
    fn sync(&mut self) -> Option<&'static str> {
        let machine = &mut *self.machine;
        if machine.pod_ends_ms.take_if(|it| *it <= self.now).is_some() {
            machine.kubeadm.runs_pods = false;
        }
        let runs = machine.kubeadm.kubelet_runs();
        let object = self.object.as_mut().filter(|_| runs)?;
        if self.now >= machine.lease_renews_ms || !object.node.ready || object.lease_us == 0 {
            machine.lease_renews_ms = self.now + RENEWS_MS;
            object.lease_us = microseconds(self.now);
        }
        match (
            machine.kubeadm.runs_pods,
            object.pods > 0 && !object.tainted,
        ) {
            (true, true) => {}
            (true, false) => {
                let ends = self.now + self.random.between(ENDS_MS.0, ENDS_MS.1);
                machine.pod_ends_ms = Some(ends.min(machine.pod_ends_ms.unwrap_or(u64::MAX)));
            }
            (false, false) => object.pods = 0,
            (false, true) => {
                (machine.kubeadm.runs_pods, machine.pod_ends_ms) = (true, None);
                return Some("runs the pod");
            }
        }
        None
    }
}

pub fn microseconds(ms: u64) -> i64 {
    i64::try_from(ms * 1_000).unwrap_or(i64::MAX)
}
