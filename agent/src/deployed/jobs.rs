//! Follows what a chart runs once: its Jobs, and the pods that are hooks.
//!
//! Any of them may migrate data, so one whose container runs is never interrupted, however long it takes, unless a person asks for that.

use super::{POLL, hooks, objects};
use crate::activity::{self, Task};
use crate::context::Context;
use crate::host::logs::known_secrets;
use crate::json::lenient_structs;
use crate::kubernetes::api::{Api, percent_encode};
use crate::kubernetes::health::pod::{FailureKind, PodHealth, State};
use crate::kubernetes::health::quote_output;
use crate::kubernetes::health::workload::{log_lines, read_pods};
use crate::kubernetes::types::{self, ConditionStatus, ConditionType, Conditions, Metadata, Pod};
use jiff::Timestamp;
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
const EXPIRED: u64 = 1;

lenient_structs! {
    struct JobObject { metadata: Metadata, spec: JobSpec, status: JobStatus }
    struct JobSpec { suspend: bool }
    struct JobStatus { conditions: Conditions }
}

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Absent,
    /// It has not ended, and none of its containers runs.
    Idle,
    Running,
    /// It has succeeded, or is suspended.
    Done,
    Failed,
}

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

    pub fn all_of(objects: &[Value]) -> Vec<Self> {
        objects.iter().filter_map(Job::from_object).collect()
    }

    fn path(&self) -> String {
        let namespace = percent_encode(&self.namespace);
        let name = percent_encode(&self.name);
        match self.kind {
            Kind::Job => format!("/apis/batch/v1/namespaces/{namespace}/jobs/{name}"),
            Kind::Pod => format!("/api/v1/namespaces/{namespace}/pods/{name}"),
        }
    }

    pub async fn observe(&self, api: &mut Api) -> Result<Observed, Problem> {
        let mut observed = match (self.kind, api.get::<Value>(&self.path()).await?) {
            (_, None) => Observed {
                phase: Phase::Absent,
                created: None,
                pods: Vec::new(),
                message: String::new(),
            },
            (Kind::Pod, Some(pod)) => observe_pod(pod.into()),
            (Kind::Job, Some(job)) => observe_job(api, job.into()).await?,
        };
        if observed.pods.iter().any(runs) {
            observed.phase = Phase::Running;
        }
        Ok(observed)
    }

    /// Makes it fail. Helm 3 would take its deletion for a success.
    pub async fn interrupt(&self, api: &mut Api) -> Result<(), Problem> {
        let patch = |_: &Value| Ok(Some(json!({"spec": {"activeDeadlineSeconds": EXPIRED}})));
        api.update(&self.path(), patch).await.map(drop)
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
    let is_interrupted = pod.spec.active_deadline_seconds == Some(EXPIRED);
    Observed {
        phase: match pod.status.phase {
            types::Phase::Succeeded => Phase::Done,
            types::Phase::Unfinished if !is_interrupted => Phase::Idle,
            types::Phase::Unfinished | types::Phase::Failed => Phase::Failed,
        },
        created: pod.metadata.creation_timestamp,
        message: pod.status.message.clone(),
        pods: vec![pod],
    }
}

async fn observe_job(api: &mut Api, job: JobObject) -> Result<Observed, Problem> {
    let Metadata { namespace, uid, .. } = &job.metadata;
    let path = format!("/api/v1/namespaces/{namespace}/pods?labelSelector=controller-uid%3D{uid}");
    let holds = |wanted| {
        let condition = job.status.conditions.get(wanted);
        condition.filter(|condition| condition.status == ConditionStatus::True)
    };
    let failure = holds(ConditionType::Failed);
    let phase = if failure.is_some() {
        Phase::Failed
    } else if holds(ConditionType::Complete).is_some() || job.spec.suspend {
        Phase::Done
    } else {
        Phase::Idle
    };
    Ok(Observed {
        phase,
        created: job.metadata.creation_timestamp,
        pods: api.list(&path).await?,
        message: failure
            .map(|failure| failure.message.clone())
            .unwrap_or_default(),
    })
}

