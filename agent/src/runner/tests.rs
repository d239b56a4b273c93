//! Tests the runner and the link together over real mTLS, with scripted orders.

mod delivery;
mod logs;
mod running;
mod session;
mod takeover;

use super::executor::{Execute, Executor};
use super::in_process::InProcess;
use super::*;
use crate::context::{Context, Done, Outcome};
use crate::link::Link;
use crate::link::dial::Dialer;
use crate::state::journal;
use crate::testing::context::FakeArtifacts;
use crate::testing::fake_coordinator::{self, Answers, Coordinator, Session, soon};
use crate::testing::fixtures::{cluster_with_id, order_id as id};
use quorate_pki::Ca;
use quorate_proto::v1::agent_message::Message as FromAgent;
use quorate_proto::v1::coordinator_message::Message as ToAgent;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    DeleteNode, DialCount, Endpoint, EndpointView, ExportJoinMaterial, Install, JoinWorker, Pace,
};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Counts the orders that it runs, and blocks an installation until `go` is notified.
#[derive(Default)]
struct Script {
    runs: AtomicU32,
    go: Notify,
}

impl Script {
    fn runs(&self) -> u32 {
        self.runs.load(Ordering::SeqCst)
    }

    async fn run(&self, context: Context) -> Done {
        self.runs.fetch_add(1, Ordering::SeqCst);
        context.say("at work");
        let mut outcome = Outcome::done();
        match context.order.action.as_ref() {
            Some(Action::Install(install)) if install.digest == "wait" => self.go.notified().await,
            Some(Action::Install(install)) if install.digest == "panic" => panic!("on purpose"),
            Some(Action::Install(install)) if install.digest == "hang" => {
                std::future::pending().await
            }
            Some(Action::FinishMember(_)) => std::future::pending().await,
            Some(Action::AddMember(_)) => self.go.notified().await,
            Some(Action::JoinWorker(_)) => {
                outcome.result.ca_pem = context.material()?.token.clone();
            }
            Some(Action::ExportJoinMaterial(_)) => {
                outcome.sealed = Some(JoinMaterial {
                    token: format!("secret {}", self.runs()),
                    ..JoinMaterial::default()
                });
            }
            Some(_) | None => {}
        }
        Ok(outcome)
    }
}

struct Node {
    folder: tempfile::TempDir,
    ca: Arc<Ca>,
    script: Arc<Script>,
    endpoints: Vec<String>,
}

struct Agent {
    stop: CancellationToken,
    redial: watch::Sender<()>,
    link: JoinHandle<()>,
    runner: Arc<Runner>,
    states: Arc<Mutex<Vec<LinkState>>>,
}

impl Node {
    async fn new() -> (Node, Coordinator) {
        let coordinator = Coordinator::start(Answers::default()).await;
        let node = Node {
            folder: tempfile::tempdir().expect("folder"),
            ca: coordinator.ca.clone(),
            script: Arc::default(),
            endpoints: vec![coordinator.endpoint.clone()],
        };
        (node, coordinator)
    }

    fn paths(&self) -> Paths {
        Paths::under(self.folder.path())
    }

    async fn start(&self) -> Agent {
        let endpoints: Vec<&str> = self.endpoints.iter().map(String::as_str).collect();
        let identity = fake_coordinator::agent_identity(&self.ca, "n1", &endpoints);
        let paths = self.paths();
        let script = self.script.clone();
        let execute: Execute = Arc::new(move |context| {
            let script = script.clone();
            Box::pin(async move { script.run(context).await })
        });
        let outbox = Arc::new(Outbox::default());
        let executor = Arc::new(Executor {
            paths: paths.clone(),
            execute,
            artifacts: Arc::new(FakeArtifacts::of(&[])),
        });
        let states: Arc<Mutex<Vec<LinkState>>> = Arc::default();
        let seen = states.clone();
        let in_process = Arc::new(InProcess {
            executor,
            outbox: outbox.clone(),
        });
        let settings = Settings {
            isolation: Arc::new(crate::isolation::Isolation::new(paths.clone())),
            paths,
            node_id: "n1".to_owned(),
            node_name: "n1".to_owned(),
            short: in_process.clone(),
            units: in_process,
            observe: Arc::new(|sequence, pace, changed| {
                Box::pin(async move {
                    if changed == Changed::Nothing && pace.watch.iter().any(|it| it.host == "slow")
                    {
                        std::future::pending::<()>().await;
                    }
                    // The report echoes the endpoints that the agent was asked to watch.
                    let dials = pace.watch.into_iter().map(|endpoint| DialCount {
                        endpoint: Some(endpoint),
                        ..DialCount::default()
                    });
                    NodeReport {
                        sequence,
                        endpoint: Some(EndpointView {
                            dials: dials.collect(),
                            ..EndpointView::default()
                        }),
                        ..NodeReport::default()
                    }
                })
            }),
            announced: watch::Sender::default(),
            on_change: Box::new(move |state| seen.lock().expect("lock").push(state.clone())),
        };
        let runner = Runner::start(settings, outbox.clone())
            .await
            .expect("started");
        let (redial, redial_here) = watch::channel(());
        let link = Link {
            dialer: Dialer::fixed(identity.material),
            endpoints: identity.endpoints,
            handler: runner.clone(),
            outbox,
            redial: redial_here,
            logs: Some(self.paths()),
        };
        let stop = CancellationToken::new();
        Agent {
            link: tokio::spawn(link.run(stop.clone())),
            stop,
            redial,
            runner,
            states,
        }
    }
}

