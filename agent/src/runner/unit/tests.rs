//! Tests the launcher against a fake systemd whose units are tasks that run the real `execute`.

use super::*;
use crate::context::Outcome;
use crate::context::Progress;
use crate::host::files::write_atomic;
use crate::runner::executor::Execute;
use crate::state::journal::{Entry, Journal, path_of};
use crate::state::order_id::is_order_id;
use crate::testing::context::FakeArtifacts;
use crate::testing::fake_coordinator::soon;
use crate::testing::fixtures::node_named;
use crate::testing::temp_root::temp_paths;
use quorate_proto::v1::agent_message::Message;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, Install, JoinMaterial, Order, OrderStatus};
use std::sync::atomic::{AtomicBool, Ordering};

const ID: &str = "01JD0000000000000000000001";

/// What the fake unit does.
#[derive(Clone, Copy, PartialEq)]
enum Behavior {
    Works,
    /// Killed before it wrote a result.
    Dies,
    DoesNotStart,
}

struct FakeSystemd {
    behavior: Behavior,
    executor: Arc<Executor>,
    active: Arc<AtomicBool>,
}

#[tonic::async_trait]
impl Units for FakeSystemd {
    async fn start(&self, unit: &str, order: &Order) -> Result<(), Problem> {
        assert_eq!(unit, "u");
        assert!(is_order_id(&order.id));
        if self.behavior == Behavior::DoesNotStart {
            return Err(Problem::new(Code::ToolFailed, "no such bus"));
        }
        self.active.store(true, Ordering::SeqCst);
        let executor = self.executor.clone();
        let active = self.active.clone();
        let behavior = self.behavior;
        let id = order.id.clone();
        tokio::spawn(async move {
            if behavior == Behavior::Works {
                execute(&executor, &id).await.expect("recorded");
            }
            active.store(false, Ordering::SeqCst);
        });
        Ok(())
    }

    async fn is_active(&self, _unit: &str) -> Result<bool, Problem> {
        Ok(self.active.load(Ordering::SeqCst))
    }

    async fn verdict(&self, _unit: &str) -> String {
        "oom-kill".to_owned()
    }
}

struct Fixture {
    _folder: tempfile::TempDir,
    paths: Paths,
    outbox: Arc<Outbox>,
    executor: Arc<Executor>,
    job: Job,
}

fn fixture() -> Fixture {
    let (folder, paths) = temp_paths();
    let execute: Execute = Arc::new(|context| {
        Box::pin(async move {
            context.say("one");
            context.say("two");
            let mut outcome = Outcome::done();
            if let Some(material) = &context.material {
                outcome.result.ca_pem = format!("{} bytes", material.token.len());
            }
            Ok(outcome)
        })
    });
    let order = Order {
        id: ID.to_owned(),
        timeout_seconds: 20,
        action: Some(Action::Install(Install::default())),
        ..Order::default()
    };
    let mut journal = Journal::open(&paths).expect("journal").journal;
    journal.accept(order.clone(), false).expect("accepted");
    journal.set_running(ID, "u").expect("running");
    let executor = Arc::new(Executor {
        paths: paths.clone(),
        execute,
        artifacts: Arc::new(FakeArtifacts::of(&[])),
    });
    Fixture {
        _folder: folder,
        paths,
        outbox: Arc::default(),
        executor,
        job: Job {
            order,
            unit: "u".to_owned(),
        },
    }
}

impl Fixture {
    fn launcher(&self, behavior: Behavior) -> UnitLauncher<FakeSystemd> {
        UnitLauncher {
            paths: self.paths.clone(),
            units: FakeSystemd {
                behavior,
                executor: self.executor.clone(),
                active: Arc::default(),
            },
            outbox: self.outbox.clone(),
        }
    }

    async fn run(&self, behavior: Behavior) -> JobOutcome {
        soon("the end", self.launcher(behavior).run(&self.job)).await
    }

    fn lines(&self) -> Vec<(u64, String)> {
        let (messages, _) = self.outbox.take(usize::MAX);
        let line = |message| {
            let Message::Progress(progress) = message else {
                return None;
            };
            Some((progress.sequence, progress.line))
        };
        messages.into_iter().filter_map(line).collect()
    }
}

