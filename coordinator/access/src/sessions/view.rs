//! The state of a node as seen through its session. It is kept after the session ends, marked as disconnected.

use super::Node;
use super::report_diff::is_same;
use quorate_proto::v1::{Hello, NodeReport};
use quorate_system::clock;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

#[derive(Clone, Debug)]
pub struct NodeView {
    pub id: String,
    pub name: String,
    pub connected: bool,
    /// Distinguishes the node's sessions.
    pub session: u64,
    /// Monotonic time, used for decisions.
    pub last_heard: Instant,
    /// Wall-clock time, used for display.
    pub last_heard_unix_ms: i64,
    pub peer: SocketAddr,
    pub agent_version: String,
    pub protocol: u32,
    pub boot_id: String,
    pub running_orders: Arc<[String]>,
    pub report: Option<Arc<NodeReport>>,
    /// When the report arrived.
    pub reported: Option<Instant>,
    /// The node's clock minus the coordinator's, including network latency.
    pub clock_offset_ms: i64,
}

impl NodeView {
    /// Whether the node is connected and was heard from recently.
    pub fn is_alive(&self, now: Instant) -> bool {
        let silence = now.saturating_duration_since(self.last_heard);
        self.connected && silence.as_secs() < quorate_proto::limits::LOST_AFTER_SECONDS
    }

    pub(super) fn connected(node: &Node, session: u64, hello: &Hello, peer: SocketAddr) -> Self {
        NodeView {
            id: node.id.clone(),
            name: node.name.clone(),
            connected: true,
            session,
            last_heard: Instant::now(),
            last_heard_unix_ms: clock::unix_ms(),
            peer,
            agent_version: hello.agent_version.clone(),
            protocol: hello.protocol,
            boot_id: hello.boot_id.clone(),
            running_orders: hello.running_orders.clone().into(),
            report: None,
            reported: None,
            clock_offset_ms: 0,
        }
    }

    pub(super) fn heard(&mut self) {
        self.last_heard = Instant::now();
        self.last_heard_unix_ms = clock::unix_ms();
    }

    pub(super) fn clock(&mut self, unix_ms: i64) {
        self.clock_offset_ms = unix_ms.saturating_sub(clock::unix_ms());
    }

    /// Stores a report and returns whether it differs from the previous one.
    pub(super) fn observed(&mut self, mut report: NodeReport) -> bool {
        if report.unix_ms != 0 {
            self.clock(report.unix_ms);
        }
        let before = self.report.as_deref();
        let changed = before.is_none_or(|before| !is_same(before, &report));
        if std::mem::take(&mut report.same_certificates)
            && let Some(before) = self.report.take()
        {
            report.certificates = Arc::try_unwrap(before)
                .map_or_else(|shared| shared.certificates.clone(), |own| own.certificates);
        }
        self.report = Some(Arc::new(report));
        self.reported = Some(Instant::now());
        changed
    }
}
