//! An agent on a simulated machine. Its runner, journal and inbox are real and use a folder in memory. The network, the execution of orders
//! and the reports are simulated.

mod orders;

use super::World;
use super::failover::is_newer_coordinator;
use super::host::Machine;
use super::network::{InFlight, Reader};
use orders::Worker;
use quorate_agent::link::Handler;
use quorate_agent::link::backoff::{AttemptEnd, Backoff};
use quorate_agent::link::outbox::Outbox;
use quorate_agent::paths::Paths;
use quorate_agent::runner::{Job, JobOutcome, Launcher, Runner, Settings, sealed};
use quorate_agent::state::journal;
use quorate_agent::state::journal::{Entry, State as Recorded};
use quorate_proto::limits::{HEARTBEAT_SECONDS, IDLE_REPORT_MS};
use quorate_proto::v1::agent_message::Message as Ours;
use quorate_proto::v1::coordinator_message::Message as Theirs;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// The number of messages taken from the outbox at once, as in a real session.
const READY: usize = 16;
/// Unacknowledged results are sent again after this many heartbeats.
const RESEND_HEARTBEATS: u64 = 2;

/// One process of an agent.
#[derive(Clone)]
struct Process {
    world: Arc<World>,
    name: String,
    boot: u64,
    incarnation: u64,
    paths: Paths,
}

/// Starts the agent's process, unless it runs already.
pub fn start(world: &Arc<World>, name: &str) {
    if world.machine(name, |it| !it.alive || it.agent.is_some()) {
        return;
    }
    world.machine(name, |it| it.incarnation += 1);
    let process = Process {
        world: Arc::clone(world),
        name: name.to_owned(),
        boot: world.machine(name, |it| it.boot),
        incarnation: world.machine(name, |it| it.incarnation),
        paths: world.paths(name),
    };
    let task = tokio::spawn(run(process)).abort_handle();
    world.machine(name, |it| it.agent = Some(task));
}

/// The model's report of the node.
fn observe(process: &Process, sequence: u64, pace: &Pace) -> NodeReport {
    process.world.settle();
    let mut state = process.world.lock();
    // The checks must know of every server that a report shows, even if it serves only between two of their samples.
    state.api_servers();
    let model = &state.model;
    let mut report = model.report(&process.name, pace);
    report.sequence = sequence;
    let machine = &model.nodes[&process.name];
    report.isolation = machine.fence.view();
    for life in report.kube.iter_mut().flat_map(|kube| &mut kube.lives) {
        life.unheard_ms = Some(machine.fence.unheard_ms(&life.name, model.now_ms));
    }
    if let Some(kube) = report.kube.as_mut().filter(|kube| kube.api_ready) {
        kube.addons.extend(state.application.finding());
    }
    report.host.get_or_insert_default().addresses = vec![machine.address.clone()];
    // HAProxy checks the health of API servers.
    let views = report
        .load_balancer
        .iter_mut()
        .chain(&mut report.local_proxy);
    for backend in views.flat_map(|it| &mut it.backends) {
        let has_kubelet = model.nodes[&backend.name].kubeadm.kubelet.is_some();
        backend.up = !has_kubelet || model.api_ready(&backend.name);
    }
    report
}

async fn run(process: Process) {
    let outbox = Arc::new(Outbox::default());
    process.machine(|it| it.outbox = Arc::clone(&outbox));
    backdate_journal(&process);
    let seen = process.clone();
    let settings = Settings {
        isolation: Arc::new(quorate_agent::isolation::Isolation::new(
            process.paths.clone(),
        )),
        paths: process.paths.clone(),
        node_id: process.name.clone(),
        node_name: process.name.clone(),
        short: Arc::new(InProcess(process.clone())),
        units: Arc::new(Units(process.clone())),
        observe: Arc::new(move |sequence, pace, _| {
            let process = seen.clone();
            Box::pin(async move {
                process.world.sleep(5, 40).await;
                observe(&process, sequence, &pace)
            })
        }),
        announced: watch::Sender::default(),
        on_change: Box::new(|_| {}),
    };
    let runner = match Runner::start(settings, Arc::clone(&outbox)).await {
        Ok(runner) => runner,
        Err(problem) => {
            return process
                .world
                .violated(format!("the agent does not start: {problem}"));
        }
    };
    let mut backoff = Backoff::default();
    let mut at = 0;
    loop {
        let mut ended = AttemptEnd::default();
        if process.world.reaches(&process.name, at) {
            let began = Instant::now();
            session(&process, at, &runner, &outbox).await;
            ended.lasted = Some(began.elapsed());
        }
        at = (at + 1) % process.world.addresses;
        let random = process.world.lock().random.between(0, 1_000);
        let wait = backoff.next(ended, random as f64 / 1_000.0);
        tokio::time::sleep(wait.max(Duration::from_millis(10))).await;
    }
}

