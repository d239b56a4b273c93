//! Each node's fencing service, with the agent's real permit, and the check that no pod stops needlessly.

use super::State;
use super::host::Machine;
use super::kubelets::microseconds;
use quorate_agent::isolation::decide::{Action, Permit};
use std::collections::BTreeSet;

/// Pods may stop for this long after their node was out of touch, because orders can be slow.
const AFTERMATH_MS: u64 = 30_000;

fn answers(witness: &Machine, caller: &Machine) -> bool {
    let policies = witness.fence.policy().zip(caller.fence.policy());
    witness.alive
        && witness.partition == caller.partition
        && policies.is_some_and(|(own, other)| {
            own == other
                && own
                    .api_servers
                    .iter()
                    .any(|server| server.host == witness.address)
        })
}

impl State {
    /// `with_api` has the network partitions in which an API server serves. Returns lines for the trace.
    pub(super) fn run_fencing(&mut self, with_api: &BTreeSet<u8>) -> Vec<String> {
        let alive = self.model.nodes.values().filter(|machine| machine.alive);
        let names = Vec::from_iter(alive.map(|machine| machine.name.clone()));
        names
            .iter()
            .filter_map(|name| self.fence(name, with_api))
            .collect()
    }

    fn fence(&mut self, name: &str, with_api: &BTreeSet<u8>) -> Option<String> {
        let now = self.model.now_ms;
        let machines = &mut self.model.nodes;
        let answering = machines
            .values()
            .filter(|other| answers(other, &machines[name]));
        let witnesses = Vec::from_iter(answering.map(|other| other.name.clone()));
        let machine = machines.get_mut(name)?;
        let reaches_api = with_api.contains(&machine.partition);
        let renews = reaches_api && machine.kubeadm.kubelet_runs();
        let object = self.model.kubernetes.nodes.get_mut(name);
        let is_tainted = object.as_ref().is_some_and(|object| object.tainted);
        let fence = &mut machine.fence;
        let clock = fence.clock(now);
        let policy = fence
            .policy()
            .map(|terms| (terms.fence_ms, terms.witnesses as usize));
        let is_heard = policy.is_some_and(|(_, needed)| witnesses.len() >= needed);
        if object.is_none() || fence.is_frozen() || !(renews || is_heard) {
            fence.out_of_touch_ms = now;
        }
        let action = policy
            .map(|(fence_ms, _)| fence.permit.advance(fence.acknowledged_ms, clock, fence_ms));
        let has_stopped = fence.is_frozen() || is_tainted;
        let stops = !std::mem::replace(&mut fence.had_stopped, has_stopped) && has_stopped;
        if stops && now - fence.out_of_touch_ms > AFTERMATH_MS {
            self.checks
                .violated(format!("the pods of {name} stop needlessly"));
        }
        let (is_permitted, renews) = match action {
            None => (true, false),
            Some(Action::Nothing) => (false, false),
            Some(Action::MakeContact) => (is_heard || renews, renews && !is_heard),
            Some(Action::Reclaim) => (reaches_api, reaches_api),
        };
        if is_permitted {
            fence.permit = Permit::since(clock);
        }
        if action == Some(Action::Reclaim) && reaches_api {
            machine.kubeadm.runs_pods &=
                !is_tainted && object.as_ref().is_some_and(|object| object.pods > 0);
        }
        if let Some(object) = object.filter(|_| renews) {
            object.lease_us = microseconds(now);
        }
        for witness in witnesses
            .iter()
            .filter(|_| action == Some(Action::MakeContact))
        {
            machines
                .get_mut(witness)?
                .fence
                .heard_ms
                .insert(name.to_owned(), now);
        }
        stops.then(|| format!("{name} stops its pods"))
    }
}
