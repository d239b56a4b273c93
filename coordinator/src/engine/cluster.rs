//! The reconcile loop of one cluster: observe, decide, write, send. The only writer of the cluster's slot and orders.

use super::agents::AgentState;
use super::interrupt::Interrupts;
use super::observe::Ended;
use super::panics;
use super::patience::Patience;
use super::purge::Refused;
use super::set_up::{ASKED_AT_ONCE, SetUp};
use super::settle::{Came, RESULTS_TOGETHER};
use super::shared::Shared;
use super::told::Told;
use super::tracker::Tracker;
use super::view::Reader;
use crate::meters::METERS;
use crate::sessions::Share;
use quorate_planner::dead;
use quorate_planner::facts::{Running, Trouble};
use quorate_planner::intent::NodeName;
use quorate_planner::time::Time;
use quorate_proto::limits::{REPORT_AT_REST_MS, REPORT_AT_WORK_MS};
use quorate_proto::v1::{OrderDone, OrderProgress, Pace};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use tokio::time::error::Elapsed;

/// Events that wait for one loop: every node of the largest cluster may answer at once, and whoever finds no room holds up what comes
/// for other clusters. Room is made only for what is there.
const INBOX: usize = 16_384;
/// A round looks at all nodes, and each of them reports twice a second at work: with a thousand, a round a report would be all that
/// a processor does. Nobody sees a twentieth of a second.
const REPORTS_TOGETHER: Duration = Duration::from_millis(50);
/// Times that a round looked and decided for, between it and the next: rounds are a fifth of the time at most while results come, as each
/// may make the next step possible, and a tenth while there are only reports.
const PAUSE_FOR_RESULTS: u32 = 4;
const PAUSE_FOR_REPORTS: u32 = 9;
/// Silence makes no event: with a policy for dead nodes it is looked for.
const LOOK_CLOSELY_MS: u32 = 1_000;
/// Before a loop that panicked begins anew: what brought it to that may still be there.
const AFTER_PANIC: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub enum LoopEvent {
    Wake,
    Connected(String, Share),
    Progress(String, OrderProgress),
    /// With the time when it came, in Unix milliseconds.
    Done(String, Box<OrderDone>, u64, Share),
    /// What steps need of other nodes came, or did not.
    SetUp(Vec<SetUp>),
}

impl LoopEvent {
    /// Whether the next round may come a moment later.
    fn may_wait(&self) -> bool {
        match self {
            LoopEvent::Wake | LoopEvent::Progress(..) | LoopEvent::Connected(..) => true,
            LoopEvent::Done(..) | LoopEvent::SetUp(..) => false,
        }
    }

    fn looks_at_orders(&self) -> bool {
        match self {
            LoopEvent::Connected(..) => true,
            LoopEvent::Wake
            | LoopEvent::Progress(..)
            | LoopEvent::SetUp(..)
            | LoopEvent::Done(..) => false,
        }
    }
}

/// When the next round may come. Rounds take as long as a cluster is large: of a small one nobody notices the pause, and a large one does
/// not live for its rounds.
struct Rest {
    results: Instant,
    reports: Instant,
}

