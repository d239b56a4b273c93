//! A user who runs `quorate` on a machine outside the cluster, while a client writes and the event's fault waits for its time.

use super::diary::Diary;
use super::inject::{Machine, NoProcess, Strike, Target};
use crate::support::fleets::{CLUSTER, SOON};
use crate::support::production::Production;
use crate::support::recovery::kubectl_retried;
use crate::support::traffic::ANSWERED;
use crate::support::updates::UPGRADED;
use anyhow::{Context, Result, bail, ensure};
use jiff::Timestamp;
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::fleet::COORDINATOR;
use quorate_tests::product::load::{self, Access, Load, Writes};
use quorate_tests::product::{Fleet, endpoint, virtual_ip};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// With [`PAUSE`], this outlasts the refusals while machines boot.
const ATTEMPTS: usize = 20;
const PAUSE: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(250);
/// Requests per second. Their objects stay for the whole run.
const RATE: u32 = 8;
/// Where `quorate` looks for the context on the operator's machine.
pub const CONTEXT: &str = "/root/.config/quorate/context.yaml";

pub struct Operator<'a> {
    pub cluster: &'a mut Production,
    /// The event's number, from which operations make new names and values.
    pub event: u64,
    /// The machine that the event's operation works on. A fault alone has none.
    pub subject: Option<Host>,
    /// How many commands of this event did not succeed at once.
    pub repeats: usize,
    /// Why the event's fault did not strike during its operation.
    pub missed: Option<String>,
    pub has_struck: bool,
    pub diary: Diary,
    pending: Option<(Strike, Host)>,
    first_command: Option<Instant>,
    load: Option<Load>,
    writes: Vec<Arc<Writes>>,
}

impl<'a> Operator<'a> {
    pub fn new(cluster: &'a mut Production) -> Result<Self> {
        // A kept lab has the machine already.
        if cluster.fleet.coordinator.name() != COORDINATOR {
            move_to_own_machine(&mut cluster.fleet)?;
        }
        Ok(Operator {
            diary: Diary::read(cluster)?,
            cluster,
            event: 0,
            subject: None,
            repeats: 0,
            missed: None,
            pending: None,
            first_command: None,
            has_struck: false,
            load: None,
            writes: Vec::new(),
        })
    }

    pub fn begin(&mut self, event: u64, strike: Option<Strike>) -> Result<()> {
        self.event = event;
        self.repeats = 0;
        self.has_struck = false;
        self.subject = None;
        self.pending = None;
        self.first_command = None;
        self.missed = None;
        self.cluster.begin_step()?;
        let entry = self.unique_name();
        self.diary.write(self.cluster, &entry)?;
        if let Some(strike) = strike {
            self.pending = Some((strike, strike.victim.find(self.cluster)?));
        }
        self.start_writing(self.endpoint()?)
    }

    /// It differs for each event, also if a kept lab plays the event again.
    pub fn unique_name(&self) -> String {
        format!("event-{}-{}", self.event, std::process::id())
    }

    /// Enrolls a new machine with the line of a token that has these flags. It becomes the subject.
    pub fn new_machine(&mut self, flags: &[&str]) -> Result<Host> {
        let fleet = &mut self.cluster.fleet;
        // The list has revoked machines too, so no name is used twice.
        let known = fleet.quorate(&["nodes", "-o", "name"])?;
        let mut names = (4..1000).map(|number| format!("n{number}"));
        let name = names.find(|name| !known.lines().any(|line| line == name));
        let host = fleet.lab.host(&name.context("no name is left")?)?;
        fleet.nodes.push(host.clone());
        install_tools(fleet, &host)?;
        fleet.paste(&[host.name()], flags)?;
        Ok(self.subject.insert(host).clone())
    }

    /// Runs `quorate` with these words until it succeeds.
    pub fn run(&mut self, words: &str) -> Result<()> {
        self.run_until(&format!("quorate {words}"), |exit, _| exit == 0)
            .map(drop)
    }

