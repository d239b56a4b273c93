//! Tracks the connected agents and their latest reports. Sessions are keyed by node name, which is unique among the nodes that are not
//! revoked. A newer session replaces an older one.

mod event;
mod logs;
mod progress_dedup;
mod quota;
mod report_diff;
mod view;

pub use event::{Event, Node, Sealed};
pub use quota::Share;
pub use view::NodeView;

use progress_dedup::SeenLines;
use prost::Message as _;
use quorate_proto::limits::{IDLE_REPORT_MS, WATCHED_IDLE_REPORT_MS};
use quorate_proto::sync::lock;
use quorate_proto::v1::{
    CoordinatorMessage, Goodbye, Hello, LogReply, NodeReport, OrderDone, OrderProgress, Pace,
    coordinator_message,
};
use quota::Quota;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

/// The capacity of one agent's queue. An agent runs only a few orders at a time, so a full queue means that it is not reading.
const OUTBOX: usize = 64;
/// The number of agents that two CPUs accept per millisecond. Agents are asked to spread their reconnects accordingly.
const RETURN_PER_MS: u32 = 2;
/// The capacity of the engine's event queue. When it is full, sessions and their agents wait.
const EVENTS: usize = 4096;
/// The size limit of a progress message. Agents truncate their lines far below it.
const PROGRESS_BYTES: usize = 8 * 1024;

pub struct Sessions {
    nodes: Mutex<HashMap<String, NodeEntry>>,
    events: mpsc::Sender<Event>,
    next: AtomicU64,
}

/// Messages are boxed because each agent's channel preallocates room for many items.
pub type Outbox = mpsc::Receiver<Box<CoordinatorMessage>>;
pub type OutboxSender = mpsc::Sender<Box<CoordinatorMessage>>;

pub fn outbox() -> (OutboxSender, Outbox) {
    mpsc::channel(OUTBOX)
}

struct NodeEntry {
    view: NodeView,
    live: Option<Live>,
    heard: SeenLines,
    quota: Quota,
}

struct Live {
    number: u64,
    outbox: OutboxSender,
    ended: CancellationToken,
    /// Whether the node was ever told to stop its pods when it is isolated. `None` if this session has not said yet, so an earlier
    /// instruction may still apply.
    isolation_enabled: Option<bool>,
    /// The node was told to report faster than the idle rate or to probe a suspect, so even an unchanged report wakes the engine.
    awaited: bool,
    /// Log queries without a reply, by their IDs.
    log_queries: HashMap<u64, oneshot::Sender<LogReply>>,
}

/// Held by the task that serves one agent's stream.
pub struct Session {
    pub node: Node,
    /// Cancelled once a newer session or a revocation has ended this one.
    pub ended: CancellationToken,
    number: u64,
    quota: Quota,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    #[error("the node is not connected")]
    NotConnected,
    /// The agent is not reading. The keep-alive will end its session.
    #[error("the node's message queue is full")]
    Full,
}

impl Sessions {
    /// Also returns the event receiver for the engine.
    pub fn new() -> (Self, mpsc::Receiver<Event>) {
        let (events, receiver) = mpsc::channel(EVENTS);
        let sessions = Sessions {
            nodes: Mutex::default(),
            events,
            next: AtomicU64::new(1),
        };
        (sessions, receiver)
    }

    /// Starts a session and ends an older one of the same name. Returns `None` if the node opens sessions faster than the engine processes
    /// them.
    pub async fn open(
        &self,
        node: Node,
        hello: Hello,
        peer: SocketAddr,
        outbox: OutboxSender,
    ) -> Option<Session> {
        let quota = self.lock().get(&node.name).map(|entry| entry.quota.clone());
        let quota = quota.unwrap_or_default();
        let share = quota.take(0)?;
        let session = Session {
            quota,
            node: node.clone(),
            ended: CancellationToken::new(),
            number: self.next.fetch_add(1, Ordering::Relaxed),
        };
        let live = Live {
            number: session.number,
            outbox,
            ended: session.ended.clone(),
            isolation_enabled: None,
            awaited: false,
            log_queries: HashMap::new(),
        };
        let view = NodeView::connected(&node, session.number, &hello, peer);
        let older = {
            let mut nodes = self.lock();
            let older = nodes.remove(&node.name);
            let (older, heard) = older.map(|entry| (entry.live, entry.heard)).unzip();
            let entry = NodeEntry {
                view,
                live: Some(live),
                // Orders keep running across sessions.
                heard: heard.unwrap_or_default(),
                quota: session.quota.clone(),
            };
            nodes.insert(node.name.clone(), entry);
            older.flatten()
        };
        if let Some(older) = older {
            older.ended.cancel();
        }
        self.emit(Event::Connected { node, share }).await;
        Some(session)
    }