pub struct ClusterLoop {
    pub(super) shared: Arc<Shared>,
    pub(super) reader: Reader,
    pub(super) cluster: String,
    pub(super) tracker: Tracker,
    /// Whose troubles these are.
    pub(super) operation: String,
    pub(super) troubles: Vec<Trouble>,
    /// Steps whose material is being fetched.
    pub(super) setting_up: Vec<Running>,
    /// Results that are yet to be written.
    pub(super) came: Vec<Came>,
    /// Material that has come, and orders that are yet to begin with it.
    pub(super) given: Vec<SetUp>,
    /// Turns to ask members for it.
    pub(super) asking: Arc<Semaphore>,
    pub(super) inbox: mpsc::Sender<LoopEvent>,
    /// Nodes that may lack orders which are on record: they have come back, or their queues were full.
    pub(super) owed: BTreeSet<String>,
    pub(super) interrupts: Interrupts,
    pub(super) told: Told,
    pub(super) paced: BTreeMap<String, Pace>,
    /// Whether something is done about nodes that fall silent.
    pub(super) closely: bool,
    /// Somebody has fallen silent, or is out of service: each report counts.
    pub(super) watches: bool,
    pub(super) refused: Refused,
    /// When the last order of each node ended, and the last membership order of any.
    pub(super) ended: BTreeMap<String, Ended>,
    pub(super) membership_ended_ms: u64,
    /// When the cluster's objects were last written by an order of ours.
    pub(super) objects_ended_ms: u64,
    /// When requests for serving certificates were last looked at.
    pub(super) approved_ms: u64,
    /// From which nodes the rotation's target was proven to lead here. In memory: after a restart it is proven again.
    pub(super) proven: BTreeSet<NodeName>,
    /// Where the present operation has started kube-proxy anew. In memory: after a restart one that strays is started once more.
    pub(super) proxies: BTreeSet<NodeName>,
    pub(super) patience: Patience,
    /// What the last rounds took of a processor. Disks that are waited for are nobody's loss.
    pub(super) thought: Duration,
    /// When an operation failed that nobody had asked for.
    pub(super) failed_by_itself_ms: Option<u64>,
}

/// Starts the loop of a cluster unless it runs.
pub fn start(shared: &Arc<Shared>, cluster: &str) {
    let (inbox, events) = mpsc::channel(INBOX);
    if !shared.register(cluster, inbox.clone()) {
        return shared.wake(cluster);
    }
    let run = Box::pin(ClusterLoop::new(shared, cluster, inbox).run(events));
    shared.spawn(outlive(Arc::clone(shared), cluster.to_owned(), run));
}

/// After a panic another loop goes on from what is on disk.
async fn outlive(shared: Arc<Shared>, cluster: String, run: impl Future<Output = ()> + Send) {
    if !panics::ends(run).await {
        tracing::error!(%cluster, "the cluster's loop panicked, and begins anew: please report it");
        tokio::time::sleep(AFTER_PANIC).await;
        start(&shared, &cluster);
    }
}

impl ClusterLoop {
    /// Knows nothing yet of a cluster of this name.
    pub(super) fn new(shared: &Arc<Shared>, cluster: &str, inbox: mpsc::Sender<LoopEvent>) -> Self {
        ClusterLoop {
            shared: Arc::clone(shared),
            reader: Reader::new(cluster),
            cluster: cluster.to_owned(),
            tracker: Tracker::default(),
            operation: String::new(),
            troubles: Vec::new(),
            setting_up: Vec::new(),
            came: Vec::new(),
            given: Vec::new(),
            asking: Arc::new(Semaphore::new(ASKED_AT_ONCE as usize)),
            inbox,
            owed: BTreeSet::new(),
            interrupts: Interrupts::default(),
            told: Told::default(),
            paced: BTreeMap::new(),
            closely: false,
            watches: false,
            refused: Refused::default(),
            ended: BTreeMap::new(),
            membership_ended_ms: 0,
            objects_ended_ms: 0,
            approved_ms: 0,
            proven: BTreeSet::new(),
            proxies: BTreeSet::new(),
            patience: Patience::default(),
            thought: Duration::ZERO,
            failed_by_itself_ms: None,
        }
    }

    /// What is needed for a moment only is boxed: there may be a thousand of these tasks, at rest.
    async fn run(mut self, mut events: mpsc::Receiver<LoopEvent>) {
        loop {
            let begun = Instant::now();
            self.thought = Duration::ZERO;
            if let Err(problem) = Box::pin(self.rounds()).await {
                tracing::error!(cluster = %self.cluster, "round failed: {problem}");
            }
            METERS.round(begun.elapsed());
            self.shared.moves.moved(&self.cluster);
            if self.shared.retire(&self.cluster) {
                return;
            }
            let now = Instant::now();
            let rest = Rest {
                results: now + self.thought * PAUSE_FOR_RESULTS,
                reports: now + (self.thought * PAUSE_FOR_REPORTS).max(REPORTS_TOGETHER),
            };
            match self.wait(&mut events, now).await {
                Ok(None) => return,
                Ok(Some(event)) => self.gather(event, &mut events, &rest).await,
                Err(_) => {}
            }
            while let Ok(event) = events.try_recv() {
                self.take(event).await;
            }
            self.write_results().await;
        }
    }