    /// Runs a command until its exit code and its output are as expected, and returns the output of all attempts. A refusal changes
    /// nothing, and may happen at any time. Only a fault excuses a failure.
    pub fn run_until(
        &mut self,
        command: &str,
        is_expected: fn(i32, &str) -> bool,
    ) -> Result<String> {
        let mut output = String::new();
        let deadline = Instant::now() + UPGRADED;
        let mut next = command.to_owned();
        for _ in 0..ATTEMPTS {
            let (exit, printed) = self.attempt(&next, deadline)?;
            output += &printed;
            let advice = |words: &str| {
                let (_, rest) = printed.rsplit_once(&format!("quorate {words} "))?;
                Some(format!(
                    "quorate {words} {}",
                    rest.split(['\n', ';', ',']).next()?
                ))
            };
            match exit {
                _ if is_expected(exit, &printed) => return Ok(output),
                // An earlier attempt has removed it, and the fault has cost the answer.
                1 if self.repeats > 0
                    && self.has_struck
                    && command.starts_with("quorate coordinator remove")
                    && printed.contains("is no coordinator") =>
                {
                    return Ok(output);
                }
                // Only the leader awaits the application after a return to a copy, and a second return is refused. The event ends with
                // that wait, and with a look at the data.
                1 if self.has_struck && printed.contains("The data is in place") => {
                    return Ok(output);
                }
                4 | 6 if self.has_struck => next = advice("operation watch").unwrap_or(next),
                1 | 3 if self.has_struck => next = command.to_owned(),
                5 | 7 => next = command.to_owned(),
                _ => bail!("`{next}` has exited with {exit}"),
            }
            self.repeats += 1;
            sleep(PAUSE);
            if let Some(uncordon) = advice("node uncordon").filter(|_| exit == 1) {
                self.attempt(&format!("{uncordon} --yes"), deadline)?;
            }
        }
        bail!("`{command}` has not succeeded in {ATTEMPTS} attempts")
    }

    /// Like [`Self::run`], for a command that asks for confirmation.
    pub fn confirm(&mut self, command: &str) -> Result<()> {
        self.run(&format!("{command} --yes"))
    }

    /// Returns the exit code and the output.
    fn attempt(&mut self, command: &str, deadline: Instant) -> Result<(i32, String)> {
        println!("{:.0} {command}", Timestamp::now());
        let words = command.split_whitespace();
        let mut running = self.cluster.fleet.coordinator.spawn(words)?;
        let first = *self.first_command.get_or_insert_with(Instant::now);
        while running.ended()?.is_none() && Instant::now() < deadline {
            sleep(POLL);
            // A lab host powers off when it reboots itself.
            let nodes = self.cluster.fleet.nodes.iter();
            nodes
                .filter(|host| !host.running())
                .try_for_each(Host::boot)?;
            let is_due =
                matches!(&self.pending, Some((strike, _)) if first.elapsed() >= strike.delay);
            if is_due && self.cluster.fleet.nodes.iter().all(stays_up) {
                self.strike()?;
            }
        }
        let printed = running.printed()?;
        print!("{printed}");
        let exit = running.ended()?;
        Ok((
            exit.with_context(|| format!("`{command}` does not end"))?,
            printed,
        ))
    }

    /// Injects a fault that is alone, or whose operation has ended before its time.
    pub fn finish(&mut self) -> Result<()> {
        if self.pending.is_some() && self.subject.is_some() {
            self.missed = Some("the operation ended before the fault".to_owned());
        }
        self.strike()
    }

    /// Injects the event's fault, unless that has happened, and returns when it is over.
    fn strike(&mut self) -> Result<()> {
        let Some((strike, found)) = self.pending.take() else {
            return Ok(());
        };
        self.has_struck = true;
        let cluster = &*self.cluster;
        let subject = self
            .subject
            .as_ref()
            .filter(|_| strike.victim == Machine::Subject);
        // The operation may have removed the machine.
        let victim = cluster.node(subject.unwrap_or(&found).name());
        let target = Target {
            cluster,
            host: victim.or_else(|_| cluster.alive())?,
            during_operation: self.subject.is_some(),
        };
        let (name, inject) = strike.fault;
        println!("{:.0} {name}: {}", Timestamp::now(), target.host);
        match inject(&target) {
            Err(error) if target.during_operation && error.is::<NoProcess>() => {
                self.missed = Some(error.to_string());
            }
            Err(error) if target.during_operation && !stays_up(target.host) => {
                self.missed = Some(format!("the machine has shut down: {error:#}"));
            }
            outcome => outcome?,
        }
        println!("{:.0} the fault is over", Timestamp::now());
        Ok(())
    }

