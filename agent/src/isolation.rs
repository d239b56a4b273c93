//! Stops this node's pods when the cluster can no longer see the node, before other nodes take them over, and starts them again later.
//! It is active only with `deadNodes.policy: fence`.
//!
//! [`decide`] determines whether pods may run, [`record`] stores the policy and the decision, [`lease`] renews the node's Lease, and
//! [`workload`] stops and starts the pods. All of it runs on its own thread and runtime, so a busy agent does not delay it.

pub mod decide;
mod lease;
pub mod record;
mod workload;

use crate::host::boot_clock;
use crate::kube::local_api_server;
use crate::paths::Paths;
use decide::{Action, IsolationState, PodState};
use lease::Route;
use quorate_proto::v1::{self, Code, Problem};
use record::Policy;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// A small fraction of the time within which the pods must stop.
const TICK: Duration = Duration::from_millis(500);
/// The interval while self-fencing is off. A new policy wakes the loop, so this only catches files that another program changed.
const IDLE_INTERVAL: Duration = Duration::from_secs(15);
/// How often the time of the last contact is saved. A restarted agent then sees an older time, which is safe.
const SAVE_INTERVAL_MS: u64 = 1_000;
/// The interval between Lease renewals, and between checks that all pods have stopped.
const RETRY_INTERVAL_MS: u64 = 1_500;
/// The timeout of a Lease renewal. Several attempts fit in before the pods must stop.
const TIMEOUT_MS: u64 = 2_000;

/// The state that the coordinator session shares with the isolation thread.
pub struct Isolation {
    paths: Paths,
    /// When the last acknowledged heartbeat was sent, or 0 if there was none.
    acknowledged_ms: AtomicU64,
    /// Notified when the coordinator sends a policy.
    policy: Notify,
}

impl Isolation {
    pub fn new(paths: Paths) -> Self {
        Isolation {
            paths,
            acknowledged_ms: AtomicU64::new(0),
            policy: Notify::new(),
        }
    }

    /// Records that the coordinator acknowledged the heartbeat sent at this time.
    pub fn acknowledged(&self, sent_ms: u64) {
        self.acknowledged_ms.fetch_max(sent_ms, Ordering::Relaxed);
    }

    pub fn set_policy(&self, policy: &v1::Isolation) {
        if let Err(problem) = record::apply_policy(&self.paths, policy) {
            tracing::error!(%problem, "cannot save the self-fencing policy");
        }
        self.policy.notify_one();
    }

    pub(crate) fn coordinator_ms(&self) -> Option<u64> {
        let at = self.acknowledged_ms.load(Ordering::Relaxed);
        (at > 0).then_some(at)
    }
}

/// The policy to report, once it is armed.
pub fn view(paths: &Paths) -> Option<v1::Isolation> {
    let terms = record::load(paths).ok()??;
    terms.armed.then(|| v1::Isolation {
        fence_ms: terms.fence_ms,
        generation: terms.generation,
        stopped: record::pod_state(paths) == PodState::Stopped,
        api_servers: Vec::new(),
    })
}

/// Runs the isolation thread until `stop` is cancelled. The policy stays in force while the agent is down, and is checked at its start.
pub fn start(
    isolation: Arc<Isolation>,
    node: String,
    stop: CancellationToken,
) -> Result<(), Problem> {
    let fail = |error: std::io::Error| Problem::new(Code::Isolation, error.to_string());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(fail)?;
    let watchdog = Watchdog::new(isolation, node);
    std::thread::Builder::new()
        .name("isolation".to_owned())
        .spawn(move || runtime.block_on(watchdog.run(stop)))
        .map_err(fail)
        .map(drop)
}

struct Watchdog {
    isolation: Arc<Isolation>,
    node: String,
    api_ms: Option<u64>,
    saved_ms: u64,
    /// The last contact that a previous agent process recorded since this boot, or that running pods imply.
    restored_ms: Option<u64>,
    renew_attempt_ms: u64,
    checked_ms: u64,
    still_running: bool,
    /// The last error, so that it is logged only once.
    last_error: String,
}

