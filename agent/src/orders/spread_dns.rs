//! Carries out the steps that spread the cluster DNS over nodes and zones.

use crate::cluster_dns::placement::{self, BUDGET, Step};
use crate::cluster_dns::snapshot::{self, COREDNS, RECORD};
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::ownership;
use crate::kubernetes::objects::pods;
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::Problem;
use serde_json::json;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The coordinator repeats the order while steps remain, so it does not have to finish.
const TIME_LIMIT: Duration = Duration::from_secs(45);
/// The pause while a pod starts, and after a write that did not take effect.
const POLL: Duration = Duration::from_millis(500);
/// An admission webhook may undo a patch. This many steps are enough for all objects and several evictions.
const MAX_STEPS: usize = 12;

pub async fn run(context: &Context) -> Done {
    ownership::require(context)?;
    let limit = TIME_LIMIT.min(context.time_left());
    timeout(limit, spread(context)).await.unwrap_or(Ok(()))?;
    Ok(Outcome::done())
}

/// Gives a new Deployment its placement rules before its pods start, which spares them a rolling update later.
pub async fn patch_new_deployment(context: &Context) -> Result<(), Problem> {
    let deployments = snapshot::deployments(&client::admin(&context.paths)?);
    let deployment = deployments.find(COREDNS).await?;
    if let Some(mut patch) = deployment.as_ref().and_then(placement::deployment_patch) {
        // The controller is writing the status of the new Deployment, which has not been edited yet.
        patch["metadata"] = json!({});
        deployments.merge(COREDNS, &patch).await?;
    }
    Ok(())
}

async fn spread(context: &Context) -> Result<(), Problem> {
    let client = client::admin(&context.paths)?;
    let mut steps = 0;
    while steps < MAX_STEPS {
        let seen = snapshot::read(&client).await?;
        let Some(step) = seen.and_then(|it| placement::next(&it, Timestamp::now())) else {
            break;
        };
        steps += usize::from(step != Step::Wait);
        if !take(context, &client, step).await? {
            sleep(POLL).await;
        }
    }
    Ok(())
}

/// Returns whether the step changed anything.
async fn take(context: &Context, client: &Client, step: Step) -> Result<bool, Problem> {
    let records = snapshot::config_maps(client);
    let budgets = snapshot::budgets(client);
    Ok(match step {
        Step::CreateRecord(record) => records.create_if_absent(&record).await?.is_some(),
        Step::PatchRecord(patch) => records.merge(RECORD, &patch).await?.is_some(),
        Step::PatchDeployment(patch) => {
            context.say("adding placement rules to the Deployment kube-system/coredns");
            let deployments = snapshot::deployments(client);
            deployments.merge(COREDNS, &patch).await?.is_some()
        }
        Step::CreateBudget(budget) => budgets.create_if_absent(&budget).await?.is_some(),
        Step::PatchBudget(patch) => budgets.merge(BUDGET, &patch).await?.is_some(),
        Step::DeleteBudget => {
            budgets
                .delete_if_present(BUDGET, &DeleteParams::default())
                .await?
        }
        Step::Evict { pod, record } => {
            records.merge(RECORD, &record).await?.is_some() && evict(context, client, &pod).await
        }
        Step::Wait => false,
    })
}

/// A refused eviction does not fail the order. It counts as a try, and DNS keeps running where it is.
async fn evict(context: &Context, client: &Client, pod: &Pod) -> bool {
    let name = pod.name();
    context.say(format!(
        "evicting the DNS pod {name}, which shares its node or zone with another one"
    ));
    pods::evict(client, pod).await.unwrap_or_else(|problem| {
        context.say(format!("cannot evict the DNS pod {name}: {}", problem.what));
        false
    })
}
