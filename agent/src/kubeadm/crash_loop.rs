//! Detects that the kubelet or a static pod of this node cannot start, and finds out why. It needs no API server: the sources are
//! systemd, containerd, the containers' log files and the kubelet's journal.

mod kubelet_exit;

use super::{etcd_probe, kubelet};
use crate::containerd::{self, containers};
use crate::context::Context;
use crate::host::clock::now_ms;
use crate::host::logs::{self, Attempt, Container, Line, Range, Unit};
use crate::host::service;
use crate::kubernetes::health::pod::LOOP_RESTARTS;
use crate::kubernetes::health::{blames_dependency, quote};
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;

pub const ETCD: &str = "etcd";
pub const API_SERVER: &str = "kube-apiserver";
pub const CONTROLLER_MANAGER: &str = "kube-controller-manager";
pub const SCHEDULER: &str = "kube-scheduler";

/// A normal wait ends within the first few polls.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A container that has run for longer than this did not fail at its start.
const SHORT_RUN_MS: i64 = 60_000;
/// A mount or a pull that still fails this long after its first failure will not succeed by itself.
const BLOCKED_MS: i64 = 25_000;
/// Lines of a container's log that are read, to see past a stack trace.
const LOG_LINES: usize = 200;
/// Lines of the kubelet's journal that are searched. It writes several a second while it has no API server.
const JOURNAL_LINES: usize = 600;
/// What the kubelet logs about a pod whose containers it cannot start.
const START_ERRORS: [&str; 9] = [
    "MountVolume.SetUp failed",
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
    "CreatePodSandboxError",
    "RunContainerError",
];
/// What the API server exits with after it has tried for 20 s to connect to etcd.
const NO_STORAGE: &str = "error creating storage factory";
const NEXT_STEP: &str =
    "correct the cluster file or the artifact, then apply the cluster file again";