impl Watchdog {
    fn new(isolation: Arc<Isolation>, node: String) -> Self {
        let restored_ms = record::load_last_contact(&isolation.paths);
        Watchdog {
            isolation,
            node,
            api_ms: None,
            saved_ms: 0,
            restored_ms,
            renew_attempt_ms: 0,
            checked_ms: 0,
            still_running: true,
            last_error: String::new(),
        }
    }

    fn paths(&self) -> &Paths {
        &self.isolation.paths
    }

    async fn run(mut self, stop: CancellationToken) {
        let isolation = Arc::clone(&self.isolation);
        loop {
            let begun = Instant::now();
            let pause = match self.tick().await {
                Err(problem) => {
                    self.log_once(&problem);
                    TICK
                }
                Ok(pause) => {
                    self.last_error.clear();
                    pause
                }
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = isolation.policy.notified() => {}
                () = sleep_until(begun + pause) => {}
            }
        }
    }

    fn log_once(&mut self, problem: &Problem) {
        let text = problem.to_string();
        if text != self.last_error {
            tracing::warn!(%problem, "the isolation check failed");
            self.last_error = text;
        }
    }

    /// Runs one iteration and returns the delay until the next.
    async fn tick(&mut self) -> Result<Duration, Problem> {
        let terms = record::load(self.paths())?;
        let control_plane = local_api_server::is_control_plane(self.paths());
        if let Some(terms) = terms.as_ref().filter(|it| !it.armed) {
            return self.arm(terms, control_plane).map(|()| TICK);
        }
        if terms.is_none() {
            record::open_gate(self.paths())?;
            if self.restored_ms.is_none() && self.saved_ms == 0 {
                return Ok(IDLE_INTERVAL); // Self-fencing has been off since boot.
            }
        }
        if control_plane && self.restored_ms.is_none() && self.saved_ms == 0 {
            // A control plane may run pods after a boot; see `decide`.
            record::allow(self.paths())?;
        }
        self.save_contact()?;
        let known = self.current_state(terms.as_ref(), control_plane).await;
        if let Some(at) = known.contact_implied_by_pods()
            && known.now_ms.saturating_sub(self.checked_ms) >= RETRY_INTERVAL_MS
        {
            self.checked_ms = known.now_ms;
            if workload::has_pods(self.paths(), &self.node).await {
                self.restored_ms = Some(at);
            }
        }
        match decide::next(&known) {
            Action::Nothing => {}
            Action::RenewLease => self.renew_lease(&known, terms.as_ref()).await?,
            Action::Start => self.start_pods().await?,
            Action::Stop => {
                let stopped = self.stop_pods(known.pods).await;
                // Renew the Lease as well, or a container that cannot be stopped would keep the node fenced forever.
                let pods = PodState::Stopped;
                let known = IsolationState { pods, ..known };
                self.renew_lease(&known, terms.as_ref()).await?;
                stopped?;
            }
        }
        Ok(TICK)
    }

    /// Arms the policy, but only while the coordinator is responding.
    fn arm(&mut self, terms: &Policy, control_plane: bool) -> Result<(), Problem> {
        let Some(at) = self.isolation.coordinator_ms() else {
            return Ok(());
        };
        if boot_clock::now_ms().saturating_sub(at) >= terms.fence_ms / 2 {
            return Ok(());
        }
        self.saved_ms = at;
        record::arm(self.paths(), terms, !control_plane, at)?;
        tracing::info!(
            fence_ms = terms.fence_ms,
            "self-fencing is armed: this node stops its pods if it becomes isolated"
        );
        Ok(())
    }

    fn last_ms(&self) -> Option<u64> {
        let now = self.isolation.coordinator_ms().max(self.api_ms);
        now.max(self.restored_ms)
    }