fn status(ending: &JobOutcome) -> Option<OrderStatus> {
    match ending {
        JobOutcome::Finished(result, _) => Some(result.status()),
        JobOutcome::NotStarted(_) | JobOutcome::Lost(_) => None,
    }
}

#[tokio::test]
async fn a_unit_reports_its_progress_and_result() {
    let fixture = fixture();
    let ending = fixture.run(Behavior::Works).await;
    assert_eq!(status(&ending), Some(OrderStatus::Succeeded));
    let expected = [(1, "one".to_owned()), (2, "two".to_owned())];
    assert_eq!(fixture.lines(), expected);
}

#[tokio::test]
async fn secrets_are_read_once_and_never_stored() {
    let fixture = fixture();
    let material = JoinMaterial {
        token: "very-secret".to_owned(),
        ..JoinMaterial::default()
    };
    let bytes = prost::Message::encode_to_vec(&material);
    sealed::put(&fixture.paths, ID, &bytes).expect("put");
    let ending = fixture.run(Behavior::Works).await;
    let JobOutcome::Finished(result, None) = ending else {
        panic!("no result");
    };
    assert_eq!(result.ca_pem, "11 bytes");
    assert!(!sealed::exists(&fixture.paths, ID));
    let record = std::fs::read(path_of(&fixture.paths.journal(), ID)).expect("record");
    assert!(!String::from_utf8_lossy(&record).contains("very-secret"));
}

#[tokio::test]
async fn a_unit_that_dies_is_noticed_with_its_cause() {
    let mut fixture = fixture();
    fixture.job.order.node = Some(node_named("cp1"));
    let ending = fixture.run(Behavior::Dies).await;
    let JobOutcome::Lost(problem) = ending else {
        panic!("not lost");
    };
    assert_eq!(
        problem.cause,
        "systemd reports the unit's result as oom-kill"
    );
    assert_eq!(problem.next, "quorate logs cp1");
}

#[tokio::test]
async fn a_unit_that_does_not_start_had_no_effect() {
    let fixture = fixture();
    let ending = fixture.run(Behavior::DoesNotStart).await;
    assert!(matches!(ending, JobOutcome::NotStarted(_)));
}

#[tokio::test]
async fn a_restarted_agent_gets_the_result_and_all_progress() {
    let fixture = fixture();
    let launcher = fixture.launcher(Behavior::Works);
    launcher.units.active.store(true, Ordering::SeqCst);
    // The unit keeps running while the agent is down, and writes one line before the agent restarts.
    FileProgress::create(&fixture.paths, ID)
        .expect("created")
        .line("before");
    let unit = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        execute(&fixture.executor, ID).await.expect("recorded");
    };
    let (ending, ()) = soon("the end", async {
        tokio::join!(launcher.attach(&fixture.job), unit)
    })
    .await;
    assert_eq!(status(&ending), Some(OrderStatus::Succeeded));
    let lines: Vec<String> = fixture.lines().into_iter().map(|(_, line)| line).collect();
    assert_eq!(lines, ["before", "one", "two"]);
}

#[tokio::test]
async fn a_result_written_while_the_agent_was_down_is_found() {
    let fixture = fixture();
    execute(&fixture.executor, ID).await.expect("recorded");
    let ending = soon(
        "the end",
        fixture.launcher(Behavior::Works).attach(&fixture.job),
    )
    .await;
    assert_eq!(status(&ending), Some(OrderStatus::Succeeded));
}

#[tokio::test]
async fn only_started_orders_are_executed() {
    let fixture = fixture();
    let refusal = async |id: &str| execute(&fixture.executor, id).await.expect_err(id);
    let absent = refusal("01JD0000000000000000000009").await;
    assert_eq!(absent.cause, "the order is not in the journal");
    assert_eq!(refusal("../marks").await.code, "order-unknown");
    execute(&fixture.executor, ID)
        .await
        .expect("the first time");
    assert_eq!(refusal(ID).await.cause, "the order has already finished");
    let accepted = Entry::new(fixture.job.order.clone(), State::Accepted);
    let bytes = serde_json::to_vec(&accepted).expect("bytes");
    write_atomic(&path_of(&fixture.paths.journal(), ID), &bytes, 0o600).expect("written");
    assert_eq!(refusal(ID).await.cause, "the agent has not started it");
}
