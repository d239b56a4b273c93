//! The hosts of the fault matrix.

use super::client::Client;
use super::distribution::Distribution;
use super::events;
use super::names::{CLUSTER, JOINER, MEMBERS, SUCCESSOR};
use super::operation::Operation;
use super::writer::{Writer, Writes};
use crate::lab::{Host, Lab, each, eventually};
use crate::product::load::Target;
use crate::product::{Fleet, etcd};
use anyhow::{Context, Result, ensure};
use std::time::Duration;

const BALANCERS: [&str; 2] = ["lb1", "lb2"];
const ANSWER: Duration = Duration::from_secs(90);
/// The limit for an operation with a ten-second fault, on two cores.
const CONVERGE: Duration = Duration::from_secs(120);
/// The limit with a fault that lasts for the whole operation.
const CONVERGE_LASTING: Duration = Duration::from_secs(180);
/// The limit for an update, which restarts three control planes in turn.
const CONVERGE_UPDATE: Duration = Duration::from_secs(360);

pub struct Testbed {
    pub fleet: Fleet,
    distribution: Distribution,
    /// The disks of the fresh hosts.
    saved: tempfile::TempDir,
    pub(super) writer: Option<Writer>,
    /// The index of the load balancer that has the endpoint.
    at: usize,
    /// The current fourth member, if any.
    extra: Option<&'static str>,
    stage: Stage,
    pub(super) injected: usize,
    /// The number of finished updates, which selects the settings in the cluster file.
    updates: usize,
}

#[derive(PartialEq)]
enum Stage {
    /// The hosts are enrolled and have never had a cluster.
    Fresh,
    Formed,
}

impl Testbed {
    /// With `again`, the disks are saved so that [`Self::make_fresh`] can restore them.
    pub fn new(lab: Lab, distribution: Distribution, again: bool) -> Result<Self> {
        let names = [&MEMBERS[..], &[JOINER, SUCCESSOR], &BALANCERS].concat();
        let testbed = Testbed {
            fleet: distribution.fleet(lab, &names)?,
            distribution,
            saved: tempfile::tempdir()?,
            writer: None,
            at: 0,
            extra: None,
            stage: Stage::Fresh,
            injected: 0,
            updates: 0,
        };
        if again {
            testbed.each_host(Host::shut_down)?;
            testbed.each_host(|it| it.save_disk(testbed.saved.path()))?;
            testbed.boot()?;
        }
        Ok(testbed)
    }

    /// Restores the hosts to their state before any cluster.
    pub fn make_fresh(&mut self) -> Result<()> {
        if self.stage == Stage::Fresh {
            return Ok(());
        }
        self.writer = None;
        self.each_host(Host::power_cut)?;
        self.each_host(|it| it.restore_disk(self.saved.path()))?;
        self.boot()?;
        (self.at, self.extra, self.stage, self.injected) = (0, None, Stage::Fresh, 0);
        Ok(())
    }

    /// Whether the operation can start without a preparatory one.
    pub fn is_ready_for(&self, operation: Operation) -> bool {
        let fresh = self.stage == Stage::Fresh;
        fresh == (operation == Operation::Form) && self.extra == operation.extra_before()
    }

    /// Brings the hosts into the state that this operation starts from.
    pub fn make_ready_for(&mut self, operation: Operation) -> Result<()> {
        if operation == Operation::Form {
            return self.make_fresh();
        }
        if self.stage == Stage::Fresh {
            self.run_without_fault(Operation::Form)?;
        }
        while self.extra != operation.extra_before() {
            let all = Operation::ROUND.into_iter();
            let next = all.filter(|it| it.extra_after() != it.extra_before());
            let next = next.into_iter().find(|it| it.extra_before() == self.extra);
            self.run_without_fault(next.context("no operation leads to the required state")?)?;
        }
        Ok(())
    }

    fn each_host(&self, work: impl Fn(&Host) -> Result<()> + Sync) -> Result<()> {
        let coordinator = std::slice::from_ref(&self.fleet.coordinator);
        each(&[&self.fleet.nodes, coordinator].concat(), work)
    }

    fn boot(&self) -> Result<()> {
        self.each_host(Host::boot)?;
        let nodes = self.fleet.nodes.iter();
        nodes.into_iter().try_for_each(|host| {
            eventually(ANSWER, &format!("{host} to be back"), || {
                self.fleet.wait_connected(host.name()).map(Some)
            })
        })
    }

    /// Describes the cluster's state for the table.
    pub fn history(&self) -> String {
        let members = MEMBERS.len() + usize::from(self.extra.is_some());
        match self.stage {
            Stage::Fresh => "fresh hosts".to_owned(),
            Stage::Formed => format!("{members} members, {} earlier faults", self.injected),
        }
    }

    pub fn others(&self, host: &Host) -> Vec<Host> {
        let all = self.fleet.nodes.iter().chain([&self.fleet.coordinator]);
        let others = all.filter(|it| it.name() != host.name());
        others.cloned().collect()
    }

    pub fn members(&self) -> Result<Vec<Host>> {
        let hosts = MEMBERS.iter().map(|it| self.fleet.node(it).cloned());
        hosts.collect()
    }

    pub(super) fn client(&self) -> Result<Client> {
        Client::new(&self.fleet.lab, self.members()?)
    }

    /// The etcd leader, or the bootstrap node if there is no cluster yet.
    pub fn leader(&self) -> Result<&Host> {
        let mut client = self.client()?;
        let name = match self.stage {
            Stage::Fresh => client.leader().unwrap_or_else(|| MEMBERS[0].to_owned()),
            Stage::Formed => eventually(ANSWER, "a leader", || Ok(client.leader()))?,
        };
        self.fleet.node(&name)
    }

