//! `quorate-fence.service`. Three loops share its state: one freezes and thaws, one keeps contact, and one reads which pods the node has.
//! The first never waits for the network.

use super::decide::{Action, Permit};
use super::pods::{Class, PodState};
use super::record::{self, Enforced, Policy, State};
use super::{requests, witness};
use crate::host::cgroups;
use crate::host::{boot_clock, clock};
use crate::kubernetes::client::{self, kubelet_target};
use crate::kubernetes::kubelet_probe::kubelet_health;
use crate::kubernetes::objects::nodes::FENCING_STOPPED;
use crate::paths::Paths;
use crate::state::identity::{AgentIdentity, not_enrolled};
use anyhow::{Context, Result};
use jiff::Timestamp;
use quorate_proto::limits::FENCED_PODS_NAMED;
use quorate_proto::ports::WITNESS;
use quorate_proto::v1::{Code, Fencing, Problem};
use sd_notify::NotifyState;
use std::cell::{Cell, RefCell};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

/// A small fraction of the time within which the pods must stop.
const TICK: Duration = Duration::from_millis(500);
/// The interval while fencing is off.
const IDLE: Duration = Duration::from_secs(2);
/// The time for one attempt to make contact. Several fit in before the permit expires.
const CONTACT_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The time to read the pods. It is shorter than any permit.
const LIST_TIMEOUT: Duration = Duration::from_secs(8);
/// A new pod is read at once. This interval is for changed annotations.
const LIST_INTERVAL: Duration = Duration::from_secs(30);

/// Runs until SIGINT, which stops the unit, or until the machine shuts down.
pub async fn run(paths: Paths) -> Result<(), Problem> {
    let listen =
        |kind| signal(kind).map_err(|error| Problem::new(Code::Isolation, error.to_string()));
    let mut stop = listen(SignalKind::interrupt())?;
    let mut shutdown = listen(SignalKind::terminate())?;
    tokio::spawn(witness::serve(paths.clone()));
    let service = Service::new(paths);
    // The permit may have expired only because this process did not run.
    if let Some(policy) = service
        .policy()
        .filter(|_| cgroups::of_pods(&service.paths).is_some())
    {
        let _ = timeout(CONTACT_TIMEOUT, service.make_contact(&policy)).await;
    }
    tokio::select! {
        () = service.enforce() => {}
        () = service.keep_contact() => {}
        () = service.watch_pods() => {}
        () = async { shutdown.recv().await; service.outlive_pods().await } => {}
        () = async { stop.recv().await; Errors::default().note(service.announce(Some(Timestamp::now())).await) } => {}
    }
    Ok(())
}

struct Service {
    paths: Paths,
    policy: RefCell<Option<Policy>>,
    /// Whether the policy was removed while pods were frozen.
    is_ending: Cell<bool>,
    state: RefCell<State>,
}

/// Logs an error only when it differs from the one before.
#[derive(Default)]
struct Errors(Option<String>);

impl Errors {
    fn note(&mut self, result: Result<()>) {
        let text = result.err().map(|error| format!("{error:#}"));
        if let Some(text) = text.as_ref().filter(|_| text != self.0) {
            tracing::warn!("{text}");
        }
        self.0 = text;
    }
}

impl Service {
    fn new(paths: Paths) -> Self {
        Service {
            policy: record::load(&paths).ok().flatten().into(),
            is_ending: Cell::new(false),
            state: record::state_at_start(&paths).into(),
            paths,
        }
    }

    fn policy(&self) -> Option<Policy> {
        self.policy.borrow().clone()
    }

    fn node(&self) -> Result<String> {
        let identity = AgentIdentity::load(&self.paths)?.ok_or_else(not_enrolled)?;
        Ok(identity.node_name.clone())
    }

    async fn pause(&self) {
        let is_on = self.policy.borrow().is_some();
        sleep(if is_on { TICK } else { IDLE }).await;
    }

    async fn enforce(&self) {
        let mut errors = Errors::default();
        loop {
            let loaded = self.load_policy();
            errors.note(self.tick(boot_clock::now_ms()).and(loaded));
            let _ = sd_notify::notify(&[NotifyState::Watchdog]);
            self.pause().await;
        }
    }