/// Runs `work`, but fails as soon as the kubelet or one of these static pods is in a crash loop or cannot be started. If `work` times
/// out, any known cause is added to its error.
pub fn guard<T>(
    context: &Context,
    pods: &[&'static str],
    work: impl Future<Output = Result<T, Problem>>,
) -> impl Future<Output = Result<T, Problem>> {
    // On the heap: an order has many of these waits, and their futures would overflow its stack.
    let work = Box::pin(work);
    async move {
        let result = tokio::select! {
            biased;
            result = work => result,
            problem = Box::pin(watch(context, pods)) => return Err(problem),
        };
        match result {
            Err(problem) if problem.code == Code::NotReady => {
                Err(Box::pin(with_cause(context, pods, problem)).await)
            }
            result => result,
        }
    }
}

async fn with_cause(context: &Context, pods: &[&'static str], problem: Problem) -> Problem {
    let mut found = kubelet_failure(context).await;
    for pod in pods {
        if found.is_none() {
            found = pod_failure(context, pod).await;
        }
    }
    match found {
        Some(down) => problem
            .because(format!("{}: {}", down.what, down.cause))
            .next(down.next),
        None => problem,
    }
}

async fn watch(context: &Context, pods: &[&'static str]) -> Problem {
    let since_ms = now_ms();
    let mut kubelet = KubeletHistory::default();
    let mut histories: Vec<PodHistory> = pods.iter().map(|_| PodHistory::default()).collect();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if kubelet.is_looping(kubelet_exits(context).await) {
            let cause = kubelet_exit::cause().await;
            return Problem::new(Code::CrashLoop, "the kubelet is in a crash loop")
                .at(node(context))
                .next(kubelet_exit::advice(&cause, node(context)))
                .because(cause);
        }
        for (pod, history) in pods.iter().zip(&mut histories) {
            if *pod == API_SERVER {
                history.record_etcd_health(etcd_health(context).await.is_some(), now_ms());
            }
            if let Some(stopped) = stopped(context, pod).await
                && let Some(code) = history.permanent_failure(&stopped, since_ms)
            {
                let what = match code == Code::CrashLoop {
                    true => format!("{pod} is in a crash loop"),
                    false => format!("the kubelet cannot start {pod}"),
                };
                return Problem::new(code, what)
                    .at(node(context))
                    .because(stopped.cause())
                    .next(NEXT_STEP);
            }
        }
    }
}

/// `None` unless this node has an etcd that is healthy.
async fn etcd_health(context: &Context) -> Option<()> {
    if !context.paths.etcd_manifest().exists() {
        return None;
    }
    etcd_probe::health(&context.paths).await.ok()
}

/// Why a static pod that has a manifest is not running. `None` if it runs, or if that cannot be determined.
pub async fn pod_failure(context: &Context, pod: &str) -> Option<Problem> {
    let stopped = stopped(context, pod).await?;
    let problem = Problem::new(Code::StaticPodDown, format!("{pod} is not running"))
        .at(node(context))
        .because(stopped.cause());
    Some(problem.next(format!("quorate logs {} {pod}", node(context))))
}

/// The end of a static pod's log. A run that has only just begun may be about to crash like the one before, so that one's lines come first.
pub fn last_lines(paths: &Paths, pod: &str) -> Vec<String> {
    let read = |attempt| log_tail(paths, pod, attempt);
    let newest = read(Attempt::Newest);
    let is_young = newest
        .front()
        .is_none_or(|it| now_ms() - it.unix_ms < SHORT_RUN_MS);
    let previous = is_young.then(|| read(Attempt::Previous));
    previous
        .into_iter()
        .flatten()
        .chain(newest)
        .map(|it| it.text)
        .collect()
}

fn log_tail(paths: &Paths, pod: &str, attempt: Attempt) -> VecDeque<Line> {
    let container = Container::system(pod);
    let range = Range::Last(LOG_LINES);
    let page = logs::container(paths, container, attempt, range);
    page.unwrap_or_default().lines
}

/// Why the kubelet is not running. `None` if it runs, or if that cannot be determined.
pub async fn kubelet_failure(context: &Context) -> Option<Problem> {
    let state = service::active_state(kubelet::UNIT).await.ok()?;
    let cause = match state.as_str() {
        "active" => return None,
        // systemd restarts a kubelet that exits, so the log of an inactive one holds no cause.
        "inactive" => "its service is stopped".to_owned(),
        _ => kubelet_exit::cause().await,
    };
    let problem = Problem::new(Code::KubeletUnhealthy, "the kubelet is not running")
        .at(node(context))
        .because(cause);
    Some(problem.next(format!("quorate logs {} kubelet", node(context))))
}

fn node(context: &Context) -> &str {
    context.node().map_or("NODE", |node| &node.name)
}

/// The observed state of a static pod whose container is not running.
#[derive(Clone, Debug, Default)]
struct StoppedPod {
    run: Option<Run>,
    /// The kubelet's errors about starting it, oldest first.
    errors: Vec<Line>,
}

/// The last run of a container.
#[derive(Clone, Debug, Default)]
struct Run {
    /// The log directory. A changed manifest creates a new pod with a new directory.
    folder: PathBuf,
    restarts: u64,
    first_ms: i64,
    last_ms: i64,
    lines: Vec<String>,
}

impl StoppedPod {
    /// The container's last lines, or the kubelet's error if that is newer or the container wrote nothing.
    fn cause(&self) -> String {
        let run = self.run.as_ref().filter(|run| !run.lines.is_empty());
        match (run, self.errors.last()) {
            (Some(run), Some(error)) if run.last_ms >= error.unix_ms => quote(&run.lines),
            (_, Some(error)) => quote(std::slice::from_ref(&error.text)),
            (Some(run), None) => quote(&run.lines),
            (None, None) if self.run.is_some() => {
                "its container exits without any output".to_owned()
            }
            (None, None) => "the kubelet has not started its container".to_owned(),
        }
    }
}

async fn stopped(context: &Context, pod: &str) -> Option<StoppedPod> {
    let manifest = context.paths.manifests().join(format!("{pod}.yaml"));
    if !manifest.exists() {
        return None;
    }
    // Read the log first, so that a run that starts between the two checks is not mistaken for one that has exited.
    let newest = Container::system(pod).newest_attempt(&context.paths);
    if containers::is_running(pod).await.ok()? {
        return None;
    }
    let run = newest.map(|newest| {
        let lines = log_tail(&context.paths, pod, Attempt::Newest);
        Run {
            folder: newest.folder,
            restarts: newest.restarts.into(),
            first_ms: lines
                .front()
                .map_or(newest.modified_ms, |line| line.unix_ms),
            last_ms: newest.modified_ms,
            lines: lines.into_iter().map(|line| line.text).collect(),
        }
    });
    let journal = logs::journal(Unit::Named(kubelet::UNIT), Range::Last(JOURNAL_LINES)).await;
    let name = format!("{pod}-{}", node(context));
    let errors = journal.unwrap_or_default().lines.into_iter();
    let errors = errors.filter(|line| is_start_error(&line.text, &name));
    Some(StoppedPod {
        run,
        errors: errors.collect(),
    })
}

fn is_start_error(line: &str, pod: &str) -> bool {
    line.contains(pod) && START_ERRORS.iter().any(|error| line.contains(error))
}

/// What one watch has seen of a static pod.
#[derive(Default)]
struct PodHistory {
    /// The log directory of the current series of crashes, and the restart count of the first crash.
    crashes: Option<(PathBuf, u64)>,
    first_error_ms: Option<i64>,
    /// The time since which this node's etcd has been healthy at every poll. It is tracked only for the API server.
    etcd_healthy_ms: Option<i64>,
}

impl PodHistory {
    fn record_etcd_health(&mut self, healthy: bool, at_ms: i64) {
        self.etcd_healthy_ms = healthy.then_some(self.etcd_healthy_ms.unwrap_or(at_ms));
    }

    /// The code of the permanent failure, if there is one. A failure from before `since_ms` is never enough: its cause may have been
    /// corrected since.
    fn permanent_failure(&mut self, stopped: &StoppedPod, since_ms: i64) -> Option<Code> {
        if let Some(run) = &stopped.run {
            // An API server that cannot connect to a healthy etcd has a wrong address or certificate. Its runs are slow, so two are enough.
            let had_etcd = self.etcd_healthy_ms.is_some_and(|it| it <= run.first_ms);
            if had_etcd && run.restarts > 0 && run.lines.iter().any(|it| it.contains(NO_STORAGE)) {
                return Some(Code::CrashLoop);
            }
            let crashed =
                run.last_ms - run.first_ms < SHORT_RUN_MS && !blames_dependency(&run.lines);
            let earlier = self.crashes.take().filter(|it| it.0 == run.folder);
            let first = earlier.map_or(run.restarts, |it| it.1);
            self.crashes = crashed.then(|| (run.folder.clone(), first));
            let repeated = crashed && run.restarts > first && run.restarts >= LOOP_RESTARTS;
            if repeated && run.first_ms >= since_ms {
                return Some(Code::CrashLoop);
            }
        }
        // Errors from before the last run no longer apply.
        let after_ms = stopped
            .run
            .as_ref()
            .map_or(since_ms, |run| run.last_ms.max(since_ms));
        let times = || {
            stopped
                .errors
                .iter()
                .map(|line| line.unix_ms)
                .filter(|time| *time > after_ms)
        };
        let known = self.first_error_ms.filter(|time| *time > after_ms);
        self.first_error_ms = known.or(times().next());
        (times().next_back()? - self.first_error_ms? >= BLOCKED_MS).then_some(Code::PodCannotStart)
    }
}

/// How often the kubelet has exited. `None` while its configuration or containerd is missing, because exits are expected then.
async fn kubelet_exits(context: &Context) -> Option<u64> {
    if !context.paths.kubelet("config.yaml").exists() {
        return None;
    }
    let restarts: u64 = service::property(kubelet::UNIT, "NRestarts")
        .await
        .ok()?
        .parse()
        .ok()?;
    let waits = service::property(kubelet::UNIT, "SubState")
        .await
        .ok()?
        .starts_with("auto-restart");
    let has_runtime = !waits || service::active_state(containerd::UNIT).await.ok()? == "active";
    has_runtime.then_some(restarts + u64::from(waits))
}

/// The lowest exit count that one watch has seen.
#[derive(Default)]
struct KubeletHistory(Option<u64>);

impl KubeletHistory {
    fn is_looping(&mut self, exits: Option<u64>) -> bool {
        // A manual restart resets systemd's counter.
        self.0 = exits.map(|exits| self.0.map_or(exits, |fewest| fewest.min(exits)));
        exits
            .zip(self.0)
            .is_some_and(|(exits, fewest)| exits > fewest + LOOP_RESTARTS)
    }
}

#[cfg(test)]
mod tests;