fn runs(pod: &Pod) -> bool {
    // The pod of a lost node keeps its last status until that node returns.
    let deleted: Option<Timestamp> = pod
        .metadata
        .deletion_timestamp
        .as_ref()
        .and_then(|time| time.parse().ok());
    let is_given_up = deleted.is_some_and(|time| time < Timestamp::now() - IDLE_GRACE);
    let mut containers = pod.status.containers();
    !pod.has_finished()
        && !is_given_up
        && containers.any(|container| container.state.running.is_some())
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
    crashed: Option<(String, String, u64)>,
    last_lines: Vec<String>,
    /// Why its pod does not start.
    obstacle: Option<State>,
    message: String,
}

pub struct Watch<'a> {
    context: &'a Context,
    api: Api,
    timeout: Duration,
    answered: Instant,
    next_activity: Instant,
    notes: BTreeMap<Job, Notes>,
}

impl<'a> Watch<'a> {
    pub fn new(context: &'a Context, timeout: Duration) -> Result<Self, Problem> {
        Ok(Watch {
            context,
            api: Api::new(&context.paths)?,
            timeout,
            answered: Instant::now(),
            next_activity: Instant::now(),
            notes: BTreeMap::new(),
        })
    }

    /// Fails if the order ends while the Job still runs, or the API server has not answered for the whole timeout.
    pub async fn look(&mut self, job: &Job) -> Result<Outlook, Problem> {
        let observed = match job.observe(&mut self.api).await {
            Ok(observed) => observed,
            Err(_) if self.answered.elapsed() < self.timeout => return Ok(Outlook::Pending),
            Err(problem) => return Err(problem),
        };
        self.answered = Instant::now();
        let notes = self.notes.entry(job.clone()).or_default();
        notes.take(&mut self.api, &observed).await;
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

    /// Waits until the Jobs have succeeded or failed, and ends those that are stuck. Returns whether any had not ended.
    pub async fn await_end(&mut self, jobs: &[Job]) -> Result<bool, Problem> {
        let mut has_waited = false;
        for job in jobs {
            let mut is_announced = false;
            loop {
                match self.look(job).await? {
                    Outlook::Over | Outlook::Failed => break,
                    Outlook::Stuck => self.interrupt(job).await?,
                    Outlook::Pending => {}
                }
                if !std::mem::replace(&mut is_announced, true) {
                    self.context.say(format!("waiting: {job} has not ended"));
                }
                has_waited = true;
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(has_waited)
    }

    pub async fn interrupt(&mut self, job: &Job) -> Result<(), Problem> {
        job.interrupt(&mut self.api).await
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
    async fn take(&mut self, api: &mut Api, observed: &Observed) {
        let is_idle = observed.phase == Phase::Idle;
        self.idle_since = is_idle.then(|| self.idle_since.unwrap_or_else(Instant::now));
        match observed.phase {
            Phase::Absent => return,
            Phase::Done => return *self = Notes::default(),
            Phase::Running => self.obstacle = None,
            Phase::Failed => self.message.clone_from(&observed.message),
            Phase::Idle => {
                let pods = read_pods(api, &observed.pods).await.unwrap_or_default();
                let state = pods.into_iter().next().map(|pod: PodHealth| pod.state);
                self.obstacle = state.or(self.obstacle.take());
            }
        }
        let pods = observed.pods.iter();
        if let Some(newest) = pods.max_by_key(|pod| pod.metadata.creation_timestamp) {
            self.last_run_has_failed = newest.status.phase == types::Phase::Failed;
            self.take_last_lines(api, newest).await;
        }
    }

    async fn take_last_lines(&mut self, api: &mut Api, pod: &Pod) {
        for container in pod.status.containers() {
            let current = container.state.terminated.as_ref();
            let exit = current.or(container.last_state.terminated.as_ref());
            let Some(exit) = exit.filter(|exit| exit.exit_code != Some(0)) else {
                continue;
            };
            let run = (
                pod.metadata.uid.clone(),
                container.name.clone(),
                container.restart_count,
            );
            if self.crashed.as_ref() != Some(&run) {
                let is_restarted = container.state.running.is_some();
                self.last_lines = log_lines(api, &pod.path(), &container.name, is_restarted).await;
                self.last_lines.push(exit.describe());
                self.crashed = Some(run);
            }
            return;
        }
    }

    fn lacks_image(&self) -> bool {
        matches!(&self.obstacle, Some(State::Failing(failure)) if failure.kind == FailureKind::Image)
    }
}
