//! A machine: its agent, which makes the real fencing decisions, and a model of its kubelet.

use super::api::Api;
use super::{CONTROL_PLANES, Run, START_MS};
use crate::simulation::goals::name_of;
use quorate_agent::isolation::decide::{self, Action, IsolationState, PodState};

/// A node has two seconds for clock drift and for its other work (`STOPPED_AHEAD_MS` in the planner). One is for the drift: this many
/// millionths over 18 s, with one clock fast and the other slow.
const DRIFT: u64 = 27_000;
/// The other second is the interval between two checks of an agent.
const CHECK_INTERVAL_MS: (u64, u64) = (500, 1_000);
/// The rest of the node's time is for killing all containers.
const STOPS_MS: (u64, u64) = (100, 4_000);
/// A force-deleted pod takes this long to terminate if its kubelet runs.
const ENDS_MS: (u64, u64) = (1_000, 10_000);
const KUBELET_STARTS_MS: u64 = 2_000;
const POD_STARTS_MS: u64 = 1_000;
const RENEWS_MS: u64 = 10_000;
const NEVER: u64 = u64::MAX;

/// Counts from the machine's boot, slightly faster or slower than true time.
pub struct Clock {
    boot: u64,
    millionths: u64,
}

impl Clock {
    pub fn new(run: &mut Run) -> Self {
        let millionths = run.random.between(1_000_000 - DRIFT, 1_000_000 + DRIFT);
        Clock {
            boot: 0,
            millionths,
        }
    }

    pub fn ms(&self, now: u64) -> u64 {
        now.saturating_sub(self.boot) * self.millionths / 1_000_000
    }
}

/// The pod's containers.
struct Running {
    uid: u64,
    until: u64,
}

pub struct Machine {
    pub name: String,
    pub at: usize,
    fence_ms: Option<u64>,
    clock: Clock,
    /// The times from which it has power, reaches the coordinator, and reaches the other machines.
    power_from: u64,
    coordinator_from: u64,
    machines_from: u64,

    // What its agent knows
    coordinator_ms: Option<u64>,
    api_ms: Option<u64>,
    pods: PodState,
    next_check: u64,

    /// The time from which the kubelet runs, or `None` while it is stopped.
    kubelet_from: Option<u64>,
    renews: u64,
    runs: Option<Running>,
}

impl Machine {
    pub fn new(at: usize, fence_ms: Option<u64>, run: &mut Run) -> Self {
        Machine {
            name: name_of(at + 1),
            at,
            fence_ms,
            clock: Clock::new(run),
            power_from: 0,
            coordinator_from: 0,
            machines_from: 0,
            coordinator_ms: None,
            api_ms: None,
            pods: PodState::MayRun,
            next_check: 0,
            kubelet_from: Some(START_MS),
            renews: run.later((0, RENEWS_MS)),
            runs: None,
        }
    }

    pub fn is_member(&self) -> bool {
        self.at < CONTROL_PLANES
    }

    pub fn reaches_coordinator(&self, now: u64) -> bool {
        now >= self.power_from.max(self.coordinator_from)
    }

    pub fn reaches_others(&self, now: u64) -> bool {
        now >= self.power_from.max(self.machines_from)
    }

    pub fn faults_end(&self) -> u64 {
        let lines = self.coordinator_from.max(self.machines_from);
        lines.max(self.power_from)
    }

    pub fn runs_pod(&self) -> bool {
        self.runs.is_some()
    }

    pub fn may_run_pods(&self) -> bool {
        self.pods == PodState::MayRun
    }

    // Faults

    pub fn cut_from_coordinator(&mut self, until: u64) {
        self.coordinator_from = self.coordinator_from.max(until);
    }

    pub fn cut_from_machines(&mut self, until: u64) {
        self.machines_from = self.machines_from.max(until);
    }

    /// The machine boots when the power is back. On a worker that fences itself, the kubelet then waits for the agent to start it.
    pub fn cut_power(&mut self, until: u64) {
        let boot = self.power_from.max(until);
        self.power_from = boot;
        self.clock.boot = boot;
        (self.coordinator_ms, self.api_ms) = (None, None);
        (self.runs, self.kubelet_from, self.next_check) = (None, None, boot);
        self.pods = match self.fence_ms.is_some() && !self.is_member() {
            true => PodState::Stopped,
            false => PodState::MayRun,
        };
        if self.may_run_pods() {
            self.start_kubelet(boot);
        }
    }

