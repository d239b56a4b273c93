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
use decide::{Act, Known, Pods};
use lease::Way;
use quorate_proto::v1::{self, Problem};
use record::Terms;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// A small part of the time that the pods have to end in.
const TICK: Duration = Duration::from_millis(500);
/// While there is no duty: one that comes wakes, so this is only for files that somebody else has changed.
const AT_REST: Duration = Duration::from_secs(15);
/// Between two notes of when somebody was reached: an agent that starts again believes the older one, which is safe.
const NOTE_MS: u64 = 1_000;
/// Between two tries of the same: to reach the API, and to look whether all has stopped.
const PAUSE_MS: u64 = 1_500;
/// For the API: several tries fit in before the pods have to stop.
const ANSWER_MS: u64 = 2_000;

/// What the session learns, and what reports tell.
pub struct Isolation {
    paths: Paths,
    /// When the last answered heartbeat was sent; 0: none was.
    proven_ms: AtomicU64,
    /// The coordinator has told the duty.
    told: Notify,
}

impl Isolation {
    pub fn new(paths: Paths) -> Self {
        Isolation {
            paths,
            proven_ms: AtomicU64::new(0),
            told: Notify::new(),
        }
    }

    /// The coordinator has heard what was sent at that time.
    pub fn proven(&self, sent_ms: u64) {
        self.proven_ms.fetch_max(sent_ms, Ordering::Relaxed);
    }

    pub fn take(&self, told: &v1::Isolation) {
        if let Err(problem) = record::take(&self.paths, told) {
            tracing::error!(%problem, "the duty to stop pods was not recorded");
        }
        self.told.notify_one();
    }

    pub(crate) fn coordinator_ms(&self) -> Option<u64> {
        let at = self.proven_ms.load(Ordering::Relaxed);
        (at > 0).then_some(at)
    }
}

/// What the node reports: the duty, once it was taken on.
pub fn view(paths: &Paths) -> Option<v1::Isolation> {
    let terms = record::load(paths).ok()??;
    terms.armed.then(|| v1::Isolation {
        fence_ms: terms.fence_ms,
        generation: terms.generation,
        stopped: record::pods(paths) == Pods::Stopped,
        api_servers: Vec::new(),
    })
}

/// Ends with `stop`; the duty stands while the agent is away, and its restart looks at it first.
pub fn start(
    isolation: Arc<Isolation>,
    node: String,
    stop: CancellationToken,
) -> Result<(), Problem> {
    let fail = |error: std::io::Error| Problem::new("isolation", error.to_string());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(fail)?;
    let keeper = Keeper::new(isolation, node);
    std::thread::Builder::new()
        .name("isolation".to_owned())
        .spawn(move || runtime.block_on(keeper.run(stop)))
        .map_err(fail)
        .map(drop)
}

struct Keeper {
    isolation: Arc<Isolation>,
    node: String,
    api_ms: Option<u64>,
    noted_ms: u64,
    /// From an earlier life of the agent since the same boot.
    before_ms: Option<u64>,
    asked_ms: u64,
    looked_ms: u64,
    remains: bool,
    /// The last error, said once.
    said: String,
}

impl Keeper {
    fn new(isolation: Arc<Isolation>, node: String) -> Self {
        let before_ms = record::last_reached(&isolation.paths);
        Keeper {
            isolation,
            node,
            api_ms: None,
            noted_ms: 0,
            before_ms,
            asked_ms: 0,
            looked_ms: 0,
            remains: true,
            said: String::new(),
        }
    }

    fn paths(&self) -> &Paths {
        &self.isolation.paths
    }

    async fn run(mut self, stop: CancellationToken) {
        let isolation = Arc::clone(&self.isolation);
        loop {
            let begun = Instant::now();
            let pause = match self.once().await {
                Err(problem) => {
                    self.say(&problem);
                    TICK
                }
                Ok(pause) => {
                    self.said.clear();
                    pause
                }
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = isolation.told.notified() => {}
                () = sleep_until(begun + pause) => {}
            }
        }
    }

    fn say(&mut self, problem: &Problem) {
        let text = problem.to_string();
        if text != self.said {
            tracing::warn!(%problem, "this node's isolation");
            self.said = text;
        }
    }

