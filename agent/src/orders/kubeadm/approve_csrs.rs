//! Approves a kubelet's request for a serving certificate if it asks only for its own node's names.
//!
//! The cluster's CA signs these certificates, so one with another name would let its holder impersonate that name's owner.

use crate::context::{Context, Done, Outcome};
use crate::findings::warning;
use crate::json::array;
use crate::kube::api::Api;
use crate::kube::objects::nodes::node_path;
use crate::kube::objects::serving_csrs::{LIST, PATH, node, pending};
use crate::kubeadm::ownership;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_pki::{Name, inspect_request};
use quorate_proto::v1::{ApproveServing, ClusterConfig, NodeConfig, Problem};
use serde_json::{Value, json};

const GROUP: &str = "system:nodes";
const USAGES: [&str; 3] = ["digital signature", "key encipherment", "server auth"];
/// The address types in a Node's status that may appear in its certificate.
const TYPES: [&str; 2] = ["Hostname", "InternalIP"];

pub async fn run(context: &Context, order: &ApproveServing) -> Done {
    ownership::require(context)?;
    let mut api = Api::new(&context.paths)?;
    let mut outcome = Outcome::done();
    let list = api.get(LIST).await?.unwrap_or_default();
    for request in pending(&list) {
        let config = order
            .nodes
            .iter()
            .find(|it| Some(it.name.as_str()) == node(request));
        // A CSR from a node outside this order is left to another order or to an administrator.
        let Some(config) = config else { continue };
        let object = api.get(&node_path(&config.name)).await?.unwrap_or_default();
        let name = request["metadata"]["name"].as_str().unwrap_or_default();
        let foreign = reserved_names(context.cluster()?, order, config);
        match validate(request, config, &object, &foreign) {
            Err(reasons) => {
                let finding = format!("KubeletServing-{}", config.name);
                outcome
                    .result
                    .findings
                    .push(warning(finding, refused(name, config, &reasons)));
            }
            Ok(()) => {
                context.say(format!("approving CSR {name} of node {}", config.name));
                // On a conflict, either someone else has decided or the next order will.
                api.merge(&format!("{PATH}/{name}/approval"), &approval(request))
                    .await?;
            }
        }
    }
    Ok(outcome)
}

/// Validates a CSR and returns every reason to reject it.
fn validate(
    request: &Value,
    config: &NodeConfig,
    object: &Value,
    foreign: &[Name],
) -> Result<(), Vec<String>> {
    let mut wrong = Vec::new();
    let spec = &request["spec"];
    if !texts(&spec["groups"]).contains(&GROUP) {
        wrong.push(format!("the requester is not in the group {GROUP}"));
    }
    let usages = texts(&spec["usages"]);
    if !usages.contains(&"server auth") || usages.iter().any(|it| !USAGES.contains(it)) {
        wrong.push(format!("it has unexpected usages: {}", usages.join(", ")));
    }
    let asked = STANDARD
        .decode(spec["request"].as_str().unwrap_or_default())
        .ok()
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .ok_or_else(|| vec!["it cannot be decoded".to_owned()])?;
    let asked = inspect_request(&asked).map_err(|error| vec![error.to_string()])?;
    let subject = format!("system:node:{}", config.name);
    if asked.common_name != subject || asked.organization != [GROUP] || asked.other_attributes > 0 {
        wrong.push(format!("its subject is not CN={subject}, O={GROUP}"));
    }
    let allowed = allowed_names(config, object);
    for name in &asked.names {
        if !allowed.contains(name) || foreign.contains(name) {
            wrong.push(format!("{name} is not a name or address of this node"));
        }
    }
    if asked.names.is_empty() || asked.other_names > 0 {
        wrong.push("it has no SANs, or a SAN that is not a DNS name or IP address".to_owned());
    }
    if wrong.is_empty() { Ok(()) } else { Err(wrong) }
}

/// The node's configured name and address, and the addresses in its Node's status.
fn allowed_names(config: &NodeConfig, object: &Value) -> Vec<Name> {
    let reported = array(&object["status"]["addresses"])
        .iter()
        .filter(|it| {
            it["type"]
                .as_str()
                .is_some_and(|kind| TYPES.contains(&kind))
        })
        .filter_map(|it| it["address"].as_str());
    [config.name.as_str(), config.address.as_str()]
        .into_iter()
        .chain(reported)
        .filter_map(|text| Name::parse(text).ok())
        .collect()
}

/// The names of the endpoint and of other nodes. They are never allowed, because a kubelet can write any address into its Node's status.
fn reserved_names(
    cluster: &ClusterConfig,
    order: &ApproveServing,
    config: &NodeConfig,
) -> Vec<Name> {
    let endpoint = cluster.endpoint.iter().map(|it| &it.host);
    let others = order.nodes.iter().filter(|it| it.name != config.name);
    let others = others.flat_map(|it| [&it.name, &it.address]);
    endpoint
        .chain(&cluster.extra_names)
        .filter(|text| **text != config.address && **text != config.name)
        .chain(others)
        .filter_map(|text| Name::parse(text).ok())
        .collect()
}

fn texts(value: &Value) -> Vec<&str> {
    let all = array(value).iter();
    all.filter_map(Value::as_str).collect()
}

fn approval(request: &Value) -> Value {
    json!({
        "metadata": {"resourceVersion": request["metadata"]["resourceVersion"]},
        "status": {"conditions": [{
            "type": "Approved",
            "status": "True",
            "reason": "QuorateApproved",
            "message": "requests only its own node's names",
        }]},
    })
}

fn refused(name: &str, config: &NodeConfig, reasons: &[String]) -> Problem {
    Problem::new(
        "serving-request-refused",
        format!("CSR {name} of node {} was not approved", config.name),
    )
    .at(format!("{PATH}/{name}"))
    .because(reasons.join("; "))
    .next(format!(
        "inspect it with `kubectl describe csr {name}`, then approve or deny it manually"
    ))
}

#[cfg(test)]
pub(crate) mod tests;
