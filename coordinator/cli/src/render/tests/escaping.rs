//! No string in a response can control the terminal.

use super::*;
use quorate_text::escape::needs_escape;
use quorate_text::{json, yaml};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

fn assert_safe(text: &str) {
    assert!(!text.contains(|c| c != '\n' && needs_escape(c)), "{text:?}");
}

/// The message with every string replaced by `text`.
fn poisoned<T: Serialize + DeserializeOwned>(message: &T, text: &str) -> T {
    fn fill(value: &mut Value, text: &str) {
        match value {
            Value::String(string) => *string = text.to_owned(),
            Value::Array(list) => list.iter_mut().for_each(|one| fill(one, text)),
            Value::Object(map) => map.values_mut().for_each(|one| fill(one, text)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
    let mut value = serde_json::to_value(message).unwrap();
    fill(&mut value, text);
    serde_json::from_value(value).unwrap()
}

#[test]
fn tables_escape_control_characters() {
    const MALICIOUS: &str = "a\x1b[2J\x07\r\u{9b}1m\u{202e}b";
    let tokens = ListTokensResponse {
        next_page_token: String::new(),
        tokens: vec![TokenInfo::default()],
    };
    let certificates = ListCertificatesResponse {
        certificates: vec![IssuedCertificate::default()],
        ..ListCertificatesResponse::default()
    };
    let audit = ListAuditResponse {
        entries: vec![AuditEntry::default()],
    };
    let artifacts = ListArtifactsResponse {
        artifacts: vec![ArtifactRef {
            images: vec![String::new()],
            ..ArtifactRef::default()
        }],
    };
    let mut refused = fixtures::plan();
    refused.refusals.push(Problem::default());
    let mut noticed = fixtures::status();
    noticed.notices.push(String::new());
    let mut rotation = fixtures::rotation_plan();
    rotation.refusals.push(Problem::default());
    let drifted = fixtures::drifted_endpoint();
    let texts = [STYLE, WIDE].map(|style| {
        [
            poisoned(&refused, MALICIOUS).table(&style),
            poisoned(&noticed, MALICIOUS).table(&style),
            poisoned(&fixtures::check(), MALICIOUS).table(&style),
            poisoned(&fixtures::nodes(), MALICIOUS).table(&style),
            poisoned(&fixtures::operations(), MALICIOUS).table(&style),
            poisoned(&tokens, MALICIOUS).table(&style),
            poisoned(&certificates, MALICIOUS).table(&style),
            poisoned(&audit, MALICIOUS).table(&style),
            poisoned(&artifacts, MALICIOUS).table(&style),
            poisoned(&rotation, MALICIOUS).table(&style),
            poisoned(&fixtures::drifted_endpoint(), MALICIOUS).table(&style),
            poisoned(&fixtures::endpoint(), MALICIOUS).table(&style),
            poisoned(&fixtures::certificates(), MALICIOUS).table(&style),
            crate::render::endpoint::drift(&poisoned(&drifted, MALICIOUS), &style),
        ]
    });
    for text in texts.iter().flatten() {
        assert!(text.contains("\\u{1b}[2J"), "the text is shown: {text}");
        assert_safe(text);
    }
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config { cases: crate::fuzz::config().cases / 4, ..crate::fuzz::config() })]

    /// Strings come from untrusted nodes. Whatever they contain, the output is safe and parses back.
    #[test]
    fn fuzz_responses(text in crate::fuzz::text()) {
        let status = poisoned(&fixtures::status(), &text);

        let check = poisoned(&fixtures::check(), &text);
        let nodes = poisoned(&fixtures::nodes(), &text);
        let plan = poisoned(&fixtures::plan(), &text);
        for table in [status.table(&STYLE), status.table(&WIDE), check.table(&STYLE), nodes.table(&WIDE), plan.table(&STYLE)] {
            assert_safe(&table);
        }
        let document = json::document(&status).expect("JSON");
        for json in [json::pretty(&document), json::line(&document)] {
            assert_safe(&json);
            let read: Value = serde_json::from_str(&json).expect("JSON");
            proptest::prop_assert_eq!(&read["clusters"][0]["name"], &Value::String(text.clone()));
        }
        let yaml = yaml::to_yaml(&document);
        assert_safe(&yaml);
        proptest::prop_assert_eq!(quorate_proto::yaml::from_str::<Value>(&yaml).expect("YAML"), document);
    }
}