    /// Returns when to look again.
    async fn once(&mut self) -> Result<Duration, Problem> {
        let terms = record::load(self.paths())?;
        let member = local_api_server::is_control_plane(self.paths());
        if let Some(terms) = terms.as_ref().filter(|it| !it.armed) {
            return self.arm(terms, member).map(|()| TICK);
        }
        if terms.is_none() {
            record::open_gate(self.paths())?;
            if self.before_ms.is_none() && self.noted_ms == 0 {
                return Ok(AT_REST); // never had the duty since the boot
            }
        }
        if member && self.before_ms.is_none() && self.noted_ms == 0 {
            // After a boot: see `decide`.
            record::allow(self.paths())?;
        }
        self.note()?;
        let known = self.known(terms.as_ref(), member).await;
        match decide::next(&known) {
            Act::Nothing => {}
            Act::AskApi => self.ask(&known, terms.as_ref()).await?,
            Act::Start => self.start().await?,
            Act::Stop => {
                let stopped = self.stop(known.pods).await;
                // Unless that is tried as well, what cannot be stopped would keep the node away for good.
                let pods = Pods::Stopped;
                let known = Known { pods, ..known };
                self.ask(&known, terms.as_ref()).await?;
                stopped?;
            }
        }
        Ok(TICK)
    }

    /// While the coordinator answers.
    fn arm(&mut self, terms: &Terms, member: bool) -> Result<(), Problem> {
        let Some(at) = self.isolation.coordinator_ms() else {
            return Ok(());
        };
        if boot_clock::now_ms().saturating_sub(at) >= terms.fence_ms / 2 {
            return Ok(());
        }
        self.noted_ms = at;
        record::arm(self.paths(), terms, !member, at)?;
        tracing::info!(
            fence_ms = terms.fence_ms,
            "this node stops its pods when nobody can see it"
        );
        Ok(())
    }

    fn last_ms(&self) -> Option<u64> {
        let now = self.isolation.coordinator_ms().max(self.api_ms);
        now.max(self.before_ms)
    }

    fn note(&mut self) -> Result<(), Problem> {
        match self.last_ms() {
            Some(at) if at >= self.noted_ms + NOTE_MS => {
                record::reached(self.paths(), at)?;
                self.noted_ms = at;
                Ok(())
            }
            Some(_) | None => Ok(()),
        }
    }

    async fn known(&mut self, terms: Option<&Terms>, member: bool) -> Known {
        let now_ms = boot_clock::now_ms();
        let pods = record::pods(self.paths());
        if pods == Pods::Stopped && now_ms.saturating_sub(self.looked_ms) >= PAUSE_MS {
            self.remains = workload::remains(self.paths(), &self.node).await;
            self.looked_ms = now_ms;
        }
        Known {
            now_ms,
            fence_ms: terms.map(|it| it.fence_ms),
            coordinator_ms: self.isolation.coordinator_ms().max(self.before_ms),
            api_ms: self.api_ms,
            pods,
            remains: self.remains,
            member,
        }
    }

    async fn ask(&mut self, known: &Known, terms: Option<&Terms>) -> Result<(), Problem> {
        let now_ms = boot_clock::now_ms();
        if now_ms.saturating_sub(self.asked_ms) < PAUSE_MS {
            return Ok(());
        }
        self.asked_ms = now_ms;
        let way = match (known.pods, terms) {
            (Pods::MayRun, Some(terms)) => Way::Any(&terms.api_servers),
            (Pods::MayRun, None) => Way::Any(&[]),
            (Pods::Stopped, _) => Way::Kubelets,
        };
        // Whoever waits for an answer does not stop pods.
        let left_ms = known.left_ms().unwrap_or(ANSWER_MS).min(ANSWER_MS);
        let within = Duration::from_millis(left_ms);
        let renewed = lease::renew(self.paths(), &self.node, way, within).await?;
        self.api_ms = Some(renewed);
        Ok(())
    }