/// The journal uses the wall clock, which does not follow virtual time. This moves its timestamps back by the simulated time.
fn backdate_journal(process: &Process) {
    let now = process.world.now_ms();
    let unfinished = journal::unfinished(&process.paths).unwrap_or_default();
    for id in unfinished {
        let came = process.machine(|it| it.accepted.get(&id).copied());
        let (Some(came), Ok(Some(mut entry))) = (came, journal::read(&process.paths, &id)) else {
            continue;
        };
        entry.at =
            quorate_agent::host::clock::now_ms() - i64::try_from(now - came).unwrap_or_default();
        let file = journal::path_of(&process.paths.journal(), &id);
        if let Ok(bytes) = serde_json::to_vec(&entry) {
            let _ = std::fs::write(file, bytes);
        }
    }
}

/// Runs one session by the real agent's rules.
async fn session(process: &Process, at: usize, runner: &Arc<Runner>, outbox: &Arc<Outbox>) {
    let world = &process.world;
    tokio::time::sleep(world.latency() * 3).await;
    if !world.reaches(&process.name, at) {
        return;
    }
    let hello = runner.hello();
    let Some((number, reader)) = world.open(&process.name, at, &hello).await else {
        return;
    };
    let (sender, from) = mpsc::unbounded_channel();
    tokio::spawn(Arc::clone(world).listen(process.name.clone(), (at, number), from));
    let mut line = Line {
        at,
        sender,
        reader,
        last: Instant::now(),
    };
    let first = line.reader.recv().await;
    let Some(Theirs::Welcome(welcome)) = line.arrive(process, first).await else {
        return;
    };
    if runner.welcome(&welcome).is_err() {
        return;
    }
    check_epoch(process, welcome.epoch);
    if is_newer_coordinator(hello.highest_epoch, welcome.epoch) {
        let world = Arc::clone(world);
        let name = process.name.clone();
        tokio::spawn(world.notify_others(name, at, welcome.epoch));
    }
    outbox.open();
    resend_results(runner, outbox);
    let served = serve(process, runner, outbox, &mut line);
    let _ = tokio::time::timeout(world.lifetime(), served).await;
    outbox.close();
}

/// Checks that an agent never accepts a lower epoch than it has accepted before.
fn check_epoch(process: &Process, epoch: u64) {
    let before = process.machine(|it| std::mem::replace(&mut it.epoch, epoch));
    if epoch < before {
        process.world.violated(format!(
            "{} accepts epoch {epoch:x} after {before:x}",
            process.name
        ));
    }
}

struct Line {
    at: usize,
    sender: mpsc::UnboundedSender<InFlight<Ours>>,
    reader: Reader,
    last: Instant,
}

impl Line {
    fn send(&mut self, world: &World, message: Ours) {
        self.last = self.last.max(Instant::now() + world.latency());
        let _ = self.sender.send(InFlight(self.last, message));
    }

    /// Waits until a received message has arrived. Returns `None` once the session has ended.
    async fn arrive(
        &self,
        process: &Process,
        received: Option<InFlight<Theirs>>,
    ) -> Option<Theirs> {
        let InFlight(arrival, message) = received?;
        tokio::time::sleep_until(arrival).await;
        (process.world.passes(&process.name, self.at).await).then_some(message)
    }
}

async fn serve(process: &Process, runner: &Arc<Runner>, outbox: &Arc<Outbox>, line: &mut Line) {
    let mut pace = Pace {
        report_ms: IDLE_REPORT_MS,
        ..Pace::default()
    };
    let usual_beat = Duration::from_secs(HEARTBEAT_SECONDS.into());
    let mut beat = usual_beat;
    let mut beats = 0;
    let mut reports = 0;
    let mut next_beat = Instant::now() + beat;
    let mut next_report = Instant::now();
    loop {
        let mut report = false;
        tokio::select! {
            biased;
            received = line.reader.recv() => {
                match line.arrive(process, received).await {
                    Some(Theirs::Delivery(delivery)) => deliver(process, runner, *delivery),
                    Some(Theirs::Acknowledge(done)) => runner.acknowledge(&done.id),
                    Some(Theirs::Pace(asked)) => {
                        beat = match asked.heartbeat_ms {
                            0 => usual_beat,
                            ms => Duration::from_millis(ms.into()),
                        };
                        (next_report, next_beat) = (Instant::now(), next_beat.min(Instant::now() + beat));
                        if asked.isolation.is_some() {
                            process.machine(|it| it.fence.terms.clone_from(&asked.isolation));
                        }
                        pace = asked;
                    }
                    Some(Theirs::Cancel(order)) => process.machine(|machine| machine.cancelled.extend([order.id])),
                    Some(Theirs::Goodbye(_)) | None => return,
                    Some(Theirs::Welcome(_) | Theirs::Heard(_) | Theirs::LogQuery(_) | Theirs::Pulse(_)) => {}
                }
            }
            () = outbox.changed() => {
                let (messages, asked) = outbox.take(READY);
                for mut message in messages {
                    if let Ours::Done(done) = &mut message {
                        done.report = reports + 1;
                    }
                    line.send(&process.world, message);
                }
                report = asked;
            }
            () = tokio::time::sleep_until(next_report) => report = true,
            () = tokio::time::sleep_until(next_beat) => {
                beats += 1;
                next_beat += beat;
                let unix_ms = process.world.now_ms().cast_signed();
                line.send(&process.world, Ours::Heartbeat(Heartbeat { sequence: beats, unix_ms }));
                if beats % RESEND_HEARTBEATS == 0 {
                    resend_results(runner, outbox);
                }
            }
        }
        if report {
            reports += 1;
            let report = runner.report(reports, pace.clone(), false).await;
            line.send(&process.world, Ours::Report(Box::new(report)));
            let least_ms =
                process.world.lock().least_report_ms * u32::from(pace.suspects.is_empty());
            next_report =
                Instant::now() + Duration::from_millis(pace.report_ms.max(least_ms).into());
        }
    }
}

