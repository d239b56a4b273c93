//! The events that sessions send to the engine.

use super::Share;
use quorate_proto::v1::{OrderProgress, OrderResult};
use std::fmt;
use std::time::Instant;
use zeroize::Zeroizing;

/// A node's generated ID and its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Node {
    pub id: String,
    pub name: String,
}

#[derive(Debug)]
pub enum Event {
    Connected {
        node: Node,
        share: Share,
    },
    /// `clean` means that the agent said goodbye. Otherwise it counts as lost.
    Disconnected {
        node: Node,
        clean: bool,
    },
    /// The node's view has a report that has changed or that the engine is waiting for.
    Report {
        node: Node,
    },
    Progress {
        node: Node,
        progress: OrderProgress,
    },
    /// The engine sends `CoordinatorMessage::Acknowledge` once the result is stored. The agent keeps it until then.
    Done {
        node: Node,
        result: Box<OrderResult>,
        sealed: Sealed,
        /// The sequence number of the session's first report that was started after the order finished.
        report: u64,
        /// The arrival time, for comparison with that of reports.
        at: Instant,
        share: Share,
    },
}

/// The secret part of a result. Never stored or printed.
#[derive(Clone, Default)]
pub struct Sealed(pub Zeroizing<Vec<u8>>);

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed({} bytes)", self.0.len())
    }
}
