//! A restored cluster has its admission webhooks before it has their pods, and one that fails closed would refuse every hold.
//!
//! So while no controller runs yet, the webhooks that are served from inside the cluster get a match condition that leaves out volumes
//! and ConfigMaps. No webhook is asked about that change, and the condition's name is all that is needed to undo it.

use crate::json::array;
use crate::kubernetes::api::{Api, percent_encode};
use crate::kubernetes::types::Object;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};

const CONFIGURATIONS: [&str; 2] = [
    "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations",
    "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
];
const CONDITION: &str = "quorate.dev/restore";
const EXPRESSION: &str = "!(request.resource.resource in ['persistentvolumes', 'configmaps'])";

pub async fn begin_exemption(api: &mut Api) -> Result<(), Problem> {
    change_all(api, |webhook| {
        let mut conditions = own_conditions(webhook);
        if webhook["clientConfig"]["service"].is_object() {
            conditions.push(json!({"name": CONDITION, "expression": EXPRESSION}));
        }
        conditions
    })
    .await
}

pub async fn end_exemption(api: &mut Api) -> Result<(), Problem> {
    change_all(api, own_conditions).await
}

/// The webhook's match conditions, without the one that quorate adds.
fn own_conditions(webhook: &Value) -> Vec<Value> {
    let all = array(&webhook["matchConditions"]).iter();
    all.filter(|condition| condition["name"] != CONDITION)
        .cloned()
        .collect()
}

async fn change_all(api: &mut Api, conditions: fn(&Value) -> Vec<Value>) -> Result<(), Problem> {
    let change = |configuration: &Value| {
        let mut webhooks = array(&configuration["webhooks"]).to_vec();
        for webhook in &mut webhooks {
            let wanted = conditions(webhook);
            if wanted != array(&webhook["matchConditions"]) {
                webhook["matchConditions"] = wanted.into();
            }
        }
        let is_changed = webhooks != array(&configuration["webhooks"]);
        let Object { metadata } = configuration.clone().into();
        Ok(is_changed.then(|| metadata.unless_changed(json!({"webhooks": webhooks}))))
    };
    for list in CONFIGURATIONS {
        for Object { metadata } in api.list_strictly::<Object>(list).await? {
            api.update(
                &format!("{list}/{}", percent_encode(&metadata.name)),
                change,
            )
            .await?;
        }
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
