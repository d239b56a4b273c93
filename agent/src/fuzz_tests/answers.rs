//! Fuzzes what preflight, installation and the storage check read: tables, variables, metrics, JSON and TOML.

use crate::ceph;
use crate::containerd::config::{Generation, HostConfig, Settings, render};
use crate::etcd::metrics;
use crate::fuzz;
use crate::kubernetes::objects::serving_csrs;
use crate::net::listeners;
use crate::orders::preflight::environment;
use crate::testing::fixtures::containerd_settings;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use proptest::prelude::*;
use serde_json::Value;
use std::collections::BTreeMap;
use toml_edit::DocumentMut;

const METRICS: &str = "# TYPE etcd_server_has_leader gauge\netcd_server_has_leader 1\netcd_server_leader_changes_seen_total 3\n\
    etcd_server_proposals_pending 12\n\
    grpc_server_started_total{grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 1e+06\n\
    grpc_server_handled_total{grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 5\n";
const LISTENERS: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n   \
    0: 0100007F:094B 00000000:0000 0A 00000000:00000000 00:00000000 00000000   104        0 24190 1\n";
const VARIABLES: &str = "PATH=\"/usr/bin:/bin\"\nexport HTTPS_PROXY='http://proxy:3128'\nno_proxy=10.0.0.0/8,.example.org,fd00::/8\n";
const REQUESTS: &str = r#"{"items": [{"spec": {"signerName": "kubernetes.io/kubelet-serving", "username": "system:node:n1"},
    "status": {"conditions": [{"type": "Approved"}], "certificate": "Y3J0"}},
    {"spec": {"signerName": "kubernetes.io/kubelet-serving", "username": "system:node:n2"}, "status": {}}]}"#;
const DROP_IN: &str = "version = 2\n[plugins.\"io.containerd.grpc.v1.cri\".registry]\nconfig_path = \"/etc/containerd/certs.d\"\n\
    [plugins.\"io.containerd.grpc.v1.cri\".containerd.runtimes.runc.options]\nSystemdCgroup = false\n[[stream_processors]]\nid = \"x\"\n";

proptest! {
    #![proptest_config(super::config(4))]

    #[test]
    fn fuzz_etcd_metrics(text in fuzz::damaged_text(&[METRICS])) {
        if metrics::parse(&text).is_some() {
            prop_assert!(text.contains("etcd_server_has_leader "));
        }
        if metrics::parse_requests(&text).is_some() {
            prop_assert!(text.contains("grpc_server_started_total"));
        }
    }

    #[test]
    fn fuzz_listeners_and_proxy_variables(
        table in fuzz::damaged_text(&[LISTENERS]),
        variables in fuzz::damaged_text(&[VARIABLES]),
        address in fuzz::text(),
    ) {
        prop_assert!(listeners::parse(table.as_bytes()).len() <= table.lines().count());
        let variables = crate::host::variables::parse(&variables);
        prop_assert!(variables.keys().all(|name| !name.starts_with('#')));
        let finding = environment::evaluate_proxy(&variables, &["10.0.0.1".to_owned(), address]);
        prop_assert!(!finding.name.is_empty());
    }

    #[test]
    fn fuzz_kubelet_serving_csrs(text in fuzz::damaged_text(&[REQUESTS]), user in fuzz::text()) {
        let Ok(mut list) = serde_json::from_str::<Value>(&text) else { return Ok(()) };
        let requests = |list: &Value| Vec::from_iter(list["items"].as_array().into_iter().flatten().flat_map(|it| serde_json::from_value::<CertificateSigningRequest>(it.clone())));
        let nodes = serving_csrs::nodes(&requests(&list));
        prop_assert!(nodes.len() <= serving_csrs::pending(&requests(&list)).count());
        // Only a user that is authenticated as a node counts as a node.
        if let Some(spec) = list.pointer_mut("/items/1/spec").and_then(Value::as_object_mut) {
            spec.insert("username".to_owned(), user.clone().into());
            let named = |node: &String| user == format!("system:node:{node}");
            let others = nodes.iter().filter(|node| *node != "n2").count();
            let now = serving_csrs::nodes(&requests(&list));
            prop_assert!(now.iter().filter(|node| !nodes.contains(node)).all(named));
            prop_assert!(now.len() <= others + 1);
        }
    }

    /// For any output of Ceph's tools, Ceph counts as healthy only if it says so.
    #[test]
    fn fuzz_ceph_output(answers in fuzz::damaged_text(&[ceph::testing::ANSWERS])) {
        if let Some(state) = ceph::state::State::parse(&answers) {
            let view = ceph::view::of(&state, &BTreeMap::new(), 0);
            prop_assert!(view.health != "healthy" || answers.contains("HEALTH_OK"));
        }
    }

    /// The merged configuration is always valid TOML, in the version that this containerd reads.
    #[test]
    fn fuzz_containerd_drop_ins(
        one in fuzz::damaged_text(&[DROP_IN]),
        other in fuzz::damaged_text(&[DROP_IN, "version = '2'", "plugins = 1", "[plugins]\nx.y = {}"]),
        version in fuzz::text(),
    ) {
        let _ = Generation::parse(&version);
        let settings = Settings { restrict_oom_score_adj: true, fallback: Some(""), ..containerd_settings(Generation::One) };
        let drop_ins = BTreeMap::from([("10.toml".to_owned(), one), ("20.toml".to_owned(), other)]);
        if let Ok(text) = render(&settings, &HostConfig::default(), &drop_ins) {
            let read = text.parse::<DocumentMut>();
            prop_assert!(read.is_ok(), "{}", text);
            let version = read.ok().and_then(|it| it.get("version")?.as_integer());
            prop_assert_eq!(version, Some(2), "{}", text);
        }
    }
}
