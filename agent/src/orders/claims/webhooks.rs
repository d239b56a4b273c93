//! A restored cluster has its admission webhooks before it has their pods, and one that fails closed would refuse every hold.
//!
//! So while no controller runs yet, the webhooks that are served from inside the cluster get a match condition that leaves out volumes
//! and ConfigMaps. No webhook is asked about that change, and the condition's name is all that is needed to undo it.

use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use crate::yaml::list;
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration,
};
use kube::api::ObjectMeta;
use quorate_proto::v1::Problem;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fmt::Debug;

const CONDITION: &str = "quorate.dev/restore";
const EXPRESSION: &str = "!(request.resource.resource in ['persistentvolumes', 'configmaps'])";

pub async fn begin_exemption(client: &Client) -> Result<(), Problem> {
    change_all(client, |webhook| {
        let mut conditions = own_conditions(webhook);
        if webhook["clientConfig"]["service"].is_object() {
            conditions.push(json!({"name": CONDITION, "expression": EXPRESSION}));
        }
        conditions
    })
    .await
}

pub async fn end_exemption(client: &Client) -> Result<(), Problem> {
    change_all(client, own_conditions).await
}

/// The webhook's match conditions, without the one that quorate adds.
fn own_conditions(webhook: &Value) -> Vec<Value> {
    let all = webhook["matchConditions"].as_array().into_iter().flatten();
    all.filter(|condition| condition["name"] != CONDITION)
        .cloned()
        .collect()
}

async fn change_all(client: &Client, conditions: fn(&Value) -> Vec<Value>) -> Result<(), Problem> {
    change::<MutatingWebhookConfiguration>(client, conditions).await?;
    change::<ValidatingWebhookConfiguration>(client, conditions).await
}

/// The webhooks are edited as they were sent, because the patch replaces the whole list.
async fn change<K>(client: &Client, conditions: fn(&Value) -> Vec<Value>) -> Result<(), Problem>
where
    K: k8s_openapi::Metadata<Ty = ObjectMeta> + Clone + Debug + DeserializeOwned,
{
    let patch = |configuration: &Verbatim<K>| {
        let present = list(&configuration.json()["webhooks"]).map_err(Problem::internal)?;
        let mut webhooks = present.to_vec();
        for webhook in &mut webhooks {
            let wanted = conditions(webhook);
            if list(&webhook["matchConditions"]) != Ok(&wanted[..]) {
                webhook["matchConditions"] = wanted.into();
            }
        }
        Ok((webhooks != present)
            .then(|| configuration.unless_changed(json!({"webhooks": webhooks}))))
    };
    let configurations = Api::<Verbatim<K>>::all(client.clone());
    for name in configurations
        .list_map(&everything(), |it| Some(it.name_any()))
        .await?
    {
        configurations.update(&name, patch).await?;
    }
    Ok(())
}

/// Adds the next step if a webhook did not answer.
pub fn advise(problem: Problem) -> Problem {
    match problem.what.contains("failed calling webhook") {
        true => problem.next("wait for the webhook's pods; if they need this volume themselves, delete the webhook's configuration until they run"),
        false => problem,
    }
}