    /// For an event that is to be looked at, or until it is time to look without one.
    async fn wait(
        &mut self,
        events: &mut mpsc::Receiver<LoopEvent>,
        from: Instant,
    ) -> Result<Option<LoopEvent>, Elapsed> {
        let at_work = self.at_work();
        let pause = if at_work {
            REPORT_AT_WORK_MS
        } else if self.closely {
            LOOK_CLOSELY_MS
        } else {
            REPORT_AT_REST_MS
        };
        let pause = Duration::from_millis(pause.into());
        let latest = from + Duration::from_millis(REPORT_AT_REST_MS.into());
        let heeds_all = at_work || self.watches;
        let mut until = from + pause;
        loop {
            let came = tokio::time::timeout_at(until, events.recv()).await;
            if came.is_ok() || heeds_all || until >= latest || !self.hears_all() {
                return came;
            }
            until += pause;
        }
    }

    /// A round costs ten times as much, and would find nobody who has fallen silent.
    fn hears_all(&mut self) -> bool {
        let Ok(Some(durable)) = self.durable() else {
            return false;
        };
        let silent_ms = |agent: &AgentState| durable.now.since(Time(agent.heard_ms));
        let agents = self.shared.agents_of(&durable.record);
        let mut agents = agents.values();
        agents.all(|agent| agent.connected && silent_ms(agent) < dead::SUSPECT_MS)
    }

    /// Reports of many nodes are looked at together; a result ends the waiting earlier.
    async fn gather(
        &mut self,
        first: LoopEvent,
        events: &mut mpsc::Receiver<LoopEvent>,
        rest: &Rest,
    ) {
        let mut until = rest.reports;
        let mut next = Some(first);
        while let Some(event) = next {
            if !event.may_wait() {
                until = rest.results;
            }
            self.take(event).await;
            if Instant::now() >= until {
                return;
            }
            next = tokio::time::timeout_at(until, events.recv())
                .await
                .unwrap_or_default();
        }
    }

    fn at_work(&mut self) -> bool {
        let durable = self.durable().ok().flatten();
        durable.is_some_and(|it| it.slot.is_some() || it.operation.is_some())
    }

    async fn write_results(&mut self) {
        if let Err(problem) = Box::pin(self.finish_all()).await {
            tracing::error!(cluster = %self.cluster, "results were not written: {problem}");
        }
        if let Err(problem) = Box::pin(self.begin_set_up()).await {
            tracing::error!(cluster = %self.cluster, "joins did not begin: {problem}");
        }
    }

    /// Results are collected; whatever looks at what they change comes after them.
    async fn take(&mut self, event: LoopEvent) {
        if self.came.len() >= RESULTS_TOGETHER || event.looks_at_orders() {
            self.write_results().await;
        }
        let outcome = match event {
            LoopEvent::Wake => Ok(()),
            LoopEvent::Connected(node, _share) => {
                self.paced.remove(&node);
                // A session counts its reports anew, and begins all of them after what has ended.
                if let Some(ended) = self.ended.get_mut(&node) {
                    ended.report = 0;
                }
                self.owed.insert(node);
                Ok(())
            }
            LoopEvent::Progress(node, progress) => {
                let noted = Box::pin(self.note_answered(&progress)).await;
                noted.and(self.tell_progress(&node, progress))
            }
            LoopEvent::Done(node, done, at_ms, share) => {
                self.came.push(Came {
                    node,
                    done: *done,
                    at_ms,
                    _share: share,
                });
                Ok(())
            }
            LoopEvent::SetUp(steps) => {
                self.given.extend(steps);
                Ok(())
            }
        };
        if let Err(problem) = outcome {
            tracing::error!(cluster = %self.cluster, "event failed: {problem}");
        }
    }
}
