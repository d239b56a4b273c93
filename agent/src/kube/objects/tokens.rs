//! Finds the bootstrap tokens that sign cluster-info, and those that users can join nodes with.

use crate::json::array;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde_json::Value;

/// Lists only the Secrets of bootstrap tokens.
pub const TOKENS: &str =
    "/api/v1/namespaces/kube-system/secrets?fieldSelector=type%3Dbootstrap.kubernetes.io%2Ftoken";

/// The prefix of the description of each token that quorate creates for a join.
pub const DESCRIPTION_PREFIX: &str = "made by quorate for the join of node";

/// The IDs of the unexpired signing tokens in a list of Secrets. The token secrets are not read.
pub fn signing_ids(list: &Value, now: Timestamp) -> Vec<String> {
    let signing = unexpired(list, now, "usage-bootstrap-signing");
    signing
        .filter_map(|secret| field(secret, "token-id"))
        .collect()
}

/// The IDs of the unexpired tokens that let nodes join, except those that quorate created.
pub fn foreign_join_ids(list: &Value, now: Timestamp) -> Vec<String> {
    let ours = |secret: &&Value| {
        let text = field(secret, "description");
        text.is_some_and(|text| text.starts_with(DESCRIPTION_PREFIX))
    };
    let joining = unexpired(list, now, "usage-bootstrap-authentication");
    joining
        .filter(|secret| !ours(secret))
        .filter_map(|secret| field(secret, "token-id"))
        .collect()
}

fn unexpired<'a>(list: &'a Value, now: Timestamp, usage: &str) -> impl Iterator<Item = &'a Value> {
    let items = array(&list["items"]).iter();
    items
        .filter(|secret| secret["type"] == "bootstrap.kubernetes.io/token")
        .filter(|secret| secret["metadata"]["deletionTimestamp"].is_null())
        .filter(move |secret| field(secret, usage).as_deref() == Some("true"))
        .filter(move |secret| is_unexpired(secret, now))
}

/// The controller manager ignores a token whose expiry it cannot parse.
fn is_unexpired(secret: &Value, now: Timestamp) -> bool {
    match field(secret, "expiration") {
        None => true,
        Some(text) => text.parse().is_ok_and(|expiry: Timestamp| expiry > now),
    }
}

fn field(secret: &Value, name: &str) -> Option<String> {
    let bytes = STANDARD.decode(secret["data"][name].as_str()?).ok()?;
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn selects_unexpired_tokens_by_usage() {
        let now: Timestamp = "2026-11-21T12:00:00Z".parse().unwrap();
        let secret = |id: &str, signs: &str, expiry: Option<&str>| {
            let encode = |text: &str| json!(STANDARD.encode(text));
            json!({"type": "bootstrap.kubernetes.io/token", "data": {
                "token-id": encode(id),
                "usage-bootstrap-signing": encode(signs),
                "expiration": expiry.map_or(Value::Null, encode),
            }})
        };
        let mut other = secret("other1", "true", None);
        other["type"] = json!("Opaque");
        let list = json!({"items": [
            secret("alive1", "true", Some("2026-11-21T12:00:01Z")),
            secret("ended1", "true", Some("2026-11-21T11:59:59Z")),
            secret("silent", "false", None),
            secret("always", "true", None),
            secret("broken", "true", Some("soon")),
            other,
        ]});
        assert_eq!(signing_ids(&list, now), ["alive1", "always"]);
        assert!(signing_ids(&json!({}), now).is_empty());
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
        let list = json!({"items": [joins("theirs", "for Bob"), joins("ours01", &ours)]});
        assert_eq!(foreign_join_ids(&list, now), ["theirs"]);
    }
}
