//! Follows what a chart runs once: its Jobs, and the pods that are hooks.
//!
//! Any of them may migrate data, so one whose container runs is never interrupted, however long it takes, unless a person asks for that.

use super::{hooks, objects};
use crate::activity::{self, Task};
use crate::context::Context;
use crate::host::logs::known_secrets;
use crate::kubernetes::fields::describe_exit;
use crate::kubernetes::health::causes::{log_lines, read_pods};
use crate::kubernetes::health::pod::{
    FailureKind, PodHealth, State, current_exit, is_running, previous_exit,
};
use crate::kubernetes::health::quote_output;
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::batch::v1 as batch;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::{Activity, Code, Problem};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

/// Longer than the pause between two containers of a pod, and than a registry's hiccup.
const IDLE_GRACE: Duration = Duration::from_secs(30);
/// The time to report a failure before the order's deadline.
const DEADLINE_MARGIN: Duration = Duration::from_secs(5);
/// As `activeDeadlineSeconds`, it has passed at once.
const EXPIRED: i64 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Job,
    Pod,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    kind: Kind,
    namespace: String,
    name: String,
    is_hook: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Absent,
    /// It has not ended, and none of its containers runs.
    Idle,
    Running,
    /// It has succeeded, or is suspended.
    Done,
    Failed,
}

#[derive(Default)]
pub struct Observed {
    pub phase: Phase,
    created: Option<Timestamp>,
    pods: Vec<Pod>,
    /// Why its controller has given up.
    message: String,
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.is_hook { "hook" } else { "Job" };
        write!(f, "the {noun} {}/{}", self.namespace, self.name)
    }
}

