//! Looks at every cluster at intervals, and sends what is due.

use super::Notifications;
use super::ledger::Ledger;
use super::settings::{Channel, Settings};
use crate::application::is_settled;
use quorate_planner::notifications::{Attempt, Look, Watch, machines};
use quorate_proto::coordinators::CLUSTER;
use quorate_state::disclosure::has_application;
use quorate_store::{Kind, Prefix};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A round diagnoses every cluster, so it is not made more often than the delay needs.
const ROUNDS_PER_DELAY: u32 = 10;
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
const HEARTBEAT: Duration = Duration::from_secs(60);

/// What only this leader knows.
#[derive(Default)]
struct Vigil {
    watches: BTreeMap<String, Watch>,
    /// Whether it has seen all clusters without a symptom. Until then, a fault may be about to be told.
    has_seen_calm: bool,
    last_round: Option<Instant>,
    last_heartbeat: Option<Instant>,
}

impl Notifications {
    /// Runs while this coordinator leads.
    pub async fn run(self: Arc<Self>) {
        let mut vigil = Vigil::default();
        loop {
            sleep(SHORTEST_PAUSE).await;
            let _turn = self.turn.lock().await;
            match self.settings() {
                Ok(settings) if settings.channels().is_empty() => vigil = Vigil::default(),
                Ok(settings) => self.round(&settings, &mut vigil).await,
                Err(problem) => self.shared.store.notice(format!(
                    "no notification is sent, because their settings cannot be read ({}). Set them up again",
                    problem.code
                )),
            }
        }
    }

    /// Why nothing is sent, if that is so.
    pub(super) fn silence(&self) -> Option<&'static str> {
        let clusters = self.shared.cached_clusters();
        let mut clusters = clusters
            .iter()
            .filter(|it| it.record.name != CLUSTER)
            .peekable();
        let is_rehearsal = clusters.peek().is_some() && clusters.all(|it| it.record.is_rehearsal());
        is_rehearsal.then_some("this site is a rehearsal, so it sends only tests")
    }

    async fn round(&self, settings: &Settings, vigil: &mut Vigil) {
        let delay = Duration::from_secs(settings.delay_seconds().into());
        let pause = LONGEST_PAUSE.min(delay / ROUNDS_PER_DELAY);
        if vigil.last_round.is_some_and(|it| it.elapsed() < pause) {
            return;
        }
        vigil.last_round = Some(Instant::now());
        if self.silence().is_some() {
            return;
        }
        let mut ledger = self.ledger();
        ledger.follow(settings);
        let is_all_seen = self.look(settings, &mut ledger, &mut vigil.watches).await;
        // It is stored before it is sent. A leader that is lost in between repeats a message, and none is lost.
        self.keep(&ledger).await;

        let now = self.shared.now();
        let due = ledger.channels.iter().filter(|(_, it)| it.is_due(now));
        let mut parcels =
            BTreeMap::from_iter(due.map(|(channel, it)| (*channel, it.waiting.clone())));
        vigil.has_seen_calm |= vigil.watches.values().all(Watch::is_calm);
        let is_well = is_all_seen && vigil.has_seen_calm && ledger.is_well();
        let is_due = vigil
            .last_heartbeat
            .is_none_or(|it| it.elapsed() + pause > HEARTBEAT);
        if is_well && is_due && settings.heartbeat.is_some() {
            vigil.last_heartbeat = Some(Instant::now());
            parcels.insert(Channel::Heartbeat, Vec::new());
        }
        if parcels.is_empty() {
            return;
        }
        let courier = self.courier(settings).await;
        for (channel, attempt) in courier.deliver(&parcels).await {
            if let Attempt::Failed(problem) | Attempt::Partly(problem) = &attempt {
                // An operator can read the log, and only an admin may see the servers and the recipients.
                tracing::warn!(?channel, code = problem.code, "a notification has failed");
            }
            let outbox = ledger.channels.entry(channel).or_default();
            match channel.carries_events() {
                true => outbox.record_sending(attempt, self.shared.now()),
                false => outbox.record_call(attempt, self.shared.now()),
            }
        }
        self.keep(&ledger).await;
    }

    /// Posts the events of every cluster. Returns whether each of them is meant to work, and could be diagnosed.
    async fn look(
        &self,
        settings: &Settings,
        ledger: &mut Ledger,
        watches: &mut BTreeMap<String, Watch>,
    ) -> bool {
        let store = &self.shared.store;
        let mut clusters = store.revisions(&Prefix::all(Kind::Cluster));
        // The coordinators' etcd comes last, because the other clusters tell of its machines.
        clusters.sort_by_key(|(name, _)| name == CLUSTER);
        let exists = |name: &String| clusters.iter().any(|(other, _)| other == name);
        ledger.open.retain(|name, _| exists(name));
        watches.retain(|name, _| exists(name));
        let mut is_all_seen = true;
        let mut away = Vec::new();
        for (cluster, _) in &clusters {
            tokio::task::yield_now().await;
            let Ok((status, mut diagnosis)) = self.coordinators.engine.assess(cluster) else {
                is_all_seen = false;
                continue;
            };
            if status.rehearsal {
                continue;
            }
            if cluster == CLUSTER {
                machines::blame(&mut diagnosis.checks, &away);
            } else if diagnosis.is_expected_to_work {
                away.extend(
                    diagnosis
                        .checks
                        .iter()
                        .filter(|it| machines::is_away(it))
                        .cloned(),
                );
            }
            // A start can hang, and a stopped cluster serves nobody.
            is_all_seen &= diagnosis.is_expected_to_work || cluster == CLUSTER;
            let is_updating = has_application(store, cluster) && !is_settled(store, cluster);
            let look = Look {
                cluster,
                diagnosis: &diagnosis,
                is_changing: is_updating || !status.operation.is_empty(),
                is_backing_up: status
                    .backups
                    .is_some_and(|it| it.problem.is_none() && !it.activity.is_empty()),
                now: self.shared.steady_clock().now(),
                delay_ms: u64::from(settings.delay_seconds()) * 1_000,
            };
            let open = ledger.open.entry(cluster.clone()).or_default();
            let events = watches.entry(cluster.clone()).or_default().next(open, look);
            ledger.post(&events);
        }
        is_all_seen
    }
}
