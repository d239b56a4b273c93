//! Waits for whatever of a revision may be migrating data, or interrupts it at a person's request.

use super::revisions::Content;
use crate::context::Context;
use crate::deployed::jobs::{Job, Phase, Watch};
use crate::deployed::{POLL, rollouts};
use crate::kubernetes::api::Api;
use crate::kubernetes::health::pod::{PodHealth, State};
use crate::kubernetes::health::workload::Workload;
use quorate_proto::v1::Problem;
use std::time::{Duration, Instant};

/// A control plane that the coordinator has lost may still run Helm, which goes on within this time after its hook.
const OTHER_HELM_GRACE: Duration = Duration::from_secs(2);

/// The revision's ordinary Jobs and its pods count only if it `is_unproven`, that is, it has never been ready.
pub async fn await_end(
    context: &Context,
    api: &mut Api,
    content: &Content,
    timeout: Duration,
    is_unproven: bool,
) -> Result<(), Problem> {
    let mut jobs = Job::all_of(&content.hooks);
    if is_unproven {
        jobs.extend(Job::all_of(&content.objects));
        await_starting_data(context, api, content, timeout).await?;
    }
    let mut watch = Watch::new(context, timeout)?;
    while watch.await_end(&jobs).await? {
        tokio::time::sleep(OTHER_HELM_GRACE).await;
    }
    Ok(())
}

/// A pod that has a claim, runs and is not ready may be a database that converts its files. It gets the timeout from its start.
async fn await_starting_data(
    context: &Context,
    api: &mut Api,
    content: &Content,
    timeout: Duration,
) -> Result<(), Problem> {
    let is_starting = |pod: &&PodHealth| {
        !pod.claims.is_empty()
            && pod.state == State::Running { ready: false }
            && pod.age.unsigned_abs() < timeout.as_secs()
    };
    let began = Instant::now();
    let mut announced = String::new();
    while began.elapsed() < timeout {
        let seen =
            rollouts::read_workloads(&api.kube(), &Workload::all_of(&content.objects)).await?;
        let mut pods = seen.iter().flat_map(|(_, rollout)| &rollout.pods);
        let Some(pod) = pods.find(is_starting) else {
            break;
        };
        if announced != pod.name {
            announced.clone_from(&pod.name);
            let namespace = &pod.namespace;
            context.say(format!(
                "waiting: pod {namespace}/{announced} has data and is still starting"
            ));
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Ends the hooks and Jobs, even if they run.
pub async fn interrupt(context: &Context, api: &mut Api, content: Content) -> Result<(), Problem> {
    for job in Job::all_of(&[content.hooks, content.objects].concat()) {
        if [Phase::Idle, Phase::Running].contains(&job.observe(&api.kube()).await?.phase) {
            job.interrupt(&api.kube()).await?;
            context.say(format!("interrupted {job}"));
        }
    }
    Ok(())
}
