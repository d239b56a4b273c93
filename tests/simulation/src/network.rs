//! The network between agents and coordinators. A link delays messages, duplicates them, is cut or is reset. Messages keep their order
//! within a session, but not across sessions.

use super::World;
use super::checks::Membership;
use super::host::node_id;
use quorate_access::sessions::Share;
use quorate_engine::agents::{AgentEvent, AgentState, Agents};
use quorate_proto::limits::{AGENT_PACKAGE, HEARTBEAT_SECONDS, PROTOCOL};
use quorate_proto::v1::agent_message::Message as Theirs;
use quorate_proto::v1::coordinator_message::Message as Ours;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The version of the coordinator.
pub const VERSION: &str = "2.0.0";

/// The version and the protocol that an agent announces.
fn hello(is_outdated: bool) -> (String, u32) {
    match is_outdated {
        true => ("1.0.0".to_owned(), PROTOCOL - 1),
        false => (VERSION.to_owned(), PROTOCOL),
    }
}

/// The number of messages that may wait for one agent, as in the real coordinator.
const OUTBOX: usize = 64;
/// Both sides notice a cut link after HTTP/2's keep-alive interval plus its timeout.
pub const CUT_NOTICED_MS: u64 = 30_000;
const POLL_MS: u64 = 200;

/// A message and its time of arrival.
pub struct InFlight<T>(pub Instant, pub T);

pub type ToAgent = mpsc::Sender<InFlight<Ours>>;
pub type FromAgent = mpsc::UnboundedReceiver<InFlight<Theirs>>;

/// The coordinator's side of all sessions. It is lost with the process.
#[derive(Default)]
pub struct Sessions {
    next: u64,
    pub events: Option<mpsc::Sender<AgentEvent>>,
    views: BTreeMap<String, View>,
    /// Those of a leader that has not noticed yet that a standby has taken over, and its epoch.
    deposed: Option<(u64, Box<Sessions>)>,
}

struct View {
    number: u64,
    line: Option<ToAgent>,
    last_arrival: Instant,
    heard_ms: u64,
    reported_ms: u64,
    report: Option<Arc<NodeReport>>,
    /// A result has arrived since the last report.
    awaits_report: bool,
    is_outdated: bool,
}

impl View {
    /// Returns whether the report is news. Any other does not wake the engine, which polls anyway: those rounds would triple a
    /// schedule's time.
    fn store(&mut self, mut report: NodeReport, now: u64) -> bool {
        let stamp = (report.sequence, report.unix_ms);
        let is_same = self.report.as_deref().is_some_and(|old| {
            (report.sequence, report.unix_ms) = (old.sequence, old.unix_ms);
            report == *old
        });
        (report.sequence, report.unix_ms) = stamp;
        (self.reported_ms, self.report) = (now, Some(Arc::new(report)));
        std::mem::take(&mut self.awaits_report) || !is_same
    }
}

impl Sessions {
    pub fn forget(&mut self) {
        self.views.clear();
        self.events = None;
    }

    /// The process with this epoch keeps its sessions, and the next one begins without any.
    pub fn depose(&mut self, epoch: u64) {
        let kept = Sessions {
            events: self.events.take(),
            views: std::mem::take(&mut self.views),
            ..Sessions::default()
        };
        self.deposed = Some((epoch, Box::new(kept)));
    }

    pub fn forget_deposed(&mut self, epoch: u64) {
        self.deposed.take_if(|it| it.0 == epoch);
    }

    /// The sessions of the process that has this one.
    fn holding(&mut self, name: &str, number: u64) -> &mut Sessions {
        match self
            .deposed
            .as_ref()
            .and_then(|it| it.1.views.get(name))
            .is_some_and(|it| it.number == number)
        {
            true => &mut self.deposed.as_mut().expect("it holds the session").1,
            false => self,
        }
    }

    /// The sessions of the process with this epoch, if it runs.
    fn of(&mut self, epoch: u64, current: u64) -> Option<&mut Sessions> {
        match epoch == current {
            true => Some(self),
            false => self
                .deposed
                .as_mut()
                .filter(|it| it.0 == epoch)
                .map(|it| &mut *it.1),
        }
    }

    /// Resets the connection for both sides at once.
    pub fn reset(&mut self, name: &str) {
        if let Some(view) = self.views.get_mut(name) {
            view.line = None;
        }
        self.deposed.iter_mut().for_each(|it| it.1.reset(name));
    }
}

impl World {
    /// Whether this machine can connect to the coordinator at that site.
    pub fn reaches(&self, name: &str, at: usize) -> bool {
        let free = self.machine(name, |it| {
            it.alive && it.cut_since[at].is_none() && !it.is_revoked(at)
        });
        self.sites[at].is_up() && free
    }

    /// Holds a message back while the link is cut. Returns false if the cut is noticed and the session ends.
    pub async fn passes(&self, name: &str, at: usize) -> bool {
        loop {
            match self.machine(name, |it| it.cut_since[at]) {
                None => return true,
                Some(since) if self.now_ms() - since > CUT_NOTICED_MS => return false,
                Some(_) => tokio::time::sleep(Duration::from_millis(POLL_MS)).await,
            }
        }
    }