    async fn stop(&mut self, pods: Pods) -> Result<(), Problem> {
        let begun_ms = boot_clock::now_ms();
        if pods == Pods::MayRun {
            tracing::warn!(
                "neither the coordinator nor the API has seen this node for too long: its pods are stopped, as others may run them soon"
            );
        }
        let stopped = workload::stop(self.paths(), &self.node).await;
        self.remains = workload::remains(self.paths(), &self.node).await;
        self.looked_ms = boot_clock::now_ms();
        if !self.remains {
            let took_ms = self.looked_ms.saturating_sub(begun_ms);
            tracing::warn!(took_ms, "the pods of this node are stopped");
            return Ok(());
        }
        stopped
    }

    async fn start(&mut self) -> Result<(), Problem> {
        workload::start(self.paths()).await?;
        tracing::info!("this node is seen again: its kubelet runs");
        self.remains = true;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files;
    use crate::state::markers;

    fn told(fence_ms: u64) -> v1::Isolation {
        v1::Isolation {
            fence_ms,
            generation: 1,
            ..v1::Isolation::default()
        }
    }

    /// A worker that has joined.
    fn worker() -> (tempfile::TempDir, Arc<Isolation>) {
        let root = tempfile::tempdir().unwrap();
        let paths = Paths::under(root.path());
        files::make_folder(&paths.runtime(), 0o700).unwrap();
        markers::update(&paths, |marks| {
            marks.cluster_id = "c".into();
            marks.worker = "x".into();
        })
        .unwrap();
        (root, Arc::new(Isolation::new(paths)))
    }

    fn gate(isolation: &Isolation) -> bool {
        isolation.paths.state().join("kubelet-gate").exists()
    }

    #[tokio::test]
    async fn the_duty_begins_with_an_answer_and_ends_with_the_terms() {
        let (_root, isolation) = worker();
        let mut keeper = Keeper::new(isolation.clone(), "w1".into());
        isolation.take(&told(12_000));
        keeper.once().await.unwrap();
        assert_eq!(view(&isolation.paths), None, "nobody has answered yet");
        assert!(!gate(&isolation), "so the kubelet may start");
        isolation.proven(boot_clock::now_ms());
        // Killed ahead of its last effect: a gate that stands is opened for what runs already.
        record::allow(&isolation.paths).unwrap();
        for _ in 0..2 {
            keeper.once().await.unwrap();
            assert_eq!(view(&isolation.paths), Some(told(12_000)));
            assert!(gate(&isolation));
            assert_eq!(record::pods(&isolation.paths), Pods::MayRun);
        }
        isolation.take(&told(0));
        keeper.once().await.unwrap();
        assert_eq!((view(&isolation.paths), gate(&isolation)), (None, false));
    }

    /// A worker's kubelet waits for the API, which this one's has to bring back.
    #[tokio::test]
    async fn a_control_plane_that_is_being_recovered_is_no_worker() {
        let (_root, isolation) = worker();
        let paths = &isolation.paths;
        let aside =
            crate::orders::kubeadm::control_plane::stop::waiting(paths, "kube-apiserver.yaml");
        files::make_folder(aside.parent().unwrap(), 0o700).unwrap();
        files::write_atomic(&aside, b"kind: Pod", 0o600).unwrap();
        isolation.take(&told(12_000));
        isolation.proven(boot_clock::now_ms());
        Keeper::new(isolation.clone(), "n1".into())
            .once()
            .await
            .unwrap();
        assert_eq!((view(paths), gate(&isolation)), (Some(told(12_000)), false));
    }

    /// What runs goes on running while the agent is replaced, and for no longer than it would have.
    #[tokio::test]
    async fn an_agent_that_starts_again_knows_when_somebody_was_reached() {
        let (_root, isolation) = worker();
        isolation.take(&told(12_000));
        let at = boot_clock::now_ms();
        isolation.proven(at);
        let mut keeper = Keeper::new(isolation.clone(), "w1".into());
        keeper.once().await.unwrap();
        let again = Arc::new(Isolation::new(isolation.paths.clone()));
        let mut keeper = Keeper::new(again, "w1".into());
        let terms = record::load(&isolation.paths).unwrap().unwrap();
        let known = keeper.known(Some(&terms), false).await;
        assert_eq!((known.coordinator_ms, known.pods), (Some(at), Pods::MayRun));
        let later = Known {
            now_ms: at + terms.fence_ms,
            ..known
        };
        assert_eq!(decide::next(&later), Act::Stop);
    }
}
