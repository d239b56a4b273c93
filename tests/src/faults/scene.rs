//! The hosts, and an operation gone through on them.

use super::client::Client;
use super::distribution::Distribution;
use super::events;
use super::journals::Journals;
use super::operation::{CLUSTER, JOINER, MEMBERS, Operation, SUCCESSOR};
use super::place::{Moment, Place};
use super::table::Row;
use super::writer::{Writer, Writes};
use crate::lab::{Host, Lab, eventually};
use crate::product::load::Target;
use crate::product::observer::Observer;
use crate::product::{Fleet, etcd};
use anyhow::{Context, Result, anyhow, bail, ensure};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

/// What a fault needs on a host.
const TOOLS: [&str; 1] = ["strace"];
const BALANCERS: [&str; 2] = ["lb1", "lb2"];
const ANSWER: Duration = Duration::from_secs(90);
/// With a fault on the way that takes ten seconds, on a machine with two cores.
const CONVERGE: Duration = Duration::from_secs(120);
/// With one that lasts as long as the operation.
const CONVERGE_STRUCK: Duration = Duration::from_secs(180);

pub struct Scene {
    pub fleet: Fleet,
    distribution: Distribution,
    tools: PathBuf,
    writer: Option<Writer>,
    /// Which load balancer the endpoint is at.
    at: usize,
    /// The extra member that there is.
    extra: Option<&'static str>,
    stage: Stage,
    struck: usize,
}

#[derive(PartialEq)]
enum Stage {
    /// Hosts as they were enrolled, which never had a cluster.
    Fresh,
    Formed,
}

impl Scene {
    /// `again`: it is to be made fresh again later.
    pub fn new(lab: Lab, distribution: Distribution, again: bool) -> Result<Self> {
        let tools = lab.debs(&TOOLS)?;
        let names: Vec<&str> = (MEMBERS.into_iter().chain([JOINER, SUCCESSOR]))
            .chain(BALANCERS)
            .collect();
        let scene = Scene {
            fleet: distribution.fleet(lab, &names)?,
            distribution,
            tools,
            writer: None,
            at: 0,
            extra: None,
            stage: Stage::Fresh,
            struck: 0,
        };
        if again {
            scene.each_host(Host::shut_down)?;
            scene.each_host(Host::save_disk)?;
            scene.boot()?;
        }
        Ok(scene)
    }

    /// No cluster has been there.
    pub fn make_fresh(&mut self) -> Result<()> {
        if self.stage == Stage::Fresh {
            return Ok(());
        }
        self.writer = None;
        self.each_host(Host::power_cut)?;
        self.each_host(Host::rewind_disk)?;
        self.boot()?;
        (self.at, self.extra, self.stage, self.struck) = (0, None, Stage::Fresh, 0);
        Ok(())
    }

    /// Whether no other operation has to come first.
    pub fn is_ready_for(&self, operation: Operation) -> bool {
        let fresh = self.stage == Stage::Fresh;
        fresh == (operation == Operation::Form) && self.extra == operation.extra_before()
    }

    /// A cluster is there that this operation can begin from, or none if it forms one.
    pub fn make_ready_for(&mut self, operation: Operation) -> Result<()> {
        if operation == Operation::Form {
            return self.make_fresh();
        }
        if self.stage == Stage::Fresh {
            self.go_through(Operation::Form)?;
        }
        while self.extra != operation.extra_before() {
            let all = Operation::ROUND.into_iter();
            let next = all.filter(|it| it.extra_after() != it.extra_before());
            let next = next.into_iter().find(|it| it.extra_before() == self.extra);
            self.go_through(next.context("no way there")?)?;
        }
        Ok(())
    }

