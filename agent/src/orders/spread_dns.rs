//! Carries out the steps that spread the cluster DNS over nodes and zones.

use crate::cluster_dns::placement::{self, BUDGET, Step};
use crate::cluster_dns::snapshot::{self, BUDGETS, CONFIG_MAPS, record_path};
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::ownership;
use crate::kubernetes::api::Api;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::types::Metadata;
use jiff::Timestamp;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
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
    let mut api = Api::new(&context.paths)?;
    let path = Workload::coredns().path();
    let deployment = api.get(&path).await?;
    if let Some(mut patch) = deployment.as_ref().and_then(placement::deployment_patch) {
        // The controller is writing the status of the new Deployment, which has not been edited yet.
        patch["metadata"] = json!({});
        api.merge(&path, &patch).await?;
    }
    Ok(())
}

async fn spread(context: &Context) -> Result<(), Problem> {
    let mut api = Api::new(&context.paths)?;
    let mut steps = 0;
    while steps < MAX_STEPS {
        let seen = snapshot::read(&mut api).await?;
        let Some(step) = seen.and_then(|it| placement::next(&it, Timestamp::now())) else {
            break;
        };
        steps += usize::from(step != Step::Wait);
        if !take(context, &mut api, step).await? {
            sleep(POLL).await;
        }
    }
    Ok(())
}

/// Returns whether the step changed anything.
async fn take(context: &Context, api: &mut Api, step: Step) -> Result<bool, Problem> {
    let budget = format!("{BUDGETS}/{BUDGET}");
    let written = match step {
        Step::CreateRecord(record) => api.create(CONFIG_MAPS, &record).await?,
        Step::PatchRecord(patch) => api.merge(&record_path(), &patch).await?,
        Step::PatchDeployment(patch) => {
            context.say("adding placement rules to the Deployment kube-system/coredns");
            api.merge(&Workload::coredns().path(), &patch).await?
        }
        Step::CreateBudget(object) => api.create(BUDGETS, &object).await?,
        Step::PatchBudget(patch) => api.merge(&budget, &patch).await?,
        Step::DeleteBudget => return api.delete(&budget).await,
        Step::Evict { pod, record } => match api.merge(&record_path(), &record).await? {
            Some(_) => evict(context, api, &pod).await,
            None => None,
        },
        Step::Wait => None,
    };
    Ok(written.is_some())
}

/// A refused eviction does not fail the order. It counts as a try, and DNS keeps running where it is.
async fn evict(context: &Context, api: &mut Api, pod: &Metadata) -> Option<Value> {
    let name = &pod.name;
    context.say(format!(
        "evicting the DNS pod {name}, which shares its node or zone with another one"
    ));
    api.evict(pod).await.unwrap_or_else(|problem| {
        context.say(format!("cannot evict the DNS pod {name}: {}", problem.what));
        None
    })
}