    /// Ends a session, unless a newer one has replaced it. `clean` means that the agent said goodbye.
    pub async fn close(&self, session: &Session, clean: bool) {
        let was_current = self.with_current(session, |entry| {
            entry.live = None;
            entry.view.connected = false;
        });
        if was_current.is_some() {
            let node = session.node.clone();
            self.emit(Event::Disconnected { node, clean }).await;
        }
    }

    pub fn heard(&self, session: &Session) {
        self.with_current(session, |entry| entry.view.heard());
    }

    /// Returns whether the node needs a reply. Replies are skipped where possible, because each costs as much as a heartbeat and thousands
    /// arrive per second.
    pub fn heartbeat(&self, session: &Session, unix_ms: i64) -> bool {
        let awaited = self.with_current(session, |entry| {
            entry.view.clock(unix_ms);
            entry
                .live
                .as_ref()
                .is_some_and(|it| it.isolation_enabled != Some(false))
        });
        awaited == Some(true)
    }

    /// Stores the report and notifies the engine, unless its queue is full. An idle node's unchanged report causes no event; the next round
    /// reads it.
    pub fn report(&self, session: &Session, report: NodeReport) {
        let counts = self.with_current(session, |entry| {
            entry.view.observed(report) || entry.live.as_ref().is_some_and(|it| it.awaited)
        });
        if counts == Some(true) {
            let node = session.node.clone();
            let _ = self.events.try_send(Event::Report { node });
        }
    }

    /// Forwards a progress line unless it is a duplicate. The line is dropped if the engine's queue is full.
    pub fn progress(&self, session: &Session, progress: OrderProgress) {
        if progress.encoded_len() > PROGRESS_BYTES {
            return;
        }
        let is_activity = progress.activity.is_some();
        let new = self.with_current(session, |entry| {
            is_activity || entry.heard.is_new(&progress)
        });
        if new == Some(true) {
            let node = session.node.clone();
            let _ = self.events.try_send(Event::Progress { node, progress });
        }
    }

    /// Forwards a result, or drops it if the node has exhausted its quota. The agent resends unacknowledged results, and secrets are
    /// requested again. Waiting for quota would block the node's heartbeats.
    pub async fn done(&self, session: &Session, done: Box<OrderDone>) {
        let node = session.node.clone();
        let bytes = done.encoded_len();
        let sealed = Sealed(Zeroizing::new(done.sealed));
        let Some(result) = done.result.map(Box::new) else {
            return tracing::warn!(node = node.name, "ignored an empty order result");
        };
        self.with_current(session, |entry| entry.heard.forget(&result.id));
        let Some(share) = session.quota.take(bytes) else {
            return tracing::debug!(
                node = node.name,
                "dropped a result over quota; the agent will resend it"
            );
        };
        let event = Event::Done {
            node,
            result,
            sealed,
            report: done.report,
            at: Instant::now(),
            share,
        };
        self.emit(event).await;
    }

    /// Sends an event that must not be lost. Waits while the engine's queue is full.
    async fn emit(&self, event: Event) {
        // This fails only if the engine has already stopped.
        let _ = self.events.send(event).await;
    }

