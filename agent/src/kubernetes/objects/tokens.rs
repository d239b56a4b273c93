//! Finds the bootstrap tokens that sign cluster-info, and those that users can join nodes with.

use super::{cluster_info, in_system};
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use quorate_proto::v1::Problem;

const TYPE: &str = "bootstrap.kubernetes.io/token";
#[cfg(test)]
pub const TOKENS: &str =
    "/api/v1/namespaces/kube-system/secrets?fieldSelector=type%3Dbootstrap.kubernetes.io%2Ftoken";

/// The prefix of the description of each token that quorate creates for a join.
pub const DESCRIPTION_PREFIX: &str = "made by quorate for the join of node";

/// The Secrets of the bootstrap tokens.
pub async fn list(client: &Client) -> Result<Vec<Secret>, Problem> {
    let of_type = ListParams::default().fields(&format!("type={TYPE}"));
    in_system(client).list_all(&of_type).await
}

/// The IDs of the unexpired signing tokens in a list of Secrets. The token secrets are not read.
pub fn signing_ids(list: &[Secret], now: Timestamp) -> Vec<String> {
    let signing = unexpired(list, now, "usage-bootstrap-signing");
    signing
        .filter_map(|secret| field(secret, "token-id"))
        .collect()
}

/// How many signing tokens have no signature in cluster-info yet.
pub fn unsigned(info: &ConfigMap, list: &[Secret]) -> usize {
    let signed = cluster_info::signer_ids(info);
    let wanted = signing_ids(list, Timestamp::now());
    wanted.iter().filter(|id| !signed.contains(id)).count()
}

/// The IDs of the unexpired tokens that let nodes join, except those that quorate created.
pub fn foreign_join_ids(list: &[Secret], now: Timestamp) -> Vec<String> {
    let ours = |secret: &&Secret| {
        let text = field(secret, "description");
        text.is_some_and(|text| text.starts_with(DESCRIPTION_PREFIX))
    };
    let joining = unexpired(list, now, "usage-bootstrap-authentication");
    joining
        .filter(|secret| !ours(secret))
        .filter_map(|secret| field(secret, "token-id"))
        .collect()
}

fn unexpired<'a>(
    list: &'a [Secret],
    now: Timestamp,
    usage: &str,
) -> impl Iterator<Item = &'a Secret> {
    list.iter()
        .filter(|secret| text(&secret.type_) == TYPE)
        .filter(|secret| !secret.is_terminating())
        .filter(move |secret| field(secret, usage).as_deref() == Some("true"))
        .filter(move |secret| is_unexpired(secret, now))
}

/// The controller manager ignores a token whose expiry it cannot parse.
fn is_unexpired(secret: &Secret, now: Timestamp) -> bool {
    match field(secret, "expiration") {
        None => true,
        Some(text) => text.parse().is_ok_and(|expiry: Timestamp| expiry > now),
    }
}

pub fn field(secret: &Secret, name: &str) -> Option<String> {
    String::from_utf8(secret.data.as_ref()?.get(name)?.0.clone()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde_json::json;

    #[test]
    fn selects_unexpired_tokens_by_usage() {
        let now: Timestamp = "2026-11-21T12:00:00Z".parse().unwrap();
        let secret = |id: &str, signs: &str, expiry: Option<&str>| {
            let encode = |text: &str| json!(STANDARD.encode(text));
            let mut data =
                json!({"token-id": encode(id), "usage-bootstrap-signing": encode(signs)});
            if let Some(expiry) = expiry {
                data["expiration"] = encode(expiry);
            }
            json!({"type": TYPE, "data": data})
        };
        let mut other = secret("other1", "true", None);
        other["type"] = json!("Opaque");
        let list = [
            secret("alive1", "true", Some("2026-11-21T12:00:01Z")),
            secret("ended1", "true", Some("2026-11-21T11:59:59Z")),
            secret("silent", "false", None),
            secret("always", "true", None),
            secret("broken", "true", Some("soon")),
            other,
        ]
        .map(testing::object::<Secret>);
        assert_eq!(signing_ids(&list, now), ["alive1", "always"]);

        assert!(
            foreign_join_ids(&list, now).is_empty(),
            "signing tokens cannot join nodes"
        );
        let joins = |id: &str, description: &str| {
            let mut secret = secret(id, "false", None);
            let encode = |text: &str| json!(STANDARD.encode(text));
            secret["data"]["usage-bootstrap-authentication"] = encode("true");
            secret["data"]["description"] = encode(description);
            secret
        };
        let ours = format!("{DESCRIPTION_PREFIX} w1");
        let list =
            [joins("theirs", "for Bob"), joins("ours01", &ours)].map(testing::object::<Secret>);
        assert_eq!(foreign_join_ids(&list, now), ["theirs"]);
    }
}