    fn each_host(&self, work: impl Fn(&Host) -> Result<()> + Sync) -> Result<()> {
        let hosts = self.fleet.nodes.iter().chain([&self.fleet.coordinator]);
        thread::scope(|scope| {
            let work = &work;
            let tasks: Vec<_> = hosts.map(|host| scope.spawn(move || work(host))).collect();
            tasks.into_iter().try_for_each(|task| {
                let panicked = |_| bail!("the work on a host panicked");
                task.join().unwrap_or_else(panicked)
            })
        })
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

    /// What the cluster has been through.
    pub fn history(&self) -> String {
        let members = MEMBERS.len() + usize::from(self.extra.is_some());
        match self.stage {
            Stage::Fresh => "fresh hosts".to_owned(),
            Stage::Formed => format!("{members} members, struck {}x", self.struck),
        }
    }

    /// Packages of what faults need on a host.
    pub fn tools(&self) -> Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        for entry in std::fs::read_dir(&self.tools)? {
            found.push(entry?.path());
        }
        found.retain(|path| path.extension().is_some_and(|it| it == "deb"));
        Ok(found)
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

    fn client(&self) -> Result<Client> {
        Client::new(&self.fleet.lab, self.members()?)
    }

    /// Before there is a cluster it is who will found it.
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

    fn make_lead(&self, name: &str) -> Result<()> {
        eventually(ANSWER, &format!("{name} to lead"), || {
            let leader = self.leader()?;
            if leader.name() == name {
                return Ok(Some(()));
            }
            let heir = etcd::members(leader)?
                .into_iter()
                .find(|it| it.name == name);
            let id = format!("{:x}", heir.context("it is no member")?.id);
            etcd::etcdctl(leader, None, &["move-leader", &id]).map(|_| None)
        })
    }

    fn text(&self, members: &[&str]) -> Result<String> {
        let endpoint = self.balancer(self.at)?.to_string();
        self.distribution
            .file(&self.fleet, &endpoint, members, &BALANCERS)
    }

    fn balancer(&self, which: usize) -> Result<Target> {
        let host = self.fleet.node(BALANCERS[which])?;
        Ok(Target::ip(host, self.distribution.port()))
    }

    /// Without a fault.
    fn go_through(&mut self, operation: Operation) -> Result<()> {
        let id = self.begin(operation)?;
        self.converged(&id, operation, false)?;
        self.ended(operation)
    }

    /// Goes through an operation that is struck, and judges what is left.
    pub fn row(&mut self, place: &Place) -> Result<Row> {
        self.make_ready_for(place.operation)?;
        if let Some(leaver) = place.operation.leaves() {
            self.make_lead(leaver)?;
        }
        let began_from = self.history();
        let writer = match self.writer.take() {
            Some(writer) => writer,
            None => Writer::start(self.client()?),
        };
        let written_before = self.writer.insert(writer).so_far();
        let mut client = self.client()?;
        let observer = Observer::with(move || client.members());
        let (subject, took, note) = self
            .suffer(place)
            .map_err(|error| anyhow!("{error:#}\n{}", events::records(&self.fleet)))?;
        self.ended(place.operation)?;
        let (looks, wrong) = observer.finish();
        let writes = self.writes()?;
        self.struck += 1;
        Ok(Row {
            fault: place.strike.name(),
            operation: place.operation.name().to_owned(),
            step: place.moment.to_string(),
            subject: subject.name().to_owned(),
            began_from,
            seconds: Some((took.as_secs_f64() * 10.0).round() / 10.0),
            good: wrong.is_empty()
                && looks > 0
                && writes.all > written_before
                && writes.lost.is_empty(),
            invariants: match wrong.first() {
                None => format!("kept ({looks} looks)"),
                Some(first) => format!("BROKEN: {first}"),
            },
            written_during: writes.all.saturating_sub(written_before),
            written: writes.all,
            lost: Some(writes.lost.len()),
            note,
        })
    }

    /// Returns the subject, the time from the fault to a healthy cluster, and what the fault has to say.
    fn suffer(&self, place: &Place) -> Result<(Host, Duration, String)> {
        let Place {
            strike,
            operation,
            moment,
        } = *place;
        let about = self.fleet.node(operation.subject())?;
        let prepared = strike.prepare(self, about, moment)?;
        let journals = Journals::from_now(&self.fleet.nodes);
        let id = self.begin(operation)?;
        let subject = match moment {
            Moment::Order(kind, number) => events::ordered(journals, kind, number)?,
            Moment::Write(_) | Moment::Throughout => about.clone(),
        };
        let since = Instant::now();
        let after = strike.strike(self, &subject, prepared)?;
        self.converged(&id, operation, after.lasts())?;
        let took = since.elapsed();
        let note = after.finish(self)?;
        self.whole(operation)?;
        Ok((subject, took, note))
    }

    fn writes(&self) -> Result<Writes> {
        let writer = self.writer.as_ref().context("nobody writes")?;
        writer.look(self.fleet.node(MEMBERS[0])?)
    }

    /// Returns its id.
    fn begin(&self, operation: Operation) -> Result<String> {
        let fleet = &self.fleet;
        match operation {
            Operation::Form | Operation::Join => {
                let path =
                    fleet.write_file("faults.yaml", &self.text(&operation.voters_after())?)?;
                self.begun(&["apply", "-f", &path, "--yes", "--no-wait"])
            }
            Operation::Rotate => {
                let to = self.balancer(1 - self.at)?.to_string();
                self.begun(&[
                    "endpoint",
                    "rotate",
                    "--cluster",
                    CLUSTER,
                    &to,
                    "--soak",
                    "1s",
                    "--yes",
                    "--no-wait",
                ])
            }
            Operation::Replace => {
                let address = fleet.node(SUCCESSOR)?.ip().to_string();
                let words = ["node", "replace", JOINER, SUCCESSOR, "--address", &address];
                self.begun(&[&words[..], &["--yes", "--no-wait"]].concat())
            }
            Operation::Remove => self.begun(&["node", "remove", SUCCESSOR, "--yes", "--no-wait"]),
        }
    }

    /// A coordinator that dies may have taken it without saying so.
    fn begun(&self, words: &[&str]) -> Result<String> {
        let newest = || {
            let operations = self.fleet.json(&["operation", "list"])?;
            Ok(operations["operations"][0]["id"]
                .as_str()
                .map(str::to_owned))
        };
        let before = eventually(ANSWER, "the coordinator", || newest().map(Some))?;
        let mut asked = false;
        eventually(ANSWER, &format!("{words:?} to be taken"), || {
            if std::mem::replace(&mut asked, true) && newest()? != before {
                return newest();
            }
            Ok(Some(self.fleet.quorate(words)?.trim().to_owned()))
        })
    }

    /// Nobody lends a hand: it is only looked at.
    fn converged(&self, id: &str, operation: Operation, lasts: bool) -> Result<()> {
        let bound = if lasts { CONVERGE_STRUCK } else { CONVERGE };
        events::ended_well(&self.fleet, id, bound)?;
        self.whole(operation)
    }

    /// Its members, and healthy.
    fn whole(&self, operation: Operation) -> Result<()> {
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

    /// Machines that have left are enrolled again, as their owner would: ready for the next round.
    fn ended(&mut self, operation: Operation) -> Result<()> {
        if operation == Operation::Rotate {
            self.at = 1 - self.at;
        }
        self.extra = operation.extra_after();
        self.stage = Stage::Formed;
        match operation.leaves() {
            Some(name) => self.fleet.enroll_again(self.fleet.node(name)?),
            None => Ok(()),
        }
    }
}