impl Agent {
    async fn stop(self) {
        self.stop.cancel();
        soon("the end", self.link).await.expect("no panic");
    }

    /// Stops the agent without a goodbye, as a crash would.
    async fn kill(self) {
        self.link.abort();
        let _ = self.link.await;
    }

    /// The code of each disconnection, and the delay that followed it.
    fn disconnections(&self) -> (Vec<String>, Vec<Duration>) {
        let states = self.states.lock().expect("lock");
        let ended = |state: &LinkState| match state {
            LinkState::Disconnected { problem, again_in } => {
                Some((problem.code.clone(), *again_in))
            }
            LinkState::Connected { .. } => None,
        };
        states.iter().filter_map(ended).unzip()
    }

    fn problems(&self) -> Vec<String> {
        self.disconnections().0
    }
}

fn order(number: u32, action: Action) -> Order {
    Order {
        id: id(number),
        generation: 1,
        epoch: 1,
        timeout_seconds: 60,
        cluster: Some(cluster_with_id("c1")),
        action: Some(action),
        ..Order::default()
    }
}

/// An order that runs in the agent's process.
fn short(number: u32) -> Order {
    order(number, Action::DeleteNode(DeleteNode::default()))
}

fn short_at_epoch(number: u32, epoch: u64) -> Order {
    Order {
        epoch,
        ..short(number)
    }
}

fn join(number: u32) -> Order {
    order(number, Action::JoinWorker(JoinWorker::default()))
}

fn export(number: u32) -> Order {
    let export = ExportJoinMaterial::default();
    order(number, Action::ExportJoinMaterial(export))
}

/// An installation that never finishes and times out after a second.
fn hanging(number: u32) -> Order {
    Order {
        timeout_seconds: 1,
        ..install(number, "hang")
    }
}

fn install(number: u32, how: &str) -> Order {
    let install = Install {
        digest: how.to_owned(),
        ..Install::default()
    };
    order(number, Action::Install(install))
}

fn status(done: &OrderDone) -> OrderStatus {
    done.result
        .as_ref()
        .map(OrderResult::status)
        .expect("result")
}

fn code(done: &OrderDone) -> String {
    let problem = done
        .result
        .as_ref()
        .and_then(|result| result.problem.clone());
    problem.map(|problem| problem.code).unwrap_or_default()
}

async fn expect_result(session: &mut Session, expected: OrderStatus, expected_code: &str) {
    let done = session.done().await;
    assert_eq!((status(&done), &*code(&done)), (expected, expected_code));
}

/// Waits for the next message of one kind and returns its payload, or `None` if the session ends first.
macro_rules! next_message {
    ($session:ident, $kind:ident) => {{
        let pick = |message| {
            let FromAgent::$kind(payload) = message else {
                return None;
            };
            Some(payload)
        };
        $session.next(pick).await
    }};
}

async fn accepted(session: &mut Session) -> String {
    next_message!(session, Accepted).expect("accepted").id
}

async fn accepts_nothing(session: &mut Session) -> bool {
    next_message!(session, Accepted).is_none()
}

async fn log_reply(session: &mut Session) -> v1::LogReply {
    *next_message!(session, LogReply).expect("a reply")
}

async fn beat(session: &mut Session) -> Option<u64> {
    next_message!(session, Heartbeat).map(|beat| beat.sequence)
}

async fn report(session: &mut Session) -> Option<u64> {
    next_message!(session, Report).map(|report| report.sequence)
}

async fn progress(session: &mut Session) -> Option<(u64, String)> {
    next_message!(session, Progress).map(|progress| (progress.sequence, progress.line))
}

async fn goodbye(session: &mut Session) -> Option<String> {
    next_message!(session, Goodbye).map(|goodbye| goodbye.reason)
}

async fn welcomed(coordinator: &mut Coordinator, epoch: u64) -> Session {
    let session = coordinator.session().await;
    session.welcome(epoch, &[]).await;
    session
}

/// Starts an agent and welcomes its first session at epoch 1.
async fn connected() -> (Node, Coordinator, Agent, Session) {
    let (node, mut coordinator) = Node::new().await;
    let agent = node.start().await;
    let session = welcomed(&mut coordinator, 1).await;
    (node, coordinator, agent, session)
}

/// Skips results until that of the given order arrives.
async fn wait_for_result(session: &mut Session, number: u32) {
    while session.done().await.result.map(|r| r.id) != Some(id(number)) {}
}

/// Asks for frequent reports on one endpoint, and returns that endpoint.
async fn watch_endpoint(session: &Session, host: &str) -> Endpoint {
    let endpoint = Endpoint::new(host, 6443);
    let pace = Pace {
        report_ms: 100,
        watch: vec![endpoint.clone()],
        ..Pace::default()
    };
    session.send(ToAgent::Pace(pace)).await;
    endpoint
}