    fn save_contact(&mut self) -> Result<(), Problem> {
        match self.last_ms() {
            Some(at) if at >= self.saved_ms + SAVE_INTERVAL_MS => {
                record::save_last_contact(self.paths(), at)?;
                self.saved_ms = at;
                Ok(())
            }
            Some(_) | None => Ok(()),
        }
    }

    async fn current_state(
        &mut self,
        terms: Option<&Policy>,
        control_plane: bool,
    ) -> IsolationState {
        let now_ms = boot_clock::now_ms();
        let pods = record::pod_state(self.paths());
        if pods == PodState::Stopped && now_ms.saturating_sub(self.checked_ms) >= RETRY_INTERVAL_MS
        {
            self.still_running = workload::still_running(self.paths(), &self.node).await;
            self.checked_ms = now_ms;
        }
        IsolationState {
            now_ms,
            fence_ms: terms.map(|it| it.fence_ms),
            coordinator_ms: self.isolation.coordinator_ms().max(self.restored_ms),
            api_ms: self.api_ms,
            pods,
            still_running: self.still_running,
            control_plane,
        }
    }

    async fn renew_lease(
        &mut self,
        known: &IsolationState,
        terms: Option<&Policy>,
    ) -> Result<(), Problem> {
        let now_ms = boot_clock::now_ms();
        if now_ms.saturating_sub(self.renew_attempt_ms) < RETRY_INTERVAL_MS {
            return Ok(());
        }
        self.renew_attempt_ms = now_ms;
        let route = match (known.pods, terms) {
            (PodState::MayRun, Some(terms)) => Route::Any(&terms.api_servers),
            (PodState::MayRun, None) => Route::Any(&[]),
            (PodState::Stopped, _) => Route::Kubelet,
        };
        // Waiting for the response must not delay stopping the pods.
        let left_ms = known.remaining_ms().unwrap_or(TIMEOUT_MS).min(TIMEOUT_MS);
        let within = Duration::from_millis(left_ms);
        let renewed = lease::renew(self.paths(), &self.node, route, within).await?;
        self.api_ms = Some(renewed);
        Ok(())
    }

    async fn stop_pods(&mut self, pods: PodState) -> Result<(), Problem> {
        let begun_ms = boot_clock::now_ms();
        if pods == PodState::MayRun {
            tracing::warn!(
                "this node has lost contact with the coordinator and the API server; stopping its pods before other nodes take them over"
            );
        }
        let stopped = workload::stop(self.paths(), &self.node).await;
        self.still_running = workload::still_running(self.paths(), &self.node).await;
        self.checked_ms = boot_clock::now_ms();
        if !self.still_running {
            let took_ms = self.checked_ms.saturating_sub(begun_ms);
            tracing::warn!(took_ms, "stopped the pods of this node");
            return Ok(());
        }
        stopped
    }