    /// Queues a message for a node without waiting.
    pub fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), SendError> {
        let mut nodes = self.lock();
        let live = nodes.get_mut(name).and_then(|entry| entry.live.as_mut());
        let live = live.ok_or(SendError::NotConnected)?;
        let (isolation_enabled, awaited) = match &message.message {
            // Every session starts at this pace. Sending it would make each of thousands of agents reply with a report.
            Some(coordinator_message::Message::Pace(pace))
                if live.isolation_enabled.is_none() && *pace == at_rest() =>
            {
                live.isolation_enabled = Some(false);
                return Ok(());
            }
            Some(coordinator_message::Message::Pace(pace)) => (
                Some(pace.isolation.is_some() || live.isolation_enabled == Some(true)),
                pace.report_ms < WATCHED_IDLE_REPORT_MS || !pace.suspects.is_empty(),
            ),
            Some(_) | None => (live.isolation_enabled, live.awaited),
        };
        live.outbox
            .try_send(Box::new(message))
            .map_err(|error| match error {
                mpsc::error::TrySendError::Full(_) => SendError::Full,
                mpsc::error::TrySendError::Closed(_) => SendError::NotConnected,
            })?;
        (live.isolation_enabled, live.awaited) = (isolation_enabled, awaited);
        Ok(())
    }

    /// Queues a message for every connected node that gets one. A full queue drops it.
    pub fn broadcast(&self, message: &CoordinatorMessage) {
        for entry in self.lock().values() {
            if let Some(live) = &entry.live {
                let _ = live.outbox.try_send(Box::new(message.clone()));
            }
        }
    }

    pub fn view(&self, name: &str) -> Option<NodeView> {
        self.with_view(name, NodeView::clone)
    }

    pub fn is_alive(&self, name: &str) -> bool {
        self.with_view(name, |view| view.is_alive(Instant::now())) == Some(true)
    }

    /// Reads a node's view without cloning it.
    pub fn with_view<T>(&self, name: &str, look: impl FnOnce(&NodeView) -> T) -> Option<T> {
        self.lock().get(name).map(|entry| look(&entry.view))
    }

    /// Returns the number of connected nodes and each node's latest report.
    pub fn reports(&self) -> (usize, Vec<(String, Arc<NodeReport>)>) {
        let nodes = self.lock();
        let connected = nodes.values().filter(|entry| entry.view.connected).count();
        let reported = |(name, entry): (&String, &NodeEntry)| {
            let report = entry.view.report.as_ref()?;
            Some((name.clone(), Arc::clone(report)))
        };
        (connected, nodes.iter().filter_map(reported).collect())
    }

    /// The length of the engine's event queue.
    pub fn events_waiting(&self) -> usize {
        self.events.max_capacity() - self.events.capacity()
    }

    /// The total length of the agents' queues.
    pub fn messages_waiting(&self) -> usize {
        let nodes = self.lock();
        let live = nodes.values().filter_map(|entry| entry.live.as_ref());
        live.map(|live| live.outbox.max_capacity() - live.outbox.capacity())
            .sum()
    }

    /// Ends the session of a revoked identity and drops its report.
    pub async fn revoke(&self, node: &Node, reason: &str) {
        let entry = {
            let mut nodes = self.lock();
            let same = nodes
                .get(&node.name)
                .is_some_and(|entry| entry.view.id == node.id);
            same.then(|| nodes.remove(&node.name)).flatten()
        };
        if let Some(live) = entry.and_then(|entry| entry.live) {
            let _ = live.outbox.try_send(Box::new(goodbye(reason)));
            live.ended.cancel();
            let node = node.clone();
            self.emit(Event::Disconnected { node, clean: false }).await;
        }
    }

    /// Ends all sessions with a goodbye that asks the agents to spread out their reconnects.
    pub fn end_all(&self, reason: &str) {
        let mut nodes = self.lock();
        let live = nodes.values().filter(|entry| entry.live.is_some()).count();
        let within_ms = u32::try_from(live).unwrap_or(u32::MAX) / RETURN_PER_MS;
        let goodbye = goodbye_within(reason, within_ms);
        for entry in nodes.values_mut() {
            entry.view.connected = false;
            if let Some(live) = entry.live.take() {
                let _ = live.outbox.try_send(Box::new(goodbye.clone()));
                live.ended.cancel();
            }
        }
    }

    /// The goodbye for a session that ends together with all others. It spreads the agents' return.
    pub fn goodbye_to_all(&self, reason: &str) -> CoordinatorMessage {
        let nodes = u32::try_from(self.lock().len()).unwrap_or(u32::MAX);
        goodbye_within(reason, nodes / RETURN_PER_MS)
    }

    fn with_current<T>(
        &self,
        session: &Session,
        change: impl FnOnce(&mut NodeEntry) -> T,
    ) -> Option<T> {
        let mut nodes = self.lock();
        let entry = nodes.get_mut(&session.node.name)?;
        let number = entry.live.as_ref().map(|live| live.number);
        (number == Some(session.number)).then(|| change(entry))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, NodeEntry>> {
        lock(&self.nodes)
    }
}

/// An agent's default pace.
pub fn at_rest() -> Pace {
    Pace {
        report_ms: IDLE_REPORT_MS,
        ..Pace::default()
    }
}

/// The goodbye reason of a superseded coordinator.
pub const SUPERSEDED: &str = "there is a newer coordinator";

/// The last message of a session.
pub fn goodbye(reason: &str) -> CoordinatorMessage {
    goodbye_within(reason, 0)
}

fn goodbye_within(reason: &str, return_within_ms: u32) -> CoordinatorMessage {
    let goodbye = Goodbye {
        reason: reason.to_owned(),
        return_within_ms,
    };
    CoordinatorMessage::from(coordinator_message::Message::Goodbye(goodbye))
}

#[cfg(test)]
mod tests;
