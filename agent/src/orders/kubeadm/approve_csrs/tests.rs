//! Tests which requests are approved, with requests that openssl generates.

use super::*;
use crate::kubernetes::objects::serving_csrs::{LIST, PATH};
use crate::kubernetes::testing;
use crate::orders::testing::{api_in_cluster, endpoint_at};
use crate::testing::context::on_control_plane;
use crate::testing::fixtures::node_at;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::v1::ClusterConfig;
use std::process::Command;

pub fn request(subject: &str, names: &str) -> Value {
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new("openssl")
        .current_dir(dir.path())
        .args(["req", "-new", "-newkey", "ec"])
        .args(["-pkeyopt", "ec_paramgen_curve:P-256"])
        .args(["-nodes", "-keyout", "k", "-subj", subject])
        .args(["-addext", &format!("subjectAltName={names}")])
        .output()
        .unwrap();
    assert!(output.status.success());
    json!({
        "metadata": {"name": "csr-1", "resourceVersion": "5"},
        "spec": {
            "signerName": "kubernetes.io/kubelet-serving",
            "username": "system:node:n1",
            "groups": ["system:nodes", "system:authenticated"],
            "usages": ["digital signature", "server auth"],
            "request": STANDARD.encode(output.stdout),
        },
    })
}

pub const SUBJECT: &str = "/O=system:nodes/CN=system:node:n1";
pub const NAMES: &str = "DNS:n1,IP:10.0.0.1";

#[test]
fn allows_only_the_nodes_own_names() {
    let order = ApproveServing {
        nodes: vec![node_at("n1", "10.0.0.1"), node_at("n2", "10.0.0.2")],
        further_names: vec!["fd00::/64".into(), "*.example".into()],
        ..ApproveServing::default()
    };
    let cluster = ClusterConfig {
        endpoint: endpoint_at("10.0.0.50"),
        ..ClusterConfig::default()
    };
    let names = KubeletNames::new(&cluster, &order, Vec::new());
    let judged =
        |request: &Value| validate(&testing::object(request.clone()), &order.nodes[0], &names);
    for names in [NAMES, "IP:fd00::1,DNS:N1.example"] {
        assert_eq!(judged(&request(SUBJECT, names)), Ok(()), "{names}");
    }
    let assert_refused = |subject: &str, names: &str, reason: &str| {
        let reasons = judged(&request(subject, names)).err().unwrap_or_default();
        let reasons = reasons.join("; ");
        assert!(reasons.contains(reason), "{subject} {names}: {reasons}");
    };
    for (names, reason) in [
        ("DNS:n1,IP:10.0.0.10", "10.0.0.10 is not"),
        ("DNS:n1,IP:10.0.0.2", "10.0.0.2 belongs to another"),
        ("IP:10.0.0.50", "10.0.0.50 is a name of the API"),
        (
            "DNS:kubernetes.default",
            "kubernetes.default is a name of the API",
        ),
        ("DNS:*.example", "*.example"),
        ("DNS:n1,URI:spiffe://x", "not a DNS name"),
    ] {
        assert_refused(SUBJECT, names, reason);
    }
    for subject in [
        "/O=system:nodes/CN=system:node:n2",
        "/O=system:masters/CN=system:node:n1",
        "/O=system:nodes/O=x/CN=system:node:n1",
        "/OU=x/O=system:nodes/CN=system:node:n1",
    ] {
        assert_refused(subject, NAMES, "subject");
    }
    let good = request(SUBJECT, NAMES);
    for (field, value) in [
        ("groups", json!(["system:authenticated"])),
        ("usages", json!(["server auth", "client auth"])),
        ("usages", json!(["digital signature"])),
        ("request", json!("bm9uc2Vuc2U=")),
    ] {
        let mut changed = good.clone();
        changed["spec"][field] = value;
        assert!(judged(&changed).is_err(), "{field}");
    }
}

#[tokio::test]
async fn approves_valid_requests_and_warns_about_invalid_ones() {
    let api = api_in_cluster().await;
    let context = on_control_plane(&api);
    let good = request(SUBJECT, NAMES);
    let mut bad = request(SUBJECT, "DNS:other");
    // The kubelet has written the name into its own Node.
    let addresses = json!([{"type": "Hostname", "address": "other"}]);
    api.put(
        "/api/v1/nodes/n1",
        json!({"status": {"addresses": addresses}}),
    );
    let mut other = request(SUBJECT, NAMES);
    bad["metadata"]["name"] = json!("csr-2");
    other["metadata"]["name"] = json!("csr-3");
    other["spec"]["username"] = json!("system:node:n9");
    api.put(LIST, json!({"items": [good, bad, other]}));
    let path = |name: &str| format!("{PATH}/{name}/approval");
    for (name, object) in [("csr-1", &good), ("csr-2", &bad), ("csr-3", &other)] {
        api.put(&path(name), object.clone());
    }
    let order = ApproveServing {
        nodes: vec![node_at("n1", "10.0.0.1")],
        ..ApproveServing::default()
    };
    let checked = check(&context, &order).await;
    assert_eq!(api.get(&path("csr-1")), good, "a check approves nothing");
    let outcome = run(&context, &order).await.unwrap();
    assert_eq!(checked, outcome.result.findings);
    let condition = |name: &str| api.get(&path(name))["status"]["conditions"][0]["type"].clone();
    assert_eq!(condition("csr-1"), "Approved");
    assert_eq!(condition("csr-2"), Value::Null);
    assert_eq!(condition("csr-3"), Value::Null);
    assert_eq!(outcome.result.findings.len(), 1);
    let finding = &outcome.result.findings[0];
    assert_eq!(finding.name, "KubeletServing-n1");
    let problem = finding.problem.as_ref().unwrap();
    assert!(problem.cause.contains("other is not"), "{problem}");
}