impl Job {
    /// `None` for other objects, and for the hooks that no change runs.
    pub fn from_object(object: &Value) -> Option<Self> {
        let is_hook = hooks::is_hook(object);
        let kind = match (object["apiVersion"].as_str()?, object["kind"].as_str()?) {
            _ if is_hook && !hooks::runs_in_a_change(object) => return None,
            ("batch/v1", "Job") => Kind::Job,
            ("v1", "Pod") if is_hook => Kind::Pod,
            _ => return None,
        };
        Some(Job {
            kind,
            namespace: objects::namespace(object)?.to_owned(),
            name: object["metadata"]["name"].as_str()?.to_owned(),
            is_hook,
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn all_of(objects: &[Value]) -> Vec<Self> {
        objects.iter().filter_map(Job::from_object).collect()
    }

    fn jobs(&self, client: &Client) -> Api<batch::Job> {
        Api::namespaced(client.clone(), &self.namespace)
    }

    fn pods(&self, client: &Client) -> Api<Pod> {
        Api::namespaced(client.clone(), &self.namespace)
    }

    pub async fn observe(&self, client: &Client) -> Result<Observed, Problem> {
        let observed = match self.kind {
            Kind::Pod => self.pods(client).find(&self.name).await?.map(observe_pod),
            Kind::Job => match self.jobs(client).find(&self.name).await? {
                Some(job) => {
                    let own = format!("controller-uid={}", text(&job.metadata.uid));
                    let pods = self
                        .pods(client)
                        .list_all(&everything().labels(&own))
                        .await?;
                    Some(observe_job(job, pods))
                }
                None => None,
            },
        };
        let mut observed = observed.unwrap_or_default();
        if observed.pods.iter().any(runs) {
            observed.phase = Phase::Running;
        }
        Ok(observed)
    }

    /// Makes it fail. Helm 3 would take its deletion for a success.
    pub async fn interrupt(&self, client: &Client) -> Result<(), Problem> {
        let patch = || Ok(Some(json!({"spec": {"activeDeadlineSeconds": EXPIRED}})));
        match self.kind {
            Kind::Job => self.jobs(client).update(&self.name, |_| patch()).await?,
            Kind::Pod => self.pods(client).update(&self.name, |_| patch()).await?,
        };
        Ok(())
    }

    fn still_runs(&self) -> Problem {
        let Job {
            kind,
            namespace,
            name,
            ..
        } = self;
        let patch = format!(r#"{{"spec":{{"activeDeadlineSeconds":{EXPIRED}}}}}"#);
        Problem::new(Code::JobRunning, format!("{self} is still running")).next(format!(
            "apply again once it has ended; if it hangs, end it: kubectl -n {namespace} patch {kind:?} {name} -p '{patch}'"
        ))
    }
}

fn observe_pod(pod: Pod) -> Observed {
    // Only a kubelet ends a pod at its deadline, and this one may have no node.
    let is_interrupted = pod.spec().active_deadline_seconds == Some(EXPIRED);
    Observed {
        phase: match text(&pod.status().phase) {
            "Succeeded" => Phase::Done,
            _ if pod.has_finished() || is_interrupted => Phase::Failed,
            _ => Phase::Idle,
        },
        created: pod.metadata.creation_timestamp.timestamp(),
        message: text(&pod.status().message).to_owned(),
        pods: vec![pod],
    }
}

fn observe_job(job: batch::Job, pods: Vec<Pod>) -> Observed {
    let conditions = job.status.and_then(|it| it.conditions).unwrap_or_default();
    let holds = |wanted: &str| {
        conditions
            .iter()
            .find(|it| it.type_ == wanted && it.status == "True")
    };
    let failure = holds("Failed");
    let is_suspended = job.spec.is_some_and(|it| it.suspend == Some(true));
    let phase = if failure.is_some() {
        Phase::Failed
    } else if holds("Complete").is_some() || is_suspended {
        Phase::Done
    } else {
        Phase::Idle
    };
    Observed {
        phase,
        created: job.metadata.creation_timestamp.timestamp(),
        pods,
        message: failure
            .and_then(|it| it.message.clone())
            .unwrap_or_default(),
    }
}

fn runs(pod: &Pod) -> bool {
    // The pod of a lost node keeps its last status until that node returns.
    let deleted = pod.metadata.deletion_timestamp.timestamp();
    let is_given_up = deleted.is_some_and(|time| time < Timestamp::now() - IDLE_GRACE);
    !pod.has_finished() && !is_given_up && pod.container_statuses().any(is_running)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// It has succeeded, or does not exist.
    Over,
    Pending,
    /// It runs no container, and lacks its image or is past its timeout. Ending it interrupts nothing.
    Stuck,
    Failed,
}

/// What is known of why a Job does not succeed. Helm may delete a hook as soon as it fails, and its log with it.
#[derive(Default)]
struct Notes {
    idle_since: Option<Instant>,
    is_overdue: bool,
    /// A short time to live deletes a Job before its own failure is seen.
    last_run_has_failed: bool,
    /// The pod, the container and the number of its run that `last_lines` are from.
    crashed: Option<(String, String, i32)>,
    last_lines: Vec<String>,
    /// Why its pod does not start.
    obstacle: Option<State>,
    message: String,
}

pub struct Watch<'a> {
    context: &'a Context,
    client: Client,
    timeout: Duration,
    answered: Instant,
    next_activity: Instant,
    notes: BTreeMap<Job, Notes>,
}

impl<'a> Watch<'a> {
    pub fn new(context: &'a Context, timeout: Duration) -> Result<Self, Problem> {
        Ok(Watch {
            context,
            client: client::admin(&context.paths)?,
            timeout,
            answered: Instant::now(),
            next_activity: Instant::now(),
            notes: BTreeMap::new(),
        })
    }

    /// Fails if the order ends while the Job still runs, or the API server has not answered for the whole timeout.
    pub async fn look(&mut self, job: &Job) -> Result<Outlook, Problem> {
        let observed = match job.observe(&self.client).await {
            Ok(observed) => observed,
            Err(_) if self.answered.elapsed() < self.timeout => return Ok(Outlook::Pending),
            Err(problem) => return Err(problem),
        };
        self.answered = Instant::now();
        let notes = self.notes.entry(job.clone()).or_default();
        notes.take(&self.client, &observed).await;
        let age = observed
            .created
            .map(|created| Timestamp::now().duration_since(created));
        if observed.phase == Phase::Running && self.next_activity <= self.answered {
            self.next_activity = self.answered + activity::INTERVAL;
            self.context.progress.activity(Activity {
                seconds: age.unwrap_or_default().unsigned_abs().as_secs(),
                ..Task::AwaitJob.at(0, 0, &job.name)
            });
        }
        let is_overdue = age.is_some_and(|age| age.unsigned_abs() > self.timeout);
        let has_idled = notes
            .idle_since
            .is_some_and(|since| since.elapsed() > IDLE_GRACE);
        Ok(match observed.phase {
            Phase::Absent if notes.last_run_has_failed => Outlook::Failed,
            Phase::Absent | Phase::Done => Outlook::Over,
            Phase::Failed => Outlook::Failed,
            Phase::Idle if has_idled && (is_overdue || notes.lacks_image()) => Outlook::Stuck,
            Phase::Idle => Outlook::Pending,
            Phase::Running if self.context.time_left() < DEADLINE_MARGIN => {
                return Err(job.still_runs());
            }
            Phase::Running => {
                if is_overdue && !std::mem::replace(&mut notes.is_overdue, true) {
                    let seconds = self.timeout.as_secs();
                    self.context.warn(format!(
                        "{job} has run for more than its {seconds} s, and is awaited because it may be migrating data"
                    ));
                }
                Outlook::Pending
            }
        })
    }

    pub async fn interrupt(&mut self, job: &Job) -> Result<(), Problem> {
        job.interrupt(&self.client).await
    }

    /// Why a Job is stuck or has failed. `None` if nothing of that was seen.
    pub fn failure(&self, job: &Job) -> Option<Problem> {
        let notes = self.notes.get(job)?;
        let (code, what, lines) = match &notes.obstacle {
            _ if notes.crashed.is_some() => (
                Code::ManifestsRefused,
                "has failed",
                notes.last_lines.clone(),
            ),
            Some(State::Failing(failure)) => (
                Code::PodCannotStart,
                "cannot start",
                vec![failure.message.clone()],
            ),
            // It has not run, so it may be tried again. Its node may still be joining.
            Some(State::Unschedulable(reason)) => (
                Code::RolloutIncomplete,
                "has found no node",
                vec![reason.clone()],
            ),
            _ if notes.message.is_empty() => return None,
            _ => (
                Code::ManifestsRefused,
                "has failed",
                vec![notes.message.clone()],
            ),
        };
        let secrets = known_secrets(self.context.material.as_deref());
        let problem = Problem::new(code, format!("{job} {what}"))
            .because(quote_output(&lines, &secrets))
            .next("correct the cause, then apply the cluster file again");
        Some(problem)
    }

    /// Like [`Self::failure`], for a Job that is known not to succeed.
    pub fn known_failure(&self, job: &Job) -> Problem {
        self.failure(job).unwrap_or_else(|| {
            Problem::new(Code::RolloutIncomplete, format!("{job} has not started")).next(format!(
                "kubectl -n {} describe {:?} {}",
                job.namespace, job.kind, job.name
            ))
        })
    }
}

impl Notes {
    async fn take(&mut self, client: &Client, observed: &Observed) {
        let is_idle = observed.phase == Phase::Idle;
        self.idle_since = is_idle.then(|| self.idle_since.unwrap_or_else(Instant::now));
        match observed.phase {
            Phase::Absent => return,
            Phase::Done => return *self = Notes::default(),
            Phase::Running => self.obstacle = None,
            Phase::Failed => self.message.clone_from(&observed.message),
            Phase::Idle => {
                let pods = read_pods(client, &observed.pods).await.unwrap_or_default();
                let state = pods.into_iter().next().map(|pod: PodHealth| pod.state);
                self.obstacle = state.or(self.obstacle.take());
            }
        }
        let pods = observed.pods.iter();
        if let Some(newest) = pods.max_by_key(|pod| pod.metadata.creation_timestamp.timestamp()) {
            self.last_run_has_failed = text(&newest.status().phase) == "Failed";
            self.take_last_lines(client, newest).await;
        }
    }

    async fn take_last_lines(&mut self, client: &Client, pod: &Pod) {
        for container in pod.container_statuses() {
            let exit = current_exit(container).or(previous_exit(container));
            let Some(exit) = exit.filter(|exit| exit.exit_code != 0) else {
                continue;
            };
            let run = (
                pod.uid().unwrap_or_default(),
                container.name.clone(),
                container.restart_count,
            );
            if self.crashed.as_ref() != Some(&run) {
                let is_restarted = is_running(container);
                self.last_lines = log_lines(
                    client,
                    pod.namespace_name(),
                    pod.name(),
                    &container.name,
                    is_restarted,
                )
                .await;
                self.last_lines.push(describe_exit(exit));
                self.crashed = Some(run);
            }
            return;
        }
    }

    fn lacks_image(&self) -> bool {
        matches!(&self.obstacle, Some(State::Failing(failure)) if failure.kind == FailureKind::Image)
    }
}
