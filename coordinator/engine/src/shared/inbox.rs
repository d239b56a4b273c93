//! The events that a cluster's loop receives.

use quorate_access::sessions::Share;
use quorate_planner::model::Step;
use quorate_proto::v1::{Finding, OrderDone, OrderProgress, Problem};
use std::fmt;

#[derive(Debug)]
pub enum LoopEvent {
    Wake,
    Connected(String, Share),
    Progress(String, OrderProgress),
    /// Includes the time of arrival, in Unix milliseconds.
    Done(String, Box<OrderDone>, u64, Share),
    /// The prerequisites of some steps were fetched, or could not be.
    Fetched(Vec<Fetched>),
}

/// What the members returned for a step.
#[derive(Default)]
pub struct Prerequisites {
    pub sealed: Vec<u8>,
    pub findings: Vec<Finding>,
}

impl fmt::Debug for Prerequisites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Prerequisites")
            .field("findings", &self.findings)
            .finish_non_exhaustive()
    }
}

/// The result is `None` if no member was asked. The next round then decides again.
pub type Fetched = (Step, Option<Result<Prerequisites, Problem>>);
