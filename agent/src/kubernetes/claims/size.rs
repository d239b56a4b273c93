//! Raises what a claim asks for.

use super::objects::{self, ClaimRef, bytes};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use quorate_proto::v1::Problem;
use quorate_proto::volumes::quantity;
use serde_json::{Value, json};

/// The merge patch that makes a claim ask for this size.
pub fn request(size: u64) -> Value {
    json!({"spec": {"resources": {"requests": {"storage": quantity(size)}}}})
}

/// Leaves a claim alone that asks for as much already.
pub async fn raise_request(client: &Client, claim: ClaimRef<'_>, size: u64) -> Result<(), Problem> {
    let change = |live: &PersistentVolumeClaim| {
        let is_due = live.uid_str() == claim.uid && bytes(objects::requested_size(live)) < size;
        Ok(is_due.then(|| live.unless_changed(request(size))))
    };
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), claim.namespace);
    let raised = claims.update(claim.name, change).await;
    raised.map(drop).map_err(|problem| Problem {
        what: format!("the claim {} cannot grow", claim.qualified_name()),
        ..problem.clone().because(problem.reason())
    })
}
