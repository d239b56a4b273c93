//! Builds the Secret of a short-lived bootstrap token that lets one node join.

use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::tokens::{DESCRIPTION_PREFIX, field};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Secret;
use quorate_proto::v1::{Code, Problem};
use rand::RngExt;
use serde_json::{Value, json};
use zeroize::Zeroizing;

const ALPHABET: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
const GROUP: &str = "system:bootstrappers:kubeadm:default-node-token";

pub struct Token {
    pub id: String,
    secret: Zeroizing<String>,
}

impl Token {
    pub fn random() -> Self {
        Token {
            id: random_text(6),
            secret: Zeroizing::new(random_text(16)),
        }
    }

    /// The token in kubeadm's `id.secret` form.
    pub fn full(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{}.{}", self.id, self.secret.as_str()))
    }

    fn secret_name(&self) -> String {
        format!("bootstrap-token-{}", self.id)
    }

    /// Deletes the Secret that kubeadm has created for it.
    pub async fn revoke(&self, client: &Client) -> Result<(), Problem> {
        let secrets = in_system::<Secret>(client);
        secrets
            .delete_if_present(&self.secret_name(), &DeleteParams::default())
            .await
            .map(drop)
    }

    /// The Secret of a token that lets `node` join until `expires`. The node needs the signing usage to verify cluster-info.
    pub fn secret(&self, node: &str, expires: jiff::Timestamp) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "type": "bootstrap.kubernetes.io/token",
            "metadata": {
                "name": self.secret_name(),
                "namespace": "kube-system",
            },
            "stringData": {
                "token-id": self.id,
                "token-secret": self.secret.as_str(),
                "description": description(node),
                "expiration": expires.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
                "usage-bootstrap-authentication": "true",
                "usage-bootstrap-signing": "true",
                "auth-extra-groups": GROUP,
            },
        })
    }
}

fn random_text(length: usize) -> String {
    let mut random = rand::rng();
    (0..length)
        .map(|_| char::from(ALPHABET[random.random_range(0..ALPHABET.len())]))
        .collect()
}

fn description(node: &str) -> String {
    format!("{DESCRIPTION_PREFIX} {node}")
}

/// The names of the Secrets in a list that were created for `node`.
pub fn secrets_for_node(node: &str, list: &[Secret]) -> Vec<String> {
    let own = list
        .iter()
        .filter(|it| field(it, "description") == Some(description(node)));
    own.map(|it| it.name_any()).collect()
}

/// Parses a token's TTL in kubeadm's duration format. The default is 15 minutes.
pub fn lifetime(text: &str) -> Result<jiff::SignedDuration, Problem> {
    if text.is_empty() {
        return Ok(jiff::SignedDuration::from_mins(15));
    }
    let parsed: Option<jiff::SignedDuration> = text.parse().ok();
    parsed
        .filter(jiff::SignedDuration::is_positive)
        .ok_or_else(|| {
            Problem::new(
                Code::TokenTtl,
                format!("{text:?} is not a positive duration"),
            )
            .at("token_ttl")
            .next("use a duration such as 15m or 1h30m")
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;

    #[test]
    fn a_token_has_kubeadms_format() {
        let token = Token::random();
        let full = token.full();
        let (id, secret) = full.split_once('.').unwrap();
        assert_eq!((id.len(), secret.len()), (6, 16));
        assert!(
            id.chars()
                .chain(secret.chars())
                .all(|c| c.is_ascii_digit() || c.is_ascii_lowercase())
        );
        assert_ne!(*Token::random().full(), *full);
    }

    #[test]
    fn a_token_expires_and_only_permits_joining() {
        let token = Token::random();
        let secret = token.secret("w1", "2026-11-21T01:02:03.9Z".parse().unwrap());
        let data = secret["stringData"].as_object().unwrap();
        assert_eq!(data["expiration"], "2026-11-21T01:02:03Z");
        assert_eq!(data["auth-extra-groups"], GROUP);
        assert_eq!(
            secret["metadata"]["name"],
            format!("bootstrap-token-{}", token.id)
        );
        assert_eq!(data.len(), 7);
    }

    #[test]
    fn finds_the_tokens_of_one_node() {
        use base64::Engine;
        let encode = |text: &str| base64::engine::general_purpose::STANDARD.encode(text);
        let secret = |name: &str, text: &str| json!({"metadata": {"name": name}, "data": {"description": encode(text)}});
        let list = [
            secret("a", &description("w1")),
            secret("b", &description("w10")),
            json!({"metadata": {"name": "c"}}),
        ]
        .map(testing::object::<Secret>);
        assert_eq!(secrets_for_node("w1", &list), ["a"]);
        assert!(secrets_for_node("w2", &list).is_empty());
    }

    #[test]
    fn parses_ttls() {
        for (text, minutes) in [
            ("", Some(15)),
            ("15m", Some(15)),
            ("1h30m0s", Some(90)),
            ("soon", None),
            ("-5m", None),
            ("0s", None),
        ] {
            let parsed = lifetime(text).ok().map(|it| it.as_mins());
            assert_eq!(parsed, minutes, "{text}");
        }
    }
}
