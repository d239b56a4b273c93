//! One simulated agent. It admits orders by the real agent's rules and applies them to the model.

use super::presence::Presence;
use super::world::World;
use prost::Message;
use quorate_agent::link::dial::Dialer;
use quorate_agent::link::outbox::Outbox;
use quorate_agent::link::{Handler, Link, LinkState};
use quorate_agent::runner::admission::{self, Decision};
use quorate_agent::state::fence::Fence;
use quorate_agent::state::identity::AgentIdentity;
use quorate_agent::state::journal::{Entry, State};
use quorate_proto::v1::{
    Delivery, Hello, JoinMaterial, NodeReport, Order, OrderDone, OrderResult, OrderStatus, Pace,
    Problem, Welcome,
};
use quorate_tests::locked;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// The time to make a report. A real agent queries its kubelet and reads the socket table; on a control plane it also queries etcd and the
/// API server.
const OBSERVING: Duration = Duration::from_millis(30);

pub(super) struct Agent {
    name: String,
    node_id: String,
    world: Arc<World>,
    outbox: Arc<Outbox>,
    presence: Arc<Presence>,
    connected: AtomicBool,
    journal: Mutex<Journal>,
}

/// The journal is in memory, because a simulated machine never restarts.
#[derive(Default)]
struct Journal {
    /// Entries are boxed because the map allocates a dozen at once, in each of thousands of agents.
    entries: BTreeMap<String, Box<Entry>>,
    fence: Fence,
}

impl Agent {
    pub fn link(
        identity: AgentIdentity,
        world: &Arc<World>,
        presence: &Arc<Presence>,
        redial: watch::Receiver<()>,
    ) -> Link<Self> {
        let outbox = Arc::new(Outbox::default());
        let handler = Arc::new(Agent {
            name: identity.node_name,
            node_id: identity.node_id,
            world: Arc::clone(world),
            outbox: Arc::clone(&outbox),
            presence: Arc::clone(presence),
            connected: AtomicBool::new(false),
            journal: Mutex::default(),
        });
        Link {
            dialer: Dialer::fixed(identity.material),
            endpoints: identity.endpoints,
            handler,
            outbox,
            redial,
            logs: None,
        }
    }

    fn receive(&self, order: Order, sealed: &[u8]) -> Result<(), Problem> {
        let mut journal = locked(&self.journal);
        match admission::decide(
            journal.entries.get(&order.id).map(Box::as_ref),
            &order,
            &journal.fence,
        ) {
            Decision::Start | Decision::Recompute => {
                journal.fence.raise(&order);
                let entry = Entry::new(order.clone(), State::Accepted);
                journal.entries.insert(order.id.clone(), Box::new(entry));
                drop(journal);
                self.outbox.accepted(&order.id);
                let material = JoinMaterial::decode(sealed).ok();
                let (result, exported) = self.world.execute(&self.name, &order, material);
                self.finish(result, exported.unwrap_or_default().encode_to_vec());
                Ok(())
            }
            Decision::AlreadyRunning => {
                self.outbox.accepted(&order.id);
                Ok(())
            }
            Decision::ReturnRecorded(result) => {
                self.send_result(*result, Vec::new());
                Ok(())
            }
            Decision::Refuse(problem) => Err(problem),
        }
    }

    fn finish(&self, result: OrderResult, sealed: Vec<u8>) {
        if let Some(entry) = locked(&self.journal).entries.get_mut(&result.id) {
            entry.state = State::Finished {
                result: Box::new(result.clone()),
            };
        }
        self.send_result(result, sealed);
        self.outbox.report_now();
    }

    fn send_result(&self, result: OrderResult, sealed: Vec<u8>) {
        self.outbox.done(OrderDone {
            result: Some(result),
            sealed,
            ..OrderDone::default()
        });
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if self.connected.load(Ordering::Relaxed) {
            self.presence.leave();
        }
    }
}

impl Journal {
    /// The results that may be sent again. A result with a secret is sent only once.
    fn finished(&self) -> impl Iterator<Item = &OrderResult> {
        let resendable = self.entries.values().filter(|entry| {
            let action = entry.order.action.as_ref();
            action.is_some_and(|it| !it.result_is_sealed())
        });
        resendable.filter_map(|entry| match &entry.state {
            State::Finished { result } => Some(&**result),
            State::Accepted | State::Running { .. } => None,
        })
    }
}

#[tonic::async_trait]
impl Handler for Agent {
    fn hello(&self) -> Hello {
        let journal = locked(&self.journal);
        let unfinished = journal
            .entries
            .iter()
            .filter(|(_, entry)| matches!(entry.state, State::Accepted | State::Running { .. }));
        Hello {
            node_id: self.node_id.clone(),
            node_name: self.name.clone(),
            boot_id: "simulated".to_owned(),
            agent_version: env!("CARGO_PKG_VERSION").to_owned(),
            highest_epoch: journal.fence.epoch,
            epoch_proof: journal.fence.proof.clone(),
            epoch_only: false,
            protocol: quorate_proto::limits::PROTOCOL,
            running_orders: unfinished.map(|(id, _)| id.clone()).collect(),
            finished_unacknowledged: journal.finished().map(|it| it.id.clone()).collect(),
        }
    }

    fn welcome(&self, welcome: &Welcome) -> Result<(), Problem> {
        let mut journal = locked(&self.journal);
        journal.fence.admit_epoch(welcome.epoch)?;
        journal
            .fence
            .raise_with_proof(welcome.epoch, &welcome.epoch_proof);
        Ok(())
    }

    fn deliver(&self, delivery: Delivery) {
        let Some(order) = delivery.order else { return };
        let id = order.id.clone();
        if let Err(problem) = self.receive(order, &delivery.sealed) {
            let refused = OrderResult {
                id,
                status: OrderStatus::Refused as i32,
                problem: Some(problem),
                ..OrderResult::default()
            };
            self.send_result(refused, Vec::new());
        }
    }

    /// The coordinator has stored the result and never sends the order again.
    fn acknowledge(&self, id: &str) {
        locked(&self.journal).entries.remove(id);
    }

    fn unacknowledged(&self) -> Vec<OrderResult> {
        locked(&self.journal).finished().cloned().collect()
    }

    fn changed(&self, state: &LinkState) {
        let connected = matches!(state, LinkState::Connected { .. });
        // An agent that redials reports no disconnect first, and a failed dial changes nothing.
        if self.connected.swap(connected, Ordering::Relaxed) {
            self.presence.leave();
        }
        if connected {
            self.presence.enter();
        }
    }

    async fn report(&self, sequence: u64, pace: Pace, _full: bool) -> NodeReport {
        // Observing takes time, and the report shows the state at the end of it.
        tokio::time::sleep(OBSERVING).await;
        self.world.report(&self.name, sequence, &pace)
    }
}