fn resend_results(runner: &Arc<Runner>, outbox: &Arc<Outbox>) {
    for result in runner.unacknowledged() {
        outbox.done(OrderDone::from(result));
    }
}

fn deliver(process: &Process, runner: &Arc<Runner>, delivery: Delivery) {
    if let Some(order) = &delivery.order {
        let now = process.world.now_ms();
        process.machine(|it| *it.accepted.entry(order.id.clone()).or_insert(now));
    }
    runner.deliver(delivery);
}

/// Runs orders inside the agent, so that they die with it.
struct InProcess(Process);

#[tonic::async_trait]
impl Launcher for InProcess {
    async fn run(&self, job: &Job) -> JobOutcome {
        let process = &self.0;
        let material = match sealed::take(&process.paths, &job.order.id) {
            Ok(material) => material,
            Err(problem) => return JobOutcome::NotStarted(problem),
        };
        let worker = process.worker(Some(process.incarnation));
        match worker.run(&job.order, material).await {
            Some((result, material)) => {
                JobOutcome::Finished(Box::new(result), material.map(Box::new))
            }
            None => std::future::pending().await,
        }
    }

    async fn attach(&self, job: &Job) -> JobOutcome {
        self.run(job).await
    }

    async fn is_active(&self, _: &str) -> bool {
        false
    }
}

/// Runs orders in transient units, which survive the agent and die with the host.
struct Units(Process);

impl Process {
    fn worker(&self, incarnation: Option<u64>) -> Worker {
        Worker {
            world: Arc::clone(&self.world),
            name: self.name.clone(),
            boot: self.boot,
            incarnation,
        }
    }

    fn machine<T>(&self, with: impl FnOnce(&mut Machine) -> T) -> T {
        self.world.machine(&self.name, with)
    }

    fn runs(&self, unit: &str) -> bool {
        self.machine(|it| it.boot == self.boot && it.units.contains(unit))
    }

    fn is_dead(&self) -> bool {
        self.machine(|it| it.incarnation != self.incarnation)
    }

    fn end_unit(&self, unit: &str) {
        self.machine(|machine| {
            if machine.boot == self.boot {
                machine.units.remove(unit);
                machine.units_changed.notify_waiters();
            }
        });
    }

    /// Waits for the unit to end, as the agent does, and reads its result from the journal.
    async fn end(&self, job: &Job) -> JobOutcome {
        let changed = self.machine(|it| Arc::clone(&it.units_changed));
        while self.runs(&job.unit) {
            changed.notified().await;
        }
        if self.is_dead() {
            return std::future::pending().await;
        }
        match journal::read(&self.paths, &job.order.id) {
            Ok(Some(Entry {
                state: Recorded::Finished { result },
                ..
            })) => JobOutcome::Finished(result, None),
            Ok(_) | Err(_) => JobOutcome::Lost(Problem::new(Code::OrderInterrupted, "no result")),
        }
    }
}

#[tonic::async_trait]
impl Launcher for Units {
    async fn run(&self, job: &Job) -> JobOutcome {
        let process = self.0.clone();
        if process.is_dead() {
            return std::future::pending().await;
        }
        process.machine(|it| it.units.insert(job.unit.clone()));
        tokio::spawn(unit(process, job.order.id.clone(), job.unit.clone()));
        self.0.end(job).await
    }

    async fn attach(&self, job: &Job) -> JobOutcome {
        self.0.end(job).await
    }

    async fn is_active(&self, unit: &str) -> bool {
        self.0.runs(unit)
    }
}

/// The unit's process, which does what `quorate-agent execute` does.
async fn unit(process: Process, id: String, unit: String) {
    let entry = match journal::read(&process.paths, &id) {
        Ok(Some(entry)) if matches!(entry.state, Recorded::Running { .. }) => entry,
        Ok(_) | Err(_) => return process.end_unit(&unit),
    };
    let worker = process.worker(None);
    let material = sealed::take(&process.paths, &id).ok().flatten();
    let Some((result, _)) = worker.run(&entry.order, material).await else {
        return; // the machine died
    };
    if worker.is_alive() {
        if let Err(problem) = journal::write_result(&process.paths, &entry, result) {
            process
                .world
                .violated(format!("the result cannot be written: {problem}"));
        }
        process.end_unit(&unit);
    }
}
