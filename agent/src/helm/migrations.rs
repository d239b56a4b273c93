//! Waits for whatever of a revision may be migrating data, or interrupts it at a person's request.

use super::cluster::{Cluster, JobWatch};
use super::revisions::Content;
use crate::context::Context;
use crate::deployed::POLL;
use crate::deployed::jobs::{Job, Outlook, Phase};
use crate::kubernetes::health::pod::{PodHealth, State};
use crate::kubernetes::health::workload::Workload;
use quorate_proto::v1::Problem;
use std::time::Duration;
use tokio::time::Instant;

/// A control plane that the coordinator has lost may still run Helm, which goes on within this time after its hook.
const OTHER_HELM_GRACE: Duration = Duration::from_secs(2);

/// The revision's ordinary Jobs and its pods count only if it `is_unproven`, that is, it has never been ready.
pub async fn await_end(
    context: &Context,
    cluster: &dyn Cluster,
    content: &Content,
    timeout: Duration,
    is_unproven: bool,
) -> Result<(), Problem> {
    let mut jobs = Job::all_of(&content.hooks);
    if is_unproven {
        jobs.extend(Job::all_of(&content.objects));
        await_starting_data(context, cluster, content, timeout).await?;
    }
    let mut watch = cluster.watch(timeout)?;
    loop {
        let mut has_waited = false;
        for job in &jobs {
            has_waited |= await_job(context, cluster, &mut *watch, job).await?;
        }
        if !has_waited {
            return Ok(());
        }
        tokio::time::sleep(OTHER_HELM_GRACE).await;
    }
}

/// Waits until the Job has succeeded or failed, and ends it if it is stuck. Returns whether it had not ended.
async fn await_job(
    context: &Context,
    cluster: &dyn Cluster,
    watch: &mut dyn JobWatch,
    job: &Job,
) -> Result<bool, Problem> {
    let mut has_waited = false;
    loop {
        match watch.look(job).await? {
            Outlook::Over | Outlook::Failed => return Ok(has_waited),
            Outlook::Stuck => cluster.interrupt(job).await?,
            Outlook::Pending => {}
        }
        if !std::mem::replace(&mut has_waited, true) {
            context.say(format!("waiting: {job} has not ended"));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// A pod that has a claim, runs and is not ready may be a database that converts its files. It gets the timeout from its start.
async fn await_starting_data(
    context: &Context,
    cluster: &dyn Cluster,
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
        let seen = cluster
            .rollouts(&Workload::all_of(&content.objects))
            .await?;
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
pub async fn interrupt(
    context: &Context,
    cluster: &dyn Cluster,
    content: Content,
) -> Result<(), Problem> {
    for job in Job::all_of(&[content.hooks, content.objects].concat()) {
        if [Phase::Idle, Phase::Running].contains(&cluster.phase(&job).await?) {
            cluster.interrupt(&job).await?;
            context.say(format!("interrupted {job}"));
        }
    }
    Ok(())
}
