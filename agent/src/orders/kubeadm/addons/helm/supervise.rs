//! Runs a Helm command, and follows its hooks in Helm's place.
//!
//! At its own timeout Helm would delete a running hook, or leave it to run beside the next attempt. So it gets one that never passes.

use super::Release;
use crate::context::Context;
use crate::host::tool::{Output, Tool};
use crate::kube::api::Api;
use crate::orders::kubeadm::addons::POLL;
use crate::orders::kubeadm::addons::jobs::{Job, Outlook, Watch};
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
pub async fn run(release: &Release<'_>, helm: Tool<'_>, number: u64) -> Result<Ended, Problem> {
    let context = release.context;
    let mut watch = Watch::new(context, release.timeout())?;
    let output = tokio::select! {
        output = helm.timeout(context.time_left()).run() => output?,
        problem = follow_hooks(release, &mut watch, number) => return Err(problem),
    };
    let mut failed_hook = None;
    if !output.success() {
        let mut api = Api::new(&context.paths)?;
        let content = release.revisions.content(&mut api, number).await?;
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
async fn follow_hooks(release: &Release<'_>, watch: &mut Watch<'_>, number: u64) -> Problem {
    let patience = release.timeout() + APPLY_MARGIN;
    let mut end = Instant::now() + patience;
    let mut hooks: Option<Vec<Job>> = None;
    let mut announced = Vec::new();
    while Instant::now() < end {
        tokio::time::sleep(POLL).await;
        if hooks.is_none() {
            hooks = hooks_of(release, number).await;
        }
        for hook in hooks.iter().flatten() {
            match watch.look(hook).await {
                Ok(Outlook::Over | Outlook::Failed) => {}
                Ok(Outlook::Pending) => {
                    end = Instant::now() + patience;
                    if !announced.contains(hook) {
                        release
                            .context
                            .say(format!("waiting: {hook} has not ended"));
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
    }
    let what = format!(
        "helm has not finished with the chart {} after {} s",
        release.revisions.release,
        patience.as_secs()
    );
    Problem::new(Code::ApiUnavailable, what).next("quorate check")
}

/// `None` until Helm has stored the revision.
async fn hooks_of(release: &Release<'_>, number: u64) -> Option<Vec<Job>> {
    let mut api = Api::new(&release.context.paths).ok()?;
    let content = release.revisions.content(&mut api, number).await.ok()??;
    Some(Job::all_of(&content.hooks))
}