    /// A policy that cannot be read stays in force. One that was removed does until the frozen pods have had a chance to be reclaimed.
    fn load_policy(&self) -> Result<()> {
        let loaded = record::load(&self.paths)?;
        let is_ending = loaded.is_none() && self.state.borrow().pods.has(PodState::Frozen);
        self.is_ending.set(is_ending);
        if !is_ending {
            self.policy.replace(loaded);
        }
        Ok(())
    }

    fn tick(&self, now_ms: u64) -> Result<()> {
        let (policy, state) = (self.policy(), &mut *self.state.borrow_mut());
        let is_needed = policy.is_some() || !state.pods.0.is_empty();
        let found = is_needed.then(|| cgroups::of_pods(&self.paths)).flatten();
        let can_freeze = || match &found {
            Some(pods) => pods.values().all(cgroups::Cgroup::can_freeze),
            None => !cgroups::are_turned_off(&self.paths),
        };
        if policy.is_none() || can_freeze() {
            state.enforced = policy.as_ref().map(|policy| Enforced {
                fence_ms: policy.fence_ms,
                generation: policy.generation,
                at_ms: now_ms,
            });
        }
        let cgroups = found.unwrap_or_default();
        match policy {
            Some(policy) => {
                state.pods.discover(cgroups.keys());
                let acknowledged_ms =
                    record::load_acknowledged(&self.paths).filter(|_| !policy.restoring);
                if state
                    .permit
                    .advance(acknowledged_ms, now_ms, policy.permit_ms())
                    == Action::Reclaim
                {
                    state.pods.freeze(|uid| cgroups.contains_key(uid));
                }
            }
            None => {
                state.permit = Permit::since(now_ms);
                state.pods.release(|uid| cgroups.contains_key(uid));
            }
        }
        for pod in state.pods.0.values_mut() {
            pod.was_frozen |= pod.state == PodState::Frozen;
        }
        // A process that is killed here must still know what to thaw.
        let mut result = record::save_state(&self.paths, state).map_err(anyhow::Error::from);
        for (uid, pod) in &mut state.pods.0 {
            let done = match (pod.state, cgroups.get(uid)) {
                // The coordinator may rely on an earlier confirmation.
                (PodState::Frozen, Some(cgroup)) if state.enforced.is_some() => {
                    cgroup.freeze_with_containers().or_else(|_| cgroup.kill())
                }
                (PodState::Frozen, Some(cgroup)) => cgroup.freeze_with_containers(),
                (PodState::Killed, Some(cgroup)) => cgroup.kill(),
                (PodState::Leaving, Some(cgroup)) if !cgroup.processes().is_empty() => Ok(()),
                (PodState::Thawing | PodState::Leaving, cgroup) => {
                    let thaw = match pod.was_frozen {
                        true => cgroups::Cgroup::thaw_with_containers,
                        false => cgroups::Cgroup::thaw,
                    };
                    let thawed = cgroup.map_or(Ok(()), thaw);
                    thawed.map(|()| (pod.state, pod.was_frozen) = (PodState::Running, false))
                }
                (PodState::Running, _) | (_, None) => Ok(()),
            };
            result =
                result.and(done.with_context(|| format!("cannot change the cgroup of pod {uid}")));
        }
        self.record_fencing(state);
        result
    }

    /// Records when a fencing begins and ends, for the report.
    fn record_fencing(&self, state: &mut State) {
        let open = state.last.as_mut().filter(|last| last.ended_unix_ms == 0);
        match (open, state.pods.frozen().count()) {
            (None, 0) | (Some(_), 1..) => return,
            (Some(last), 0) => {
                tracing::info!(killed = last.killed, "no pod is frozen any more");
                last.ended_unix_ms = clock::now_ms();
            }
            (None, frozen) => {
                let pods = Vec::from_iter(state.pods.frozen().take(FENCED_PODS_NAMED).cloned());
                tracing::warn!(?pods, "froze the pods that another node may take over");
                state.last = Some(Fencing {
                    began_unix_ms: clock::now_ms(),
                    frozen: u32::try_from(frozen).unwrap_or(u32::MAX),
                    pods,
                    ..Fencing::default()
                });
            }
        }
        // The disk may be what has stalled.
        let paths = self.paths.clone();
        let last = state.last.clone();
        tokio::task::spawn_blocking(move || record::save_last(&paths, last.as_ref()));
    }