    pub fn latency(&self) -> Duration {
        let mut state = self.lock();
        let slow = state.random.chance(20);
        Duration::from_millis(state.random.between(0, if slow { 300 } else { 5 }))
    }

    /// Opens the coordinator's side of a session, which ends an older one. A coordinator that learns of a newer epoch steps down instead.
    pub async fn open(&self, name: &str, at: usize, hello: &Hello) -> Option<(u64, Reader)> {
        let now = self.now_ms();
        let epoch = self.sites[at].epoch();
        if hello.highest_epoch > epoch {
            self.supersede(at, hello.highest_epoch);
            return None;
        }
        let (line, reader) = mpsc::channel(OUTBOX);
        let welcome = Ours::Welcome(Welcome {
            epoch,
            // The real proof is a signature, which only other coordinators verify.
            epoch_proof: epoch.to_be_bytes().to_vec(),
            unix_ms: i64::try_from(now).unwrap_or_default(),
            renew: false,
            heartbeat_seconds: HEARTBEAT_SECONDS,
            endpoints: vec!["coordinator:7443".to_owned()],
        });
        let _ = line.try_send(InFlight(Instant::now() + self.latency(), welcome));
        let runs = &hello.running_orders;
        self.trace(&format!("{name} connects to {epoch:x}: runs {runs:?}"));
        let is_outdated = self.machine(name, |it| it.is_outdated);
        let (number, events) = {
            let mut state = self.lock();
            let sessions = &mut state.sessions[at];
            sessions.next += 1;
            let number = sessions.next;
            let view = View {
                number,
                line: Some(line),
                last_arrival: Instant::now(),
                heard_ms: now,
                reported_ms: 0,
                report: None,
                awaits_report: false,
                is_outdated,
            };
            sessions.views.insert(name.to_owned(), view);
            (number, sessions.events.clone()?)
        };
        let connected = AgentEvent::Connected(name.to_owned(), Share::default());
        events.send(connected).await.ok()?;
        Some((number, reader))
    }

    /// Receives an agent's messages until the session ends.
    pub async fn listen(
        self: Arc<Self>,
        name: String,
        (at, number): (usize, u64),
        mut from: FromAgent,
    ) {
        while let Some(InFlight(arrival, message)) = from.recv().await {
            tokio::time::sleep_until(arrival).await;
            if !self.passes(&name, at).await {
                break;
            }
            if !self.receive(&name, (at, number), message).await {
                return;
            }
        }
        // A dead host closes no connection, so the coordinator notices only after a while.
        if self.machine(&name, |it| !it.alive || it.cut_since[at].is_some()) {
            self.sleep(10_000, CUT_NOTICED_MS).await;
        }
        let events = {
            let mut state = self.lock();
            let sessions = state.sessions[at].holding(&name, number);
            let view = sessions.views.get_mut(&name);
            let Some(view) = view.filter(|it| it.number == number) else {
                return;
            };
            view.line = None;
            sessions.events.clone()
        };
        if let Some(events) = events {
            let _ = events.send(AgentEvent::Disconnected(name)).await;
        }
    }

    /// Returns false if the coordinator has died.
    async fn receive(&self, name: &str, (at, number): (usize, u64), message: Theirs) -> bool {
        let now = self.now_ms();
        let Some(events) = self.lock().sessions[at]
            .holding(name, number)
            .events
            .clone()
        else {
            return false;
        };
        let current = {
            let mut state = self.lock();
            let view = state.sessions[at].holding(name, number).views.get_mut(name);
            let view = view.filter(|view| view.number == number && view.line.is_some());
            let is_result = matches!(message, Theirs::Done(_));
            view.map(|it| (it.heard_ms, it.awaits_report) = (now, it.awaits_report || is_result))
                .is_some()
        };
        match message {
            Theirs::Report(report) if current => {
                let mut state = self.lock();
                if (state.sessions[at].holding(name, number).views.get_mut(name))
                    .is_some_and(|it| it.store(*report, now))
                {
                    let _ = events.try_send(AgentEvent::Reported(name.to_owned()));
                }
            }
            Theirs::Heartbeat(beat) if current => {
                self.machine(name, |it| {
                    it.fence.acknowledged(beat.unix_ms.cast_unsigned())
                });
            }
            Theirs::Progress(progress) if current => {
                let _ = events.try_send(AgentEvent::Progress(name.to_owned(), progress));
            }
            Theirs::Done(done) => {
                let times = 1 + self.twice("a result arrives twice", name);
                if let Some(result) = &done.result {
                    self.lock().checks.result(result);
                    let id = &result.id;
                    let status = result.status;
                    let code = result.problem.as_ref().map_or("", |it| &it.code);
                    self.trace(&format!("{name} result {id} status {status} {code}"));
                }
                for _ in 0..times {
                    let done =
                        AgentEvent::Done(name.to_owned(), done.clone(), now, Share::default());
                    if events.send(done).await.is_err() {
                        return false;
                    }
                }
            }
            Theirs::Report(_)
            | Theirs::Progress(_)
            | Theirs::Hello(_)
            | Theirs::Heartbeat(_)
            | Theirs::Accepted(_)
            | Theirs::LogReply(_)
            | Theirs::Goodbye(_) => {}
        }
        true
    }