    /// The API's current address, which always leads to the virtual IP.
    pub fn endpoint(&self) -> Result<load::Target> {
        let mut shown = endpoint::show(&self.cluster.fleet, CLUSTER)?;
        Ok(load::Target {
            host: serde_json::from_value(shown["endpoint"]["host"].take())?,
            port: serde_json::from_value(shown["endpoint"]["port"].take())?,
            at: virtual_ip::ADDRESS.into(),
        })
    }

    /// Replaces the client by one that has this address and the current credentials.
    pub fn start_writing(&mut self, to: load::Target) -> Result<()> {
        self.start_writing_with(to, |cluster| Access::kubernetes(cluster.alive()?))
    }

    pub fn start_writing_with(
        &mut self,
        to: load::Target,
        credentials: impl Fn(&Production) -> Result<Access>,
    ) -> Result<()> {
        let writes = Arc::new(Writes::default());
        let targets = [to];
        let load = eventually(SOON, "the API", || {
            let access = credentials(self.cluster)?.recording(&writes);
            Load::start(&self.cluster.fleet.lab, access, &targets).map(Some)
        })?;
        load.at_rate(RATE);
        load.answered(RATE.into(), ANSWERED)?;
        self.load = Some(load);
        self.writes.push(writes);
        Ok(())
    }

    pub fn stop_writing(&mut self) -> Result<()> {
        if let Some(load) = self.load.take() {
            println!("the API's client: {}", load.finish()?);
        }
        Ok(())
    }

    /// That includes the writes of all earlier events.
    pub fn ensure_no_write_is_lost(&mut self) -> Result<()> {
        self.stop_writing()?;
        let listed = kubectl_retried(
            self.cluster.alive()?,
            &["get", "configmaps", "--no-headers"],
        )?;
        let stored = BTreeSet::from_iter(listed.lines().filter_map(|line| line.split(' ').next()));
        let mut names = Vec::from_iter(self.writes.iter().flat_map(|writes| writes.names()));
        println!("{} writes were acknowledged so far", names.len());
        ensure!(!names.is_empty(), "no write was acknowledged");
        names.retain(|name| !stored.contains(name.as_str()));
        ensure!(names.is_empty(), "acknowledged writes are lost: {names:?}");
        Ok(())
    }
}

/// No fault can be injected into a machine that is shutting down.
fn stays_up(host: &Host) -> bool {
    let state = host.run(["systemctl", "is-system-running"]);
    state.is_ok_and(|state| matches!(state.stdout.trim(), "starting" | "running" | "degraded"))
}

/// No fault strikes that machine, so a command outlives the loss of any node.
fn move_to_own_machine(fleet: &mut Fleet) -> Result<()> {
    const CREATED: &str = "/root/operator.yaml";
    let own = fleet.lab.host(COORDINATOR)?;
    own.install_debs(&[&fleet.packages.coordinator])?;
    fleet.quorate(&["user", "create", "alice", "--role=admin", "-o", CREATED])?;
    own.write(CONTEXT, fleet.coordinator.read(CREATED)?, 0o600)?;
    fleet.coordinator = own;
    fleet
        .nodes
        .iter()
        .try_for_each(|host| install_tools(fleet, host))
}

/// Only the faults use them.
fn install_tools(fleet: &Fleet, host: &Host) -> Result<()> {
    host.install_folder(&fleet.lab.debs(&["strace"])?)?;
    host.install_folder(&fleet.lab.debs(&["etcd-client"])?)
}