    async fn keep_contact(&self) {
        let mut errors = Errors::default();
        loop {
            self.pause().await;
            let is_last = self.is_ending.get();
            if let Some(policy) = self.policy() {
                errors.note(self.make_contact(&policy).await);
            }
            if is_last && self.is_ending.get() {
                self.policy.take();
            }
        }
    }

    async fn make_contact(&self, policy: &Policy) -> Result<()> {
        let advance = |contact_ms| {
            let permit = &mut self.state.borrow_mut().permit;
            permit.advance(contact_ms, boot_clock::now_ms(), policy.permit_ms())
        };
        let begun_ms = boot_clock::now_ms();
        let action = advance(None);
        let has_frozen = self.state.borrow().pods.has(PodState::Frozen);
        if action == Action::Nothing && !has_frozen {
            return Ok(());
        }
        let node = self.node()?;
        let kubelet = kubelet_target(&self.paths)?;
        let renew = async {
            let renewal = requests::renew(&kubelet, &policy.api_servers, &node);
            let renewed = timeout(CONTACT_TIMEOUT, renewal).await;
            anyhow::Ok(renewed.context("no API server renews the node's Lease")??)
        };
        if action == Action::MakeContact && !policy.restoring {
            let called = witness::call(policy, &kubelet.tls, WITNESS);
            // The Lease also tells Kubernetes that the kubelet works.
            let renewed = async {
                sleep(TICK).await;
                kubelet_health(TICK).await?;
                renew.await.map(drop)
            };
            tokio::pin!(called, renewed);
            tokio::select! {
                first = &mut called => if let Err(error) = first { renewed.await.context(error)? },
                first = &mut renewed => if let Err(error) = first { called.await.context(error)? },
            }
            advance(Some(begun_ms));
            return Ok(());
        }
        let client = renew.await?;
        // A pod that appears meanwhile may be missing from the list.
        let known = self.state.borrow().pods.clone();
        let (listed, is_tainted) =
            timeout(LIST_TIMEOUT, requests::reclaim(&client, &node)).await??;
        let state = &mut *self.state.borrow_mut();
        let killed = state.pods.reclaim(&known, &listed, is_tainted);
        if let Some(last) = state.last.as_mut().filter(|last| last.ended_unix_ms == 0) {
            last.killed += killed;
        }
        state.permit = Permit::since(begun_ms);
        Ok(())
    }

    /// Waits until no pod is left that must not run twice. A frozen one would hold up the shutdown.
    async fn outlive_pods(&self) {
        loop {
            let mut left = cgroups::of_pods(&self.paths).unwrap_or_default();
            left.retain(|uid, cgroup| {
                self.state.borrow().pods.is(uid, Class::Exclusive) && !cgroup.processes().is_empty()
            });
            if left.is_empty() {
                return;
            }
            if self.state.borrow().permit.has_expired() {
                left.values().for_each(|cgroup| drop(cgroup.kill()));
            }
            sleep(TICK).await;
        }
    }

    /// Tells the coordinator, through the Node, whether this service is stopped. The agent may be stopped too.
    async fn announce(&self, stopped: Option<Timestamp>) -> Result<()> {
        if self.policy().is_some() {
            let node = self.node()?;
            let client = client::kubelet(&self.paths)?;
            timeout(
                CONTACT_TIMEOUT,
                requests::annotate(&client, &node, FENCING_STOPPED, stopped),
            )
            .await??;
        }
        Ok(())
    }

    async fn watch_pods(&self) {
        let mut has_announced = false;
        let mut errors = Errors::default();
        let mut due = Instant::now();
        loop {
            let is_due = Instant::now() >= due || self.state.borrow().pods.has_unknown();
            if is_due && self.policy().is_some() {
                errors.note(
                    self.list_pods()
                        .await
                        .context("cannot list this node's pods"),
                );
                has_announced = has_announced || self.announce(None).await.is_ok();
                due = Instant::now() + if has_announced { LIST_INTERVAL } else { IDLE };
            }
            self.pause().await;
        }
    }

