//! Everything that comes and goes before one coordinator, again and again.

use crate::bench::fleet::orders::Asker;
use crate::loadgen::cluster::{self, CONTROL_PLANES};
use crate::loadgen::fleet::Node;
use crate::loadgen::{Durations, Fleet, Usage};
use anyhow::Result;
use quorate::store::AUDIT_KEPT;
use std::collections::VecDeque;
use std::fmt;
use std::time::{Duration, Instant};

/// One in so many agents is part of the cluster; the others wait for one.
const JOINED: usize = 10;
/// The administrator's connection: less than the coordinator allows.
const DIALED_FOR: Duration = Duration::from_secs(30 * 60);
/// Of a change of the cluster.
const APPLIED: Duration = Duration::from_secs(60);
/// In one turn: users' certificates, each an order and a line in the audit trail.
const SIGNED: usize = 50;
/// Sessions that end and begin again in one turn: one in so many.
const REDIALS: usize = 20;
/// A machine comes once in so many turns, and goes for good when there are as many. What is kept of each for a month would otherwise be
/// all that grows.
const PASSING: usize = 10;

pub struct Life {
    fleet: Fleet,
    /// The cluster's first.
    nodes: Vec<Node>,
    joined: usize,
    asker: Asker,
    dialed: Instant,
    passing: VecDeque<String>,
    turns: usize,
}

impl Life {
    /// With an audit trail that is full: it would grow for an hour.
    pub fn begin(agents: usize) -> Result<Self> {
        let nodes = cluster::nodes(agents - CONTROL_PLANES);
        let fleet = Fleet::new(&nodes, Durations::AT_ONCE)?;
        let life = Life {
            asker: Asker::new(&fleet)?,
            dialed: Instant::now(),
            fleet,
            joined: (agents / JOINED).max(CONTROL_PLANES + 1),
            nodes,
            passing: VecDeque::new(),
            turns: 0,
        };
        life.apply()?;
        life.sign(AUDIT_KEPT)?;
        Ok(life)
    }

    pub fn usage(&self) -> Result<Usage> {
        self.fleet.coordinator.usage()
    }

    pub fn turn(&mut self) -> Result<()> {
        self.turns += 1;
        if self.dialed.elapsed() >= DIALED_FOR {
            self.fleet.dial_operator()?;
            self.asker = Asker::new(&self.fleet)?;
            self.dialed = Instant::now();
        }
        // Another label of one node: an operation with an order.
        self.apply()?;
        self.sign(SIGNED)?;
        let some = self.nodes.iter().skip(self.turns % REDIALS);
        let some = some.step_by(REDIALS).map(|node| node.name.as_str());
        self.fleet.redial(some)?;
        match self.turns.is_multiple_of(PASSING) {
            true => self.come_and_go(),
            false => Ok(()),
        }
    }

    fn apply(&self) -> Result<()> {
        let file = cluster::file(&self.nodes[..self.joined], self.turns);
        let operator = self.fleet.operator.clone();
        self.fleet
            .block_on(async move { operator.apply(&file, APPLIED).await })?
    }

    fn sign(&self, count: usize) -> Result<()> {
        let asker = self.asker.clone();
        let signed = async move { asker.ask_often(count).await };
        self.fleet.block_on(signed)?.map(drop)
    }

    fn come_and_go(&mut self) -> Result<()> {
        let mut new = self.nodes[self.nodes.len() - 1].clone();
        new.name = format!("passing{}", self.turns);
        self.fleet.add(std::slice::from_ref(&new))?;
        self.passing.push_back(new.name);
        if self.passing.len() <= PASSING {
            return Ok(());
        }
        let Some(old) = self.passing.pop_front() else {
            return Ok(());
        };
        self.fleet.remove(&old);
        let operator = self.fleet.operator.clone();
        self.fleet
            .block_on(async move { operator.revoke(&old).await })?
    }
}

impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} operations, {} orders, {} sessions ended and begun, {} machines came",
            self.turns,
            self.turns * (SIGNED + 1),
            self.turns * self.nodes.len() / REDIALS,
            self.turns / PASSING
        )
    }
}