    async fn start_pods(&mut self) -> Result<(), Problem> {
        workload::start(self.paths()).await?;
        tracing::info!("this node is no longer isolated; its kubelet may run again");
        self.still_running = true;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tool::Output;
    use crate::host::{fault_injection, files};

    fn policy(fence_ms: u64) -> v1::Isolation {
        v1::Isolation {
            fence_ms,
            generation: 1,
            ..v1::Isolation::default()
        }
    }

    /// A worker that has joined.
    fn worker() -> (tempfile::TempDir, Arc<Isolation>) {
        let (root, paths) = record::tests::joined();
        (root, Arc::new(Isolation::new(paths)))
    }

    fn gate(isolation: &Isolation) -> bool {
        isolation.paths.state().join("kubelet-gate").exists()
    }

    #[tokio::test]
    async fn fencing_is_armed_by_an_acknowledgement_and_ends_with_the_policy() {
        let (_root, isolation) = worker();
        let mut watchdog = Watchdog::new(isolation.clone(), "w1".into());
        isolation.set_policy(&policy(12_000));
        watchdog.tick().await.unwrap();
        assert_eq!(view(&isolation.paths), None, "no acknowledgement yet");
        assert!(!gate(&isolation), "so the kubelet may start");
        isolation.acknowledged(boot_clock::now_ms());
        // Simulates an earlier attempt that was killed before its last effect, with pods already allowed to run.
        record::allow(&isolation.paths).unwrap();
        for _ in 0..2 {
            watchdog.tick().await.unwrap();
            assert_eq!(view(&isolation.paths), Some(policy(12_000)));
            assert!(gate(&isolation));
            assert_eq!(record::pod_state(&isolation.paths), PodState::MayRun);
        }
        isolation.set_policy(&policy(0));
        watchdog.tick().await.unwrap();
        assert_eq!((view(&isolation.paths), gate(&isolation)), (None, false));
    }

    /// A worker's kubelet waits for the API, but this node's kubelet is needed to bring the API back.
    #[tokio::test]
    async fn a_recovering_control_plane_is_not_gated_like_a_worker() {
        let (_root, isolation) = worker();
        let paths = &isolation.paths;
        let aside =
            crate::orders::kubeadm::control_plane::stop::parked_path(paths, "kube-apiserver.yaml");
        files::write_atomic(&aside, b"kind: Pod", 0o600).unwrap();
        isolation.set_policy(&policy(12_000));
        isolation.acknowledged(boot_clock::now_ms());
        Watchdog::new(isolation.clone(), "n1".into())
            .tick()
            .await
            .unwrap();
        assert_eq!(
            (view(paths), gate(&isolation)),
            (Some(policy(12_000)), false)
        );
    }

    #[tokio::test]
    async fn running_pods_start_the_deadline_of_a_control_plane_without_contact() {
        for (tasks, has_deadline) in [("", false), ("web 7 RUNNING\n", true)] {
            let (_root, isolation) = worker();
            let paths = &isolation.paths;
            let manifest = paths.kubernetes().join("manifests/kube-apiserver.yaml");
            files::write_atomic(&manifest, b"kind: Pod", 0o600).unwrap();
            isolation.set_policy(&policy(12_000));
            let terms = record::load(paths).unwrap().unwrap();
            record::arm(paths, &terms, false, 1).unwrap();
            let mut watchdog = Watchdog::new(isolation.clone(), "n1".into());
            watchdog.restored_ms = None; // A boot deletes the record of the last contact.
            let tasks = Output::fake(0, format!("TASK PID STATUS\n{tasks}"));
            fault_injection::begin(|_| true, move |_, _| Some(tasks.clone()), None);
            watchdog.tick().await.expect_err("there is no API server");
            fault_injection::end();
            let known = watchdog.current_state(Some(&terms), true).await;
            assert_eq!(known.remaining_ms().is_some(), has_deadline);
        }
    }

    /// A restart of the agent neither stops the pods nor extends their deadline.
    #[tokio::test]
    async fn a_restarted_agent_remembers_the_last_contact() {
        let (_root, isolation) = worker();
        isolation.set_policy(&policy(12_000));
        let at = boot_clock::now_ms();
        isolation.acknowledged(at);
        let mut watchdog = Watchdog::new(isolation.clone(), "w1".into());
        watchdog.tick().await.unwrap();
        let again = Arc::new(Isolation::new(isolation.paths.clone()));
        let mut watchdog = Watchdog::new(again, "w1".into());
        let terms = record::load(&isolation.paths).unwrap().unwrap();
        let known = watchdog.current_state(Some(&terms), false).await;
        assert_eq!(
            (known.coordinator_ms, known.pods),
            (Some(at), PodState::MayRun)
        );
        let later = IsolationState {
            now_ms: at + terms.fence_ms,
            ..known
        };
        assert_eq!(decide::next(&later), Action::Stop);
    }
}