    fn twice(&self, kind: &'static str, name: &str) -> u32 {
        let rate = self.lock().duplicates_per_mille;
        let twice = self.lock().fault_occurs(rate);
        if twice {
            self.fault(kind, name);
        }
        u32::from(twice)
    }
}

pub type Reader = mpsc::Receiver<InFlight<Ours>>;

/// The agents as the coordinator at one site sees them.
pub struct Network {
    pub world: Arc<World>,
    pub at: usize,
    pub epoch: u64,
}

#[tonic::async_trait]
impl Agents for Network {
    fn all(&self) -> Vec<AgentState> {
        let names = self.world.names();
        names.iter().filter_map(|name| self.get(name)).collect()
    }

    fn get(&self, name: &str) -> Option<AgentState> {
        let state = &mut *self.world.lock();
        let machine = state.model.nodes.get(name);
        let machine = machine.filter(|it| !it.is_revoked(self.at))?;
        let sessions = state.sessions[self.at].of(self.epoch, self.world.sites[self.at].epoch());
        let view = sessions.and_then(|it| it.views.get(name));
        let (version, protocol) = hello(view.is_some_and(|it| it.is_outdated));
        let known = AgentState {
            node_id: node_id(machine),
            name: name.to_owned(),
            version,
            protocol,
            ..AgentState::default()
        };
        Some(match view {
            None => known,
            Some(view) => AgentState {
                connected: view.line.is_some(),
                last_seen_ms: view.heard_ms,
                reported_ms: view.reported_ms,
                report: view.report.clone(),
                ..known
            },
        })
    }

    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem> {
        let away = || Problem::new(Code::AgentAway, "there is no session").at(name);
        let world = &self.world;
        let message = message.message.ok_or_else(away)?;
        let mut times = 1;
        let current = world.sites[self.at].epoch();
        // What a deposed leader sends is judged by its effects, because the store has moved on.
        if let Ours::Delivery(delivery) = &message
            && self.epoch == current
            && let Some(order) = &delivery.order
        {
            world.check_order(name, self.at, order);
            times += world.twice("an order arrives twice", name);
        } else if let Ours::Acknowledge(done) = &message {
            world.lock().checks.result_stored(self.at, &done.id);
        }
        for _ in 0..times {
            let latency = world.latency();
            let mut state = world.lock();
            let sessions = state.sessions[self.at]
                .of(self.epoch, current)
                .ok_or_else(away)?;
            let view = sessions.views.get_mut(name).ok_or_else(away)?;
            view.last_arrival = view.last_arrival.max(Instant::now() + latency);
            let line = view.line.as_ref().ok_or_else(away)?;
            line.try_send(InFlight(view.last_arrival, message.clone()))
                .map_err(|_| away())?;
        }
        Ok(())
    }

    async fn revoke(&self, _who: &str, name: &str, id: &str) -> Result<(), Problem> {
        // A revocation is a write to the store.
        if self.epoch != self.world.sites[self.at].epoch() {
            return Err(quorate_store::StoreError::Closed.into());
        }
        let world = &self.world;
        let at = self.at;
        if world.machine(name, |it| node_id(it) == id && !it.is_revoked(at)) {
            world.machine(name, |it| it.revoked[at] = Some(it.disk));
            world.lock().sessions[at].reset(name);
            world.trace(&format!("{id} is revoked"));
        }
        Ok(())
    }
}

impl World {
    /// Traces and checks an order that leaves the coordinator.
    fn check_order(&self, name: &str, at: usize, order: &Order) {
        self.settle();
        let now = self.now_ms();
        let on_record = self.sites[at].disk.keys("order");
        let kind = order.action.as_ref().map_or("nothing", |it| it.kind());
        let id = &order.id;
        let epoch = order.epoch;
        self.trace(&format!("order {id} {kind} to {name}, epoch {epoch:x}"));
        let mut state = self.lock();
        let view = state.sessions[at].views.get(name);
        let is_upgrade =
            matches!(&order.action, Some(Action::Install(it)) if it.packages == [AGENT_PACKAGE]);
        if view.is_some_and(|it| it.is_outdated && it.line.is_some()) && !is_upgrade {
            let violation = format!("the outdated agent of {name} gets {kind}");
            state.checks.violated(violation);
        }
        let voters = state.voters();
        let learners = state.own_members().filter(|it| it.learner);
        let learners = learners.map(|it| it.peer_url.clone()).collect();
        let shown = format!("{order:?}");
        let truth = Membership {
            voters: &voters,
            learners,
            stale: *self.active.borrow() != Some(at),
            now_ms: now,
        };
        state.checks.no_secret_in("an order", shown.as_bytes());
        state.checks.sent(order, at, &truth, &on_record);
    }
}