    pub fn follower(&self) -> Result<&Host> {
        let first_leads = self.leader()?.name() == MEMBERS[0];
        self.fleet.node(MEMBERS[usize::from(first_leads)])
    }

    pub(super) fn make_lead(&self, name: &str) -> Result<()> {
        eventually(ANSWER, &format!("{name} to lead"), || {
            let leader = self.leader()?;
            if leader.name() == name {
                return Ok(Some(()));
            }
            let target = etcd::members(leader)?
                .into_iter()
                .find(|it| it.name == name);
            let id = format!("{:x}", target.context("the node is not an etcd member")?.id);
            etcd::etcdctl(leader, None, &["move-leader", &id]).map(|_| None)
        })
    }

    fn text(&self, members: &[&str], updates: usize) -> Result<String> {
        let endpoint = self.balancer(self.at)?.to_string();
        let text = self
            .distribution
            .file(&self.fleet, &endpoint, members, &BALANCERS)?;
        if updates.is_multiple_of(2) {
            return Ok(text);
        }
        let text = text.replace("maxage, value: '7'", "maxage, value: '8'");
        Ok(text.replace(
            "imageGCHighThresholdPercent: 100",
            "imageGCHighThresholdPercent: 99",
        ))
    }

    fn balancer(&self, which: usize) -> Result<Target> {
        let host = self.fleet.node(BALANCERS[which])?;
        Ok(Target::ip(host, self.distribution.port()))
    }

    /// Runs an operation without a fault.
    fn run_without_fault(&mut self, operation: Operation) -> Result<()> {
        let id = self.begin(operation)?;
        self.converged(&id, operation, false)?;
        self.ended(operation)
    }

    pub(super) fn writes(&self) -> Result<Writes> {
        let writer = self.writer.as_ref().context("no writer is running")?;
        writer.look(self.fleet.node(MEMBERS[0])?)
    }

    /// Starts the operation and returns its ID.
    pub(super) fn begin(&self, operation: Operation) -> Result<String> {
        let fleet = &self.fleet;
        match operation {
            Operation::Form | Operation::Join | Operation::Update => {
                let updates = self.updates + usize::from(operation == Operation::Update);
                let text = self.text(&operation.voters_after(), updates)?;
                let path = fleet.write_file("faults.yaml", &text)?;
                self.submit(&["apply", "-f", &path])
            }
            Operation::Rotate => {
                let to = self.balancer(1 - self.at)?.to_string();
                let words = ["endpoint", "rotate", "--cluster", CLUSTER, &to];
                self.submit(&[&words[..], &["--soak", "1s"]].concat())
            }
            Operation::Replace => {
                let address = fleet.node(SUCCESSOR)?.ip().to_string();
                self.submit(&["node", "replace", JOINER, SUCCESSOR, "--address", &address])
            }
            Operation::Remove => self.submit(&["node", "remove", SUCCESSOR]),
        }
    }

    /// Runs the command and returns the operation's ID. A coordinator that is killed may have accepted it without
    /// replying.
    fn submit(&self, words: &[&str]) -> Result<String> {
        let words = [words, &["--yes", "--no-wait"]].concat();
        let newest = || {
            let operations = self.fleet.json(&["operation", "list"])?;
            Ok(operations["operations"][0]["id"]
                .as_str()
                .map(str::to_owned))
        };
        let before = eventually(ANSWER, "the coordinator", || newest().map(Some))?;
        let mut asked = false;
        eventually(ANSWER, &format!("{words:?} to be accepted"), || {
            if std::mem::replace(&mut asked, true) && newest()? != before {
                return newest();
            }
            Ok(Some(self.fleet.quorate(&words)?.trim().to_owned()))
        })
    }

    /// Waits, without intervening, until the operation succeeds and the cluster is healthy.
    pub(super) fn converged(&self, id: &str, operation: Operation, lasts: bool) -> Result<()> {
        let bound = match (operation == Operation::Update, lasts) {
            (true, _) => CONVERGE_UPDATE,
            (false, true) => CONVERGE_LASTING,
            (false, false) => CONVERGE,
        };
        events::ended_well(&self.fleet, id, bound)?;
        self.wait_healthy(operation)
    }

    /// Waits until the cluster has the expected members and is healthy.
    pub(super) fn wait_healthy(&self, operation: Operation) -> Result<()> {
        let wanted = operation.voters_after();
        let host = self.fleet.node(MEMBERS[0])?;
        eventually(ANSWER, &format!("the voters {wanted:?}"), || {
            let voters = etcd::voters(host)?;
            ensure!(voters == wanted, "{voters:?}");
            self.distribution
                .consists_of(&self.fleet, &wanted)
                .map(Some)
        })?;
        let healthy = self.fleet.wait_health(CLUSTER, "healthy", CONVERGE);
        healthy.map(drop)
    }

    /// Records the new state, and enrolls a removed machine again for the next cycle.
    pub(super) fn ended(&mut self, operation: Operation) -> Result<()> {
        if operation == Operation::Rotate {
            self.at = 1 - self.at;
        }
        self.updates += usize::from(operation == Operation::Update);
        self.extra = operation.extra_after();
        self.stage = Stage::Formed;
        match operation.leaves() {
            Some(name) => self.fleet.enroll_again(self.fleet.node(name)?),
            None => Ok(()),
        }
    }
}
