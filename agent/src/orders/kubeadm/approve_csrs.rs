//! Approves a kubelet's request for a serving certificate if it asks only for names that the cluster file gives its node.
//!
//! The cluster's CA signs these certificates, so one with another name would let its holder impersonate that name's owner.

use crate::context::{Context, Done, Outcome};
use crate::findings::warning;
use crate::host::{files, key_pair};
use crate::kubeadm::ownership;
use crate::kubernetes::calls::CONFLICT;
use crate::kubernetes::objects::serving_csrs::{for_serving, node, pending};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;

use quorate_pki::inspect_request;
use quorate_proto::kubeadm::kubelet_names::{KubeletNames, Refusal};
use quorate_proto::v1::{ApproveServing, CheckName, Code, Finding, NodeConfig, Problem};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const GROUP: &str = "system:nodes";
const USAGES: [&str; 3] = ["digital signature", "key encipherment", "server auth"];
/// The other checks of a control plane must not wait for its API server.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// A request can have any number of names.
const MAX_REASONS: usize = 8;

pub async fn run(context: &Context, order: &ApproveServing) -> Done {
    ownership::require(context)?;
    let requests = requests(context)?;
    let list = requests.list_all(&for_serving()).await?;
    let (valid, refusals) = review(context, order, &list)?;
    for request in valid {
        let name = request.name();
        let node = node(request).unwrap_or_default();
        context.say(format!("approving CSR {name} of node {node}"));
        // On a conflict, either someone else has decided or the next order will.
        let (params, patch) = (PatchParams::default(), Patch::Merge(approval(request)));
        client::unless(
            &[CONFLICT],
            requests.patch_approval(name, &params, &patch).await,
        )?;
    }
    Ok(Outcome::with(|result| result.findings = refusals))
}

fn requests(context: &Context) -> Result<Api<CertificateSigningRequest>, Problem> {
    client::admin(&context.paths).map(Api::all)
}

/// The warnings that [`run`] would have. There are none if the API server does not answer, which another check reports.
pub async fn check(context: &Context, order: &ApproveServing) -> Vec<Finding> {
    let refusals = async {
        let list = requests(context)?.list_all(&for_serving()).await?;
        Ok::<_, Problem>(review(context, order, &list)?.1)
    };
    let answer = tokio::time::timeout(CHECK_TIMEOUT, refusals).await;
    answer.ok().and_then(Result::ok).unwrap_or_default()
}

/// The pending requests that are valid, and one warning for each node with others.
fn review<'a>(
    context: &Context,
    order: &ApproveServing,
    list: &'a [CertificateSigningRequest],
) -> Result<(Vec<&'a CertificateSigningRequest>, Vec<Finding>), Problem> {
    let served = files::read_optional(&context.paths.pki().join("apiserver.crt"))?;
    let served = served.and_then(|it| key_pair::first_certificate(&String::from_utf8_lossy(&it)));
    let served = served
        .iter()
        .flat_map(|it| &it.names)
        .map(ToString::to_string);
    let names = KubeletNames::new(context.cluster()?, order, served.collect());
    let mut valid = Vec::new();
    let mut refusals = BTreeMap::new();
    for request in pending(list) {
        let config = order
            .nodes
            .iter()
            .find(|it| Some(it.name.as_str()) == node(request));
        // A CSR from a node outside this order is left to another order or to an administrator.
        let Some(config) = config else { continue };
        match validate(request, config, &names) {
            Ok(()) => valid.push(request),
            Err(reasons) => {
                drop(refusals.insert(&config.name, refused(request.name(), config, &reasons)))
            }
        }
    }
    let finding = |(node, problem)| warning(CheckName::KubeletServing.of(node), problem);
    Ok((valid, refusals.into_iter().map(finding).collect()))
}

/// Validates a CSR and returns the reasons to reject it.
fn validate(
    request: &CertificateSigningRequest,
    config: &NodeConfig,
    names: &KubeletNames<'_>,
) -> Result<(), Vec<String>> {
    let mut wrong = Vec::new();
    let spec = &request.spec;
    if !items(&spec.groups).iter().any(|it| it == GROUP) {
        wrong.push(format!("the requester is not in the group {GROUP}"));
    }
    let usages = Vec::from_iter(items(&spec.usages).iter().map(String::as_str));
    if !usages.contains(&"server auth") || usages.iter().any(|it| !USAGES.contains(it)) {
        wrong.push(format!("it has unexpected usages: {}", usages.join(", ")));
    }
    let asked =
        str::from_utf8(&spec.request.0).map_err(|_| vec!["it cannot be decoded".to_owned()])?;
    let asked = inspect_request(asked).map_err(|error| vec![error.to_string()])?;
    let subject = format!("system:node:{}", config.name);
    if asked.common_name != subject || asked.organization != [GROUP] || asked.other_attributes > 0 {
        wrong.push(format!("its subject is not CN={subject}, O={GROUP}"));
    }
    let refusals = asked.names.iter().filter_map(|name| {
        Some(match names.refusal(config, &name.to_string())? {
            Refusal::OfApiServer => format!("{name} is a name of the API server or of a Service"),
            Refusal::OfAnotherNode => format!("{name} belongs to another node"),
            Refusal::NotListed => {
                format!("{name} is not a name or address of this node in the cluster file")
            }
        })
    });
    wrong.extend(refusals.take(MAX_REASONS));
    if asked.names.is_empty() || asked.other_names > 0 {
        wrong.push("it has no SANs, or a SAN that is not a DNS name or IP address".to_owned());
    }
    if wrong.is_empty() { Ok(()) } else { Err(wrong) }
}

fn approval(request: &CertificateSigningRequest) -> Value {
    request.unless_changed(json!({
        "status": {"conditions": [{
            "type": "Approved",
            "status": "True",
            "reason": "QuorateApproved",
            "message": "requests only its own node's names"}]},
    }))
}

fn refused(name: &str, config: &NodeConfig, reasons: &[String]) -> Problem {
    Problem::new(
        Code::ServingRequestRefused,
        format!("CSR {name} of node {} was not approved", config.name),
    )
    .at(format!("CertificateSigningRequest {name}"))
    .because(reasons.join("; "))
    .next(format!(
        "if these names are the node's own, add them to kubernetes.kubeletCertificateNames and apply the cluster file; otherwise: kubectl certificate deny {name}"
    ))
}

#[cfg(test)]
pub(crate) mod tests;
