//! The soak test's workload: repeated operations, orders, reconnects, enrollments and revocations.

use crate::loadgen::cluster::{self, CONTROL_PLANES, Node};
use crate::loadgen::{Fleet, Usage};
use anyhow::Result;
use quorate_store::AUDIT_KEPT;
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::time::{Duration, Instant, SystemTime};

/// One in this many agents is in the cluster.
const JOINED: usize = 10;
/// The lifetime of the administrator's connection, which is below the coordinator's limit.
const DIALED_FOR: Duration = Duration::from_secs(30 * 60);
/// User certificates per turn. Each is an order and an audit entry.
const SIGNED: usize = 50;
/// One in this many sessions reconnects in each turn.
const REDIALS: usize = 20;
/// A machine enrolls once in this many turns, and is revoked once there are this many. A higher rate would dominate the
/// growth, because each machine's records are kept for a month.
const TRANSIENT: usize = 10;

pub struct Churn {
    fleet: Fleet,
    /// The cluster's nodes come first.
    nodes: Vec<Node>,
    joined: usize,
    dialed: Instant,
    passing: VecDeque<String>,
    turns: usize,
    /// The creation times of the databases that the store has had.
    databases: BTreeSet<SystemTime>,
}

impl Churn {
    /// Fills the audit log first, which would otherwise grow for an hour.
    pub fn begin(agents: usize) -> Result<Self> {
        let nodes = cluster::nodes(agents - CONTROL_PLANES);
        let fleet = Fleet::new(&nodes)?;
        let churn = Churn {
            dialed: Instant::now(),
            fleet,
            joined: (agents / JOINED).max(CONTROL_PLANES + 1),
            nodes,
            passing: VecDeque::new(),
            turns: 0,
            databases: BTreeSet::new(),
        };
        churn.apply()?;
        churn.fleet.sign(AUDIT_KEPT)?;
        Ok(churn)
    }

    pub fn usage(&self) -> Result<Usage> {
        self.fleet.coordinator.usage()
    }

    pub fn compactions(&self) -> usize {
        self.databases.len().saturating_sub(1)
    }

    pub fn turn(&mut self) -> Result<()> {
        let created = self.fleet.coordinator.database_created()?;
        self.databases.insert(created);
        self.turns += 1;
        if self.dialed.elapsed() >= DIALED_FOR {
            self.fleet.dial_operator()?;
            self.dialed = Instant::now();
        }
        // Change one node's label, which causes an operation with one order.
        self.apply()?;
        self.fleet.sign(SIGNED)?;
        let some = self.nodes.iter().skip(self.turns % REDIALS);
        let some = some.step_by(REDIALS).map(|node| node.name.as_str());
        self.fleet.redial(some)?;
        match self.turns.is_multiple_of(TRANSIENT) {
            true => self.enroll_and_revoke(),
            false => Ok(()),
        }
    }

    fn apply(&self) -> Result<()> {
        self.fleet.apply(&self.nodes[..self.joined], self.turns)
    }

    fn enroll_and_revoke(&mut self) -> Result<()> {
        let mut new = self.nodes[self.nodes.len() - 1].clone();
        new.name = format!("passing{}", self.turns);
        self.fleet.add(std::slice::from_ref(&new))?;
        self.passing.push_back(new.name);
        if self.passing.len() > TRANSIENT
            && let Some(old) = self.passing.pop_front()
        {
            self.fleet.revoke(&old)?;
        }
        Ok(())
    }
}

impl fmt::Display for Churn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} operations, {} orders, {} reconnects, {} enrollments, {} compactions",
            self.turns,
            self.turns * (SIGNED + 1),
            self.turns * self.nodes.len() / REDIALS,
            self.turns / TRANSIENT,
            self.compactions()
        )
    }
}