    // The machine's own behavior

    /// `api` is `None` if it is unreachable. Returns whether the coordinator hears from this machine.
    pub fn step(&mut self, run: &mut Run, mut api: Option<&mut Api>) -> bool {
        if self.runs.as_ref().is_some_and(|it| run.now >= it.until) {
            self.runs = None;
        }
        if run.now < self.power_from {
            return false;
        }
        let is_due = run.now >= self.next_check;
        let heard = is_due && self.reaches_coordinator(run.now);
        if heard {
            self.coordinator_ms = Some(self.clock.ms(run.now));
        }
        if is_due {
            self.next_check = run.later(CHECK_INTERVAL_MS);
            self.check(run, api.as_deref_mut());
        }
        if let Some(api) = api {
            self.sync(run, api);
        }
        heard
    }

    /// The agent decides whether pods may run.
    fn check(&mut self, run: &mut Run, api: Option<&mut Api>) {
        let known = IsolationState {
            now_ms: self.clock.ms(run.now),
            fence_ms: self.fence_ms,
            coordinator_ms: self.coordinator_ms,
            api_ms: self.api_ms,
            pods: self.pods,
            still_running: self.runs_pod(),
            control_plane: self.is_member(),
        };
        if let Some(at) = known.contact_implied_by_pods().filter(|_| self.runs_pod()) {
            self.coordinator_ms = Some(at);
        }
        match decide::next(&known) {
            Action::Nothing => {}
            Action::RenewLease => self.renew(run.now, api),
            Action::Start => {
                run.trace(&format!("{} starts its kubelet", self.name));
                self.pods = PodState::MayRun;
                self.start_kubelet(run.now);
            }
            Action::Stop => {
                run.trace(&format!("{} stops its pods", self.name));
                (self.pods, self.kubelet_from) = (PodState::Stopped, None);
                let stopped = run.later(STOPS_MS);
                if let Some(running) = &mut self.runs {
                    running.until = running.until.min(stopped);
                    // The agent makes no other check meanwhile.
                    self.next_check = self.next_check.max(running.until);
                }
            }
        }
    }

    /// Renews the Lease. While pods run, the agent does so only for a healthy kubelet.
    fn renew(&mut self, now: u64, api: Option<&mut Api>) {
        let well = self.kubelet_from.is_some_and(|from| now >= from);
        if let Some(api) = api
            && (well || self.pods == PodState::Stopped)
        {
            api.nodes[self.at].renewed = now;
            self.api_ms = Some(self.clock.ms(now));
        }
    }

    fn start_kubelet(&mut self, now: u64) {
        let from = now + KUBELET_STARTS_MS;
        (self.kubelet_from, self.renews) = (Some(from), from);
    }

    /// What the kubelet does when it reaches the API. It admits no pod on a node that is out of service.
    fn sync(&mut self, run: &mut Run, api: &mut Api) {
        let Some(from) = self.kubelet_from.filter(|from| run.now >= *from) else {
            return;
        };
        if run.now >= self.renews {
            self.renews = run.now + RENEWS_MS;
            api.nodes[self.at].renewed = run.now;
        }
        let tainted = api.nodes[self.at].tainted;
        let ours = api.pod.node == Some(self.at);
        let pod = &mut api.pod;
        match &mut self.runs {
            Some(running) => {
                let stays = ours && !tainted && running.uid == pod.uid;
                if !stays && running.until == NEVER {
                    running.until = run.later(ENDS_MS);
                }
            }
            None if ours && tainted => pod.replace(run.now),
            None if ours && run.now >= from.max(pod.since) + POD_STARTS_MS => {
                run.trace(&format!("{} runs pod {}", self.name, pod.uid));
                self.runs = Some(Running {
                    uid: pod.uid,
                    until: NEVER,
                });
            }
            None => {}
        }
    }
}