    async fn list_pods(&self) -> Result<()> {
        let node = self.node()?;
        let client = client::kubelet(&self.paths)?;
        let is_pinned = |uid: &str| self.state.borrow().pods.is(uid, Class::Pinned);
        let listing = timeout(LIST_TIMEOUT, requests::list(&client, &node, is_pinned)).await??;
        let cgroups = cgroups::of_pods(&self.paths).unwrap_or_default();
        let pods = &mut self.state.borrow_mut().pods;
        pods.learn(&listing, |uid| cgroups.contains_key(uid));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::isolation::record::tests::{joined, policy};
    use quorate_proto::v1::Isolation;

    #[tokio::test]
    async fn a_restart_neither_extends_the_permit_nor_forgets_what_is_frozen() {
        let (_root, paths) = joined();
        let cgroup = paths.at("/sys/fs/cgroup/kubepods/poda-b");
        std::fs::create_dir_all(&cgroup).unwrap();
        let frozen_at = |fence_ms, now_ms| {
            record::apply_policy(&paths, &policy(fence_ms, 0)).unwrap();
            Service::new(paths.clone()).tick(now_ms).unwrap();
            std::fs::read(cgroup.join("cgroup.freeze")).is_ok_and(|value| value == b"1")
        };
        assert!(!frozen_at(0, 100_000));
        record::save_acknowledged(&paths, 101_000).unwrap();
        assert!(!frozen_at(12_000, 102_000));
        assert!(!frozen_at(12_000, 112_999));
        assert!(frozen_at(12_000, 113_000));
        record::save_acknowledged(&paths, 114_000).unwrap();
        assert!(
            frozen_at(12_000, 114_000),
            "only the API knows of a successor"
        );
        assert!(!frozen_at(0, 115_000));
    }

    #[tokio::test]
    async fn a_node_that_cannot_freeze_confirms_nothing_and_kills_only_if_it_has_confirmed() {
        for has_confirmed in [false, true] {
            let (_root, paths) = joined();
            let cgroup = paths.at("/sys/fs/cgroup/kubepods/poda-b");
            let freezer = cgroup.join("cgroup.freeze");
            let mut pod = tokio::process::Command::new("sleep")
                .arg("2")
                .spawn()
                .unwrap();
            std::fs::create_dir_all(&cgroup).unwrap();
            std::fs::write(cgroup.join("cgroup.procs"), pod.id().unwrap().to_string()).unwrap();
            record::apply_policy(&paths, &policy(12_000, 0)).unwrap();
            let service = Service::new(paths);
            if has_confirmed {
                std::fs::write(&freezer, "0").unwrap();
                service.tick(100_000).unwrap();
                std::fs::remove_file(&freezer).unwrap();
            }
            std::fs::create_dir(&freezer).unwrap();
            assert!(service.tick(200_000).is_err());
            let confirmed_ms = service.state.take().enforced.map(|last| last.at_ms);
            assert_eq!(confirmed_ms, has_confirmed.then_some(100_000));
            assert_eq!(pod.wait().await.unwrap().success(), !has_confirmed);
        }
    }

    #[tokio::test]
    async fn heartbeats_permit_nothing_while_a_snapshot_is_restored() {
        for restoring in [false, true] {
            let (_root, paths) = joined();
            std::fs::create_dir_all(paths.at("/sys/fs/cgroup/kubepods/poda-b")).unwrap();
            Service::new(paths.clone()).tick(100_000).unwrap();
            let policy = Isolation {
                restoring,
                ..policy(12_000, 0)
            };
            record::apply_policy(&paths, &policy).unwrap();
            let service = Service::new(paths.clone());
            for (now_ms, is_frozen) in [(103_000, false), (104_000, restoring)] {
                record::save_acknowledged(&paths, now_ms).unwrap();
                service.tick(now_ms).unwrap();
                assert_eq!(service.state.borrow().pods.has(PodState::Frozen), is_frozen);
            }
        }
    }
}
