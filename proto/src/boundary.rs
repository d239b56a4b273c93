//! Fuzzes untrusted input (join tokens and messages), and tests that no message prints its secrets.

use crate::fuzz;
use crate::token::tests::{SECRET, token};
use crate::token::{JoinToken, is_dns_name, is_pin, parse_endpoint};
use crate::v1::*;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proptest::prelude::*;
use prost::Message;
use prost_types::FileDescriptorSet;
use prost_types::field_descriptor_proto::Type;
use std::fmt::Debug;

fn json() -> Vec<u8> {
    let text = token().encode().expect("valid");
    URL_SAFE_NO_PAD.decode(&text[3..]).expect("base64")
}

fn read<M: Message + Default + Debug>(bytes: &[u8]) {
    if let Ok(message) = M::decode(bytes) {
        assert!(!format!("{message:?}").is_empty());
        assert!(message.encoded_len() == message.encode_to_vec().len());
    }
}

proptest! {
    #![proptest_config(fuzz::config())]

    #[test]
    fn fuzz_tokens(
        text in prop_oneof![fuzz::text(), fuzz::damaged_text(&[&token().encode().expect("valid")])],
        inside in fuzz::damaged(vec![json()]),
    ) {
        for text in [text, format!("q1.{}", URL_SAFE_NO_PAD.encode(inside))] {
            match JoinToken::decode(&text) {
                // An accepted token survives a round trip.
                Ok(token) => prop_assert_eq!(JoinToken::decode(&token.encode().expect("valid")), Ok(token)),
                Err(problem) => {
                    prop_assert!(!problem.what.is_empty());
                    let printed = format!("{problem} {problem:?}");
                    prop_assert!(!printed.contains(SECRET));
                }
            }
        }
    }

    #[test]
    fn fuzz_endpoints(text in fuzz::text()) {
        let _ = (is_pin(&text), is_dns_name(&text));
        if let Ok(endpoint) = parse_endpoint(&text) {
            let plain = |b: u8| b.is_ascii_alphanumeric() || b".-:".contains(&b);
            prop_assert!(endpoint.host.bytes().all(plain) && (1..=65_535).contains(&endpoint.port));
        }
    }

    #[test]
    fn fuzz_messages(bytes in prop_oneof![
        prop::collection::vec(any::<u8>(), 0..64),
        fuzz::damaged(vec![done().encode_to_vec(), delivery().encode_to_vec()]),
    ]) {
        read::<AgentMessage>(&bytes);
        read::<CoordinatorMessage>(&bytes);
        read::<EnrollRequest>(&bytes);
        read::<PlanRequest>(&bytes);
        read::<AddArtifactRequest>(&bytes);
        read::<Order>(&bytes);
        read::<OrderResult>(&bytes);
        read::<JoinMaterial>(&bytes);
        read::<Problem>(&bytes);
    }
}

fn done() -> AgentMessage {
    let done = OrderDone {
        result: Some(OrderResult::default()),
        sealed: SECRET.into(),
        ..OrderDone::default()
    };
    AgentMessage::from(agent_message::Message::Done(Box::new(done)))
}

fn delivery() -> CoordinatorMessage {
    let delivery = Delivery {
        order: Some(Order::default()),
        sealed: SECRET.into(),
    };
    CoordinatorMessage::from(coordinator_message::Message::Delivery(Box::new(delivery)))
}

#[test]
fn debug_output_omits_secrets() {
    let material = JoinMaterial {
        files: [("ca.key".to_owned(), SECRET.into())].into(),
        token: SECRET.to_owned(),
        ..JoinMaterial::default()
    };
    let enroll = EnrollRequest {
        token_secret: SECRET.to_owned(),
        ..EnrollRequest::default()
    };
    let made = CreateTokenResponse {
        token: SECRET.to_owned(),
        ..CreateTokenResponse::default()
    };
    let chunk = FileChunk {
        data: SECRET.into(),
    };
    let part = SnapshotPart {
        part: Some(snapshot_part::Part::Data(SECRET.into())),
    };
    let bytes = format!("{:?}", SECRET.as_bytes());
    let bytes = bytes.trim_matches(['[', ']']);
    for printed in [
        format!("{material:?} {material:#?}"),
        format!("{enroll:?} {enroll:#?}"),
        format!("{made:?} {made:#?}"),
        format!("{:?} {:#?}", done(), done()),
        format!("{:?} {:#?}", delivery(), delivery()),
        format!("{chunk:?} {part:?} {part:#?}"),
        format!("{:?}", token()),
    ] {
        assert!(
            !printed.contains(SECRET) && !printed.contains(bytes),
            "{printed}"
        );
    }
}

/// A field whose name suggests a secret must be in a message that `redacted` covers, or be listed here with a reason.
#[test]
fn a_new_secret_field_needs_redaction() {
    const REDACTED: &[&str] = &[
        "GeneratedPassword",
        "HttpsAnswer",
        "OutboundAnswer",
        "SetNotificationsRequest",
        "SetApplicationBackupsRequest",
        "Chart",
        "ExternalEtcd",
        "JoinMaterial",
        "Registry",
        "Delivery",
        "OrderDone",
        "EnrollRequest",
        "CreateTokenResponse",
    ];
    const NO_SECRET: [(&str, &str); 5] = [
        ("MissingSecret", "secret"),       // its name
        ("ApplicationForm", "secrets"),    // their paths
        ("ClusterConfig", "token_ttl"),    // a length of time
        ("AptSource", "key_pem"),          // a public key
        ("ClusterObjects", "join_tokens"), // ids, without the secret halves
    ];
    const SECRET_WORDS: [&str; 6] = [
        "secret",
        "token",
        "sealed",
        "key_pem",
        "password",
        "kubeconfig",
    ];
    let set = FileDescriptorSet::decode(crate::DESCRIPTOR).expect("the descriptor");
    let mut found = Vec::new();
    for message in set.file.iter().flat_map(|file| &file.message_type) {
        for field in &message.field {
            // Check only scalar fields. Nested messages are checked separately.
            let value = matches!(field.r#type(), Type::String | Type::Bytes);
            let suspicious = SECRET_WORDS.iter().any(|word| field.name().contains(word));
            // A page token is only a position in a list.
            let public = ["_id", "_unix", "page_token"];
            let public = public.iter().any(|it| field.name().ends_with(it));
            if value
                && suspicious
                && !public
                && !NO_SECRET.contains(&(message.name(), field.name()))
            {
                assert!(
                    REDACTED.contains(&message.name()),
                    "{}.{} would be printed",
                    message.name(),
                    field.name()
                );
                found.push(message.name());
            }
        }
    }
    found.dedup();
    assert_eq!(found.len(), REDACTED.len(), "{found:?}");
}
