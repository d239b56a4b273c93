//! Runs a Helm command, and follows its hooks in Helm's place.
//!
//! At its own timeout Helm would delete a running hook, or leave it to run beside the next attempt. So it gets one that never passes.

use super::cluster::Wanted;
use super::secrets;
use crate::activity::{Meter, Task};
use crate::context::Context;
use crate::deployed::jobs::{Job, Outlook, Watch};
use crate::deployed::{POLL, rollouts};
use crate::host::tool::{Output, Tool};
use crate::kubernetes::health::workload::Workload;
use kube::Client;
use quorate_proto::v1::{Code, Problem};
use std::time::{Duration, Instant};

/// What Helm gets beyond the timeout while no hook runs.
const APPLY_MARGIN: Duration = Duration::from_secs(60);
/// How long Helm may take to notice that a stuck hook was ended, and to record the failure.
const NOTICE_WITHIN: Duration = Duration::from_secs(15);

pub struct Ended {
    pub output: Output,
    /// Why Helm has failed, if a hook is the cause.
    pub failed_hook: Option<Problem>,
}

pub fn timeout_flag(context: &Context) -> String {
    format!("--timeout={}s", (2 * context.time_left()).as_secs())
}

/// `number` is that of the revision that the command creates. If this fails, Helm is killed, and its hooks go on.
pub async fn run(
    client: &Client,
    wanted: &Wanted<'_>,
    helm: Tool<'_>,
    number: u64,
) -> Result<Ended, Problem> {
    let context = wanted.context;
    let mut watch = Watch::new(context, wanted.timeout())?;
    let output = tokio::select! {
        output = helm.timeout(context.time_left()).run() => output?,
        problem = follow_hooks(client, wanted, &mut watch, number) => return Err(problem),
    };
    let mut failed_hook = None;
    if !output.success() {
        let content = secrets::content(&context.paths, client, wanted.revisions, number).await?;
        let hook = content.and_then(|content| content.unfinished_hook);
        if let Some(job) = hook.as_ref().and_then(Job::from_object) {
            // Helm also gives up if it loses the API server. The next attempt then waits for the hook.
            let has_ended = watch.look(&job).await? != Outlook::Pending;
            failed_hook = watch.failure(&job).filter(|_| has_ended);
        }
    }
    Ok(Ended {
        output,
        failed_hook,
    })
}

/// Returns only if Helm must be given up.
async fn follow_hooks(
    client: &Client,
    wanted: &Wanted<'_>,
    watch: &mut Watch<'_>,
    number: u64,
) -> Problem {
    let limit = wanted.timeout() + APPLY_MARGIN;
    let mut end = Instant::now() + limit;
    let mut revision: Option<Stored> = None;
    let mut announced = Vec::new();
    let mut meter = Meter::default();
    let mut has_warned = false;
    while Instant::now() < end {
        tokio::time::sleep(POLL).await;
        if revision.is_none() {
            revision = stored(client, wanted, number).await;
        }
        let mut awaited = None;
        for hook in revision.iter().flat_map(|revision| &revision.hooks) {
            match watch.look(hook).await {
                Ok(Outlook::Over | Outlook::Failed) => {}
                Ok(Outlook::Pending) => {
                    end = Instant::now() + limit;
                    awaited = Some(hook);
                    if !announced.contains(hook) {
                        wanted.context.say(format!("waiting: {hook} has not ended"));
                        announced.push(hook.clone());
                    }
                }
                Ok(Outlook::Stuck) if watch.interrupt(hook).await.is_ok() => {
                    tokio::time::sleep(NOTICE_WITHIN).await;
                    return watch.known_failure(hook);
                }
                Ok(Outlook::Stuck) => {}
                Err(problem) => return problem,
            }
        }
        match awaited.zip(revision.as_ref()) {
            Some((hook, revision)) if !has_warned => {
                has_warned = warn_of_failing_data(client, wanted, hook, &revision.workloads).await;
            }
            Some(_) => {}
            None => {
                let applying = Task::ApplyChart.at(0, 0, &wanted.title);
                meter.offer(wanted.context, Some(applying));
            }
        }
    }
    let what = format!(
        "helm has not finished with the chart {} after {} s",
        wanted.title,
        limit.as_secs()
    );
    Problem::new(Code::ApiUnavailable, what).next("quorate check")
}

/// The parts of the revision that Helm is working on.
struct Stored {
    hooks: Vec<Job>,
    workloads: Vec<Workload>,
}

/// `None` until Helm has stored the revision, and while it cannot be read. The step after Helm reports that.
async fn stored(client: &Client, wanted: &Wanted<'_>, number: u64) -> Option<Stored> {
    let content = secrets::content(&wanted.context.paths, client, wanted.revisions, number)
        .await
        .ok()??;
    Some(Stored {
        hooks: Job::all_of(&content.hooks),
        workloads: Workload::all_of(&content.objects),
    })
}

/// A hook that waits for a database runs until a person ends it, who must learn why. Returns whether there was a warning.
async fn warn_of_failing_data(
    client: &Client,
    wanted: &Wanted<'_>,
    hook: &Job,
    workloads: &[Workload],
) -> bool {
    let seen = rollouts::read_workloads(client, workloads).await;
    let seen = seen.unwrap_or_default();
    let mut pods = seen.iter().flat_map(|(_, rollout)| &rollout.pods);
    let Some(pod) = pods.find(|pod| !pod.claims.is_empty() && pod.is_between_attempts()) else {
        return false;
    };
    wanted.context.warn(format!(
        "{hook} may be waiting for pod {}/{}, which has data and keeps failing",
        pod.namespace, pod.name
    ));
    true
}
