//! Which bootstrap tokens sign cluster-info now, and with which ones people may join nodes.

use crate::json::array;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde_json::Value;

/// How the API lists only these.
pub const TOKENS: &str =
    "/api/v1/namespaces/kube-system/secrets?fieldSelector=type%3Dbootstrap.kubernetes.io%2Ftoken";

/// How the description of each token begins that is made for a join of quorate's own.
pub const OURS: &str = "made by quorate for the join of node";

/// Ids of the tokens of a list of Secrets that are alive and sign. The secret halves are not looked at.
pub fn signing(list: &Value, now: Timestamp) -> Vec<String> {
    let signing = alive(list, now, "usage-bootstrap-signing");
    signing
        .filter_map(|secret| field(secret, "token-id"))
        .collect()
}

/// Likewise of those that let nodes join, without those that quorate made for itself.
pub fn joining(list: &Value, now: Timestamp) -> Vec<String> {
    let ours = |secret: &&Value| {
        let text = field(secret, "description");
        text.is_some_and(|text| text.starts_with(OURS))
    };
    let joining = alive(list, now, "usage-bootstrap-authentication");
    joining
        .filter(|secret| !ours(secret))
        .filter_map(|secret| field(secret, "token-id"))
        .collect()
}

fn alive<'a>(list: &'a Value, now: Timestamp, usage: &str) -> impl Iterator<Item = &'a Value> {
    let items = array(&list["items"]).iter();
    items
        .filter(|secret| secret["type"] == "bootstrap.kubernetes.io/token")
        .filter(|secret| secret["metadata"]["deletionTimestamp"].is_null())
        .filter(move |secret| field(secret, usage).as_deref() == Some("true"))
        .filter(move |secret| is_alive(secret, now))
}

/// The controller manager skips a token whose end it cannot read.
fn is_alive(secret: &Value, now: Timestamp) -> bool {
    match field(secret, "expiration") {
        None => true,
        Some(text) => text.parse().is_ok_and(|end: Timestamp| end > now),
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
    fn only_live_tokens_that_sign() {
        let now: Timestamp = "2026-11-21T12:00:00Z".parse().unwrap();
        let secret = |id: &str, signs: &str, end: Option<&str>| {
            let encode = |text: &str| json!(STANDARD.encode(text));
            json!({"type": "bootstrap.kubernetes.io/token", "data": {
                "token-id": encode(id),
                "usage-bootstrap-signing": encode(signs),
                "expiration": end.map_or(Value::Null, encode),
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
        assert_eq!(signing(&list, now), ["alive1", "always"]);
        assert!(signing(&json!({}), now).is_empty());
        assert!(
            joining(&list, now).is_empty(),
            "they sign and do nothing else"
        );
        let joins = |id: &str, description: &str| {
            let mut secret = secret(id, "false", None);
            let encode = |text: &str| json!(STANDARD.encode(text));
            secret["data"]["usage-bootstrap-authentication"] = encode("true");
            secret["data"]["description"] = encode(description);
            secret
        };
        let ours = format!("{OURS} w1");
        let list = json!({"items": [joins("theirs", "for Bob"), joins("ours01", &ours)]});
        assert_eq!(joining(&list, now), ["theirs"]);
    }
}
