//! The faults: power cuts, network cuts and coordinator restarts.

use super::Run;
use super::api::Api;
use super::coordinator::Coordinator;
use super::machine::Machine;
use quorate_planner::model::DeadNodePolicy;

const FIRST_MS: (u64, u64) = (15_000, 25_000);
const PAUSE_MS: (u64, u64) = (500, 30_000);
const LASTS_MS: (u64, u64) = (1_000, 60_000);
/// The fault of a calm schedule lasts longer than a pod may be down.
const LOST_MS: u64 = 60_000;
/// Agents redial the coordinator within 10 s, and those of the previous release within 30 s.
const DIALS_MS: u64 = 30_000;

#[derive(Clone, Copy, Debug)]
enum Fault {
    PowerCut,
    CutFromCoordinator,
    CutFromMachines,
    CutFromAll,
    CoordinatorRestarts,
}

pub struct Faults {
    policy: DeadNodePolicy,
    left: u64,
    next: u64,
    /// The lost machine of a calm schedule, and when it was lost.
    lost: Option<(String, u64)>,
}

impl Faults {
    pub fn new(policy: DeadNodePolicy, run: &mut Run) -> Self {
        Faults {
            policy,
            left: if run.calm {
                1
            } else {
                run.random.between(1, 8)
            },
            next: run.later(FIRST_MS),
            lost: None,
        }
    }

    fn kinds(&self, run: &Run) -> &'static [Fault] {
        match self.policy {
            // This policy assumes that an unreachable machine has no power.
            DeadNodePolicy::Taint => &[Fault::PowerCut],
            DeadNodePolicy::Off | DeadNodePolicy::Fence | DeadNodePolicy::Purge if run.calm => {
                &[Fault::PowerCut, Fault::CutFromAll]
            }
            DeadNodePolicy::Off | DeadNodePolicy::Fence | DeadNodePolicy::Purge => &[
                Fault::PowerCut,
                Fault::CutFromCoordinator,
                Fault::CutFromMachines,
                Fault::CutFromAll,
                Fault::CutFromAll,
                Fault::CoordinatorRestarts,
            ],
        }
    }

    /// Injects the next fault if it is due. Most faults hit the pod's node.
    pub fn inject(
        &mut self,
        run: &mut Run,
        machines: &mut [Machine],
        api: &Api,
        coordinator: &mut Coordinator,
    ) {
        if self.left == 0 || run.now < self.next {
            return;
        }
        self.left -= 1;
        self.next = run.later(PAUSE_MS);
        let any = run.random.between(1, machines.len() as u64) as usize - 1;
        let aimed = run.calm || run.random.chance(600);
        let at = api.pod.node.filter(|_| aimed).unwrap_or(any);
        let kinds = self.kinds(run);
        let fault = *run.random.pick(kinds);
        let ends = match run.calm {
            true => run.now + LOST_MS,
            false => run.later(LASTS_MS),
        };
        let dials = ends + run.random.between(0, DIALS_MS);
        let machine = &mut machines[at];
        let seconds = (ends - run.now) / 1_000;
        run.trace(&format!("FAULT {fault:?} {} {seconds} s", machine.name));
        if run.calm && self.policy != DeadNodePolicy::Off {
            self.lost = Some((machine.name.clone(), run.now));
        }
        match fault {
            Fault::PowerCut => machine.cut_power(ends),
            Fault::CutFromCoordinator => machine.cut_from_coordinator(dials),
            Fault::CutFromMachines => machine.cut_from_machines(ends),
            Fault::CutFromAll => {
                machine.cut_from_coordinator(dials);
                machine.cut_from_machines(ends);
            }
            Fault::CoordinatorRestarts => {
                coordinator.restart(run.now);
                for machine in machines {
                    machine.cut_from_coordinator(run.later((0, DIALS_MS)));
                }
            }
        }
    }

    pub fn lost(&self, now: u64) -> Option<(&str, u64)> {
        let lost = self.lost.as_ref();
        lost.map(|(name, since)| (name.as_str(), now - since))
    }

    /// The time since the last fault ended, or `None` while more may come.
    pub fn over_for_ms(&self, now: u64, machines: &[Machine]) -> Option<u64> {
        let whole = machines.iter().map(Machine::faults_end).max();
        now.checked_sub(whole.filter(|_| self.left == 0)?)
    }
}
