//! Cluster files may be generated from untrusted input. These tests check that no value can inject syntax anywhere it is used.

use super::*;
use crate::fuzz;
use proptest::prelude::*;
use serde_json::{Value, json};

/// Strings with a special meaning in configuration files, arguments or terminals.
const HOSTILE: [&str; 22] = [
    "",
    " ",
    "a b",
    "a\nb",
    "a\n    server evil 10.0.0.66:6443",
    "a\r\nb",
    "a\tb",
    "a\0b",
    "$(id)",
    "`id`",
    "a;id",
    "a|id",
    "a&&id",
    "a'b",
    "a\"b",
    "a\\b",
    "a#b",
    "../../etc/cron.d/x",
    "/etc/passwd",
    "--kubeconfig=/root",
    "a\u{1b}[2J",
    "a\u{202e}b",
];

/// The packaged example files.
const EXAMPLES: [&str; 2] = [
    include_str!("../../../../packaging/examples/kubeadm.yaml"),
    include_str!("../../../../packaging/examples/etcd.yaml"),
];

/// A valid file that sets every field whose value reaches a node.
fn good() -> Value {
    json!({
        "name": "prod",
        "distribution": "kubeadm",
        "version": "v1.33.13",
        "endpoint": "k8s.example.org:6443",
        "certificateNames": ["k8s.example.com"],
        "loadBalancer": {"mode": "managed", "frontends": [{"name": "web", "port": 443, "backendPort": 30443, "to": "workers"}]},
        "nodes": [
            {"name": "lb1", "address": "10.0.0.10", "roles": ["load-balancer"]},
            {"name": "cp1", "address": "10.0.0.1", "roles": ["control-plane"], "zone": "a"},
            {"name": "w1", "address": "10.0.0.2", "roles": ["worker"], "labels": {"disk": "ssd"},
             "taints": [{"key": "dedicated", "value": "batch", "effect": "NoSchedule"}]},
        ],
        "ignorePreflightErrors": ["NumCPU"],
        "kubernetes": {
            "podSubnet": "10.244.0.0/16,fd00:1::/64",
            "serviceSubnet": "10.96.0.0/12",
            "dnsDomain": "cluster.local",
            "containerd": {"sandboxImage": "registry.k8s.io/pause:3.10"},
        },
        "install": {"apt": {"uri": "https://pkgs.example.org/deb/", "suite": "/", "components": [], "key": "key.asc"}},
    })
}

fn attachments() -> BTreeMap<String, String> {
    let names = ["key.asc", "cni.yaml"];
    names.map(|name| (name.to_owned(), String::new())).into()
}

fn resolved(file: &Value) -> Result<Spec, Vec<Problem>> {
    // JSON is valid YAML, and escapes every special character.
    resolve(&file.to_string(), &attachments(), &|_| None)
}

/// The JSON pointer of each string, and the field that its error must name.
const PLACES: [(&str, &str); 17] = [
    ("/name", "name"),
    ("/version", "version"),
    ("/endpoint", "endpoint"),
    ("/certificateNames/0", "certificateNames"),
    ("/loadBalancer/frontends/0/name", "loadBalancer.frontends"),
    ("/nodes/1/name", "nodes[1]"),
    ("/nodes/1/address", "nodes[1]"),
    ("/nodes/1/zone", "nodes[1]"),
    ("/nodes/2/labels/disk", "nodes[2]"),
    ("/nodes/2/taints/0/key", "nodes[2]"),
    ("/nodes/2/taints/0/value", "nodes[2]"),
    ("/nodes/2/taints/0/effect", "nodes[2]"),
    ("/ignorePreflightErrors/0", "ignorePreflightErrors"),
    ("/kubernetes/podSubnet", "kubernetes.podSubnet"),
    ("/kubernetes/serviceSubnet", "kubernetes.serviceSubnet"),
    ("/kubernetes/dnsDomain", "kubernetes.dnsDomain"),
    (
        "/kubernetes/containerd/sandboxImage",
        "kubernetes.containerd.sandboxImage",
    ),
];

fn with(location: &str, value: impl serde::Serialize) -> Value {
    let mut file = good();
    *file.pointer_mut(location).expect("a place of the file") = json!(value);
    file
}

#[test]
fn hostile_texts_are_refused_by_field() {
    let spec = resolved(&good()).expect("the file is right");
    assert_eq!((spec.nodes.len(), spec.frontends.len()), (3, 1));
    for (location, field) in PLACES {
        for text in HOSTILE {
            // Kubernetes allows empty label and taint values.
            if text.is_empty()
                && ["/nodes/2/labels/disk", "/nodes/2/taints/0/value"].contains(&location)
            {
                continue;
            }
            let Err(problems) = resolved(&with(location, text)) else {
                panic!("{text:?} was taken at {location}");
            };
            // A character that YAML forbids fails the parse before any field is known.
            let named = |problem: &Problem| {
                problem.r#where.contains(field) || problem.code == "file-syntax"
            };
            assert!(
                problems.iter().any(named),
                "{location} {text:?}: {problems:?}"
            );
        }
    }
}

#[test]
fn hostile_keys_and_package_sources_are_refused() {
    for text in HOSTILE {
        let file = with("/nodes/2/labels", json!({text: "x"}));
        assert!(resolved(&file).is_err(), "label {text:?}");
        let mut file = good();
        file["kubernetes"]["containerd"]["dropIns"] = json!({text: "key.asc"});
        assert!(resolved(&file).is_err(), "drop-in {text:?}");
    }
    for (field, text) in [
        ("uri", "https://a/\nTrusted: yes"),
        ("uri", "https://a/ b"),
        ("uri", "ftp://a/"),
        ("suite", "stable\nTrusted: yes"),
        ("suite", ""),
    ] {
        let file = with(&format!("/install/apt/{field}"), text);
        assert!(resolved(&file).is_err(), "{field} {text:?}");
    }
    assert!(resolved(&with("/install/apt/components", ["main\nTrusted: yes"])).is_err());
}

#[test]
fn invalid_frontends_versions_and_subnets_are_rejected() {
    let frontends: [Value; 7] = [
        json!([{"name": "api", "port": 80, "to": "all"}]),
        json!([{"name": "api-8443", "port": 80, "to": "all"}]),
        json!([{"name": "quorate-stats", "port": 80, "to": "all"}]),
        json!([{"name": "123", "port": 80, "to": "all"}]),
        json!([{"name": "web", "port": 80, "to": "all"}, {"name": "web", "port": 81, "to": "all"}]),
        json!([{"name": "web", "port": 80, "backendPort": 0, "to": "all"}]),
        json!([{"name": "web", "port": 8080, "to": "all"}]),
    ];
    for frontends in frontends {
        let file = with("/loadBalancer/frontends", &frontends);
        assert!(resolved(&file).is_err(), "{frontends}");
    }
    for version in [
        "v+1.+33.+13",
        "vv1.33.13",
        "1.33",
        "1.33.13.1",
        "1.33.99999999999",
    ] {
        assert!(resolved(&with("/version", version)).is_err(), "{version}");
    }
    for subnet in [
        "10.0.0.0",
        "10.0.0.0/33",
        "10.0.0.0/+8",
        "10.0.0.0/0",
        "fd00::/129",
        "10.0.0.0/8,10.1.0.0/16",
        "a/8",
        ",",
    ] {
        assert!(
            resolved(&with("/kubernetes/podSubnet", subnet)).is_err(),
            "{subnet}"
        );
    }
}

#[test]
fn unreachable_addresses_are_rejected() {
    for (address, good) in [
        ("10.0.0.7", true),
        ("169.254.0.7", false),
        ("127.0.0.1", false),
        ("fe80::7", false),
        ("::1", false),
        ("::", false),
        ("ff02::1", false),
    ] {
        let resolved = resolved(&with("/nodes/1/address", address));
        assert_eq!(resolved.is_ok(), good, "{address}");
    }
}

/// The error suggests the address that the node's agent reports.
#[test]
fn a_dns_name_as_address_is_rejected_with_a_suggestion() {
    let known = |name: &str| (name == "cp1").then(|| "10.0.0.1".to_owned());
    let mut file = with("/nodes/1/address", "cp1.example.org");
    let refused = resolve(&file.to_string(), &attachments(), &known).expect_err("refused");
    assert!(refused[0].what.contains("now 10.0.0.1"), "{refused:?}");
    file["nodes"][1]
        .as_object_mut()
        .expect("a node")
        .remove("address");
    let spec = resolve(&file.to_string(), &attachments(), &known).expect("the file is right");
    assert_eq!(spec.nodes[1].config.address, "10.0.0.1");
}

#[test]
fn yaml_bombs_are_rejected() {
    let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..12 {
        let before = format!("*a{}", level - 1);
        bomb += &format!(
            "a{level}: &a{level} [{}]\n",
            [before.as_str(); 10].join(", ")
        );
    }
    let deep = format!("name: {}{}", "[".repeat(20_000), "]".repeat(20_000));
    for text in [bomb, deep] {
        let refused = resolve(&text, &BTreeMap::new(), &|_| None);
        assert_eq!(refused.expect_err("refused")[0].code, "file-syntax");
    }
}

#[test]
fn an_ipv6_endpoint_is_told_to_use_quotes() {
    let refused = resolve("endpoint: [fd00::1]:6443\n", &BTreeMap::new(), &|_| None);
    assert!(refused.expect_err("refused")[0].next.contains("in quotes"));
}

/// Whether the text is safe in any configuration line or argument.
fn is_plain(text: &str) -> bool {
    text.bytes()
        .all(|b| b.is_ascii_graphic() && !b"'\"`$;|&<>(){}?!\\#".contains(&b))
        && !text.starts_with('-')
}

fn is_safe(spec: &Spec) -> bool {
    let cluster = &spec.cluster;
    let nodes = spec.nodes.iter().map(|node| &node.config);
    let of_nodes = nodes.flat_map(|node| {
        let labels = node.labels.iter().flat_map(|(key, value)| [key, value]);
        let taints = node
            .taints
            .iter()
            .flat_map(|taint| [&taint.key, &taint.value, &taint.effect]);
        [&node.name, &node.address, &node.zone]
            .into_iter()
            .chain(labels)
            .chain(taints)
    });
    let endpoint = cluster.endpoint.iter().map(|endpoint| &endpoint.host);
    let own = [
        &cluster.name,
        &cluster.version,
        &cluster.pod_subnet,
        &cluster.service_subnet,
        &cluster.dns_domain,
    ];
    let names = spec.frontends.iter().map(|frontend| &frontend.name);
    let containerd = spec
        .containerd
        .iter()
        .map(|containerd| &containerd.sandbox_image);
    // No lines means the machines' own apt sources.
    let apt = spec
        .apt
        .iter()
        .all(|apt| matches!(apt.line.lines().count(), 0 | 4));
    apt && of_nodes
        .chain(endpoint)
        .chain(own)
        .chain(names)
        .chain(containerd)
        .chain(&cluster.extra_names)
        .chain(&cluster.ignore_preflight_errors)
        .all(|text| is_plain(text))
}

fn is_reported(problems: &[Problem]) -> bool {
    let reported =
        |problem: &Problem| problem.r#where.starts_with("cluster file") && !problem.what.is_empty();
    !problems.is_empty() && problems.iter().all(reported)
}

fn assert_safe_or_reported(resolved: Result<Spec, Vec<Problem>>) {
    match resolved {
        Ok(spec) => assert!(is_safe(&spec), "{spec:?}"),
        Err(problems) => assert!(is_reported(&problems), "{problems:?}"),
    }
}

/// A single machine without the role `load-balancer`, and these further fields.
pub(super) fn single(more: &str) -> Result<Spec, Vec<Problem>> {
    let text = format!(
        "name: c\ndistribution: kubeadm\nversion: v1.33.13\nendpoint: 10.0.0.1:6443
nodes: [{{name: a, address: 10.0.0.1, roles: [control-plane, worker]}}]\n{more}"
    );
    resolve(&text, &attachments(), &|_| None)
}

#[test]
fn only_a_file_that_asks_for_them_has_services_or_traefik() {
    use quorate_planner::model::Publishing;
    for (more, publishing, balancers, addons) in [
        ("", Publishing::Off, 0, 0),
        ("ingress: none", Publishing::Off, 0, 0),
        ("loadBalancer: {services: true}", Publishing::All, 1, 0),
        ("ingress: traefik", Publishing::OwnClass, 1, 2),
    ] {
        let spec = single(more).unwrap();
        let found = (
            spec.publishing,
            spec.balancers().count(),
            spec.manifests.len(),
        );
        assert_eq!(found, (publishing, balancers, addons), "{more}");
    }
}

#[test]
fn nodes_that_have_joined_are_no_change_of_traefiks_addon() {
    let mut old = single("ingress: traefik").unwrap();
    let mut new = old.clone();
    let applied = &mut old.manifests[1].yaml;
    *applied = applied.replace("replicas: 1", "replicas: 2");
    assert_ne!(new, old);
    new.keep_traefik_of(&old);
    assert_eq!(new, old);

    new.manifests[1].yaml = new.manifests[1].yaml.replace("WARN", "INFO");
    new.keep_traefik_of(&old);
    assert_ne!(new, old, "a later release has changed the add-on");
}

#[test]
fn traefik_is_applied_for_the_present_nodes() {
    let present = single("ingress: traefik").unwrap();
    let mut stored = present.clone();
    let nodes = ["10.9.9.1", "10.9.9.2", "10.9.9.3"].map(|address| NodeConfig {
        address: address.to_owned(),
        member: true,
        load_balancer: true,
        ..NodeConfig::default()
    });
    let earlier = crate::traefik::Layout::new(nodes.iter(), "", None);
    stored.manifests = crate::traefik::around(Vec::new(), &earlier, None, &present.ingress);
    assert_ne!(stored.manifests, present.manifests);
    assert_eq!(stored.manifests_to_apply(None), present.manifests);
}

#[test]
fn a_mistake_about_visitors_names_its_field() {
    for (more, field) in [
        ("https: {hostname: '*.example.com'}", "https.hostname"),
        (
            "https: {hostname: a.example, namespaces: [A_]}",
            "https.namespaces",
        ),
        (
            "https: {hostname: a.example, certificate: key.asc}",
            "https.certificate",
        ),
        (
            "ingress: traefik\nloadBalancer: {statsPort: 80}",
            "Traefik needs port 80",
        ),
        (
            "https: {hostname: a.example, redirect: true}",
            "https.redirect",
        ),
        (
            "loadBalancer: {statsAddress: '10.0.0.1:7441'}",
            "loadBalancer.statsAddress",
        ),
    ] {
        let problems = format!("{:?}", single(more).err());
        assert!(problems.contains(field), "{more}: {problems}");
    }
}

/// The examples need only the attachments that they explain how to get.
#[test]
fn the_examples_are_valid() {
    for text in EXAMPLES {
        let resolved = resolve(text, &attachments(), &|_| None);
        assert!(resolved.is_ok(), "{:?}", resolved.err());
    }
}

proptest! {
    #![proptest_config(fuzz::config())]

    #[test]
    fn fuzz_any_text(text in fuzz::text()) {
        if let Err(problems) = resolve(&text, &BTreeMap::new(), &|_| None) {
            prop_assert!(is_reported(&problems), "{problems:?}");
        }
    }

    #[test]
    fn fuzz_a_damaged_file(text in fuzz::damaged_text(&[
        &good().to_string(),
        EXAMPLES[0],
        EXAMPLES[1],
    ])) {
        assert_safe_or_reported(resolve(&text, &attachments(), &|_| None));
    }

    #[test]
    fn fuzz_any_value(location in prop::sample::select(&PLACES[..]), text in fuzz::text()) {
        assert_safe_or_reported(resolved(&with(location.0, &text)));
    }

    #[test]
    fn fuzz_an_address_that_an_agent_claims(text in fuzz::text()) {
        let mut file = good();
        file["nodes"][1].as_object_mut().expect("a node").remove("address");
        let known = |name: &str| (name == "cp1").then(|| text.clone());
        assert_safe_or_reported(resolve(&file.to_string(), &attachments(), &known));
    }
}

#[test]
fn the_minimum_kubernetes_version_is_1_31() {
    for (version, taken) in [("v1.30.9", false), ("v1.31.0", true)] {
        let file = json!({"name": "c", "distribution": "kubeadm", "version": version, "nodes": [good()["nodes"][1]]});
        let resolved = resolve(&file.to_string(), &BTreeMap::new(), &|_| None);
        assert_eq!(resolved.is_ok(), taken, "{version}");
    }
}

#[test]
fn an_addon_that_is_not_a_manifest_is_rejected() {
    const FILE: &str = "name: c\ndistribution: kubeadm\nversion: v1.33.4\nkubernetes: {addons: [cni.yaml]}\n\
                        nodes: [{name: cp1, address: 10.0.0.1, roles: [control-plane]}]\n";
    let examined = |yaml: &str| {
        let attachments = BTreeMap::from([("cni.yaml".to_owned(), yaml.to_owned())]);
        super::examine(FILE, &attachments, &|_| None).map(|it| it.warnings.len())
    };
    let list = "# A list.\n---\napiVersion: v1\nkind: List\nitems: []\n---\n";
    assert_eq!(examined(list), Ok(0));
    assert_eq!(examined(""), Ok(1));
    for (yaml, cause) in [
        ("404: Not Found", "document 1"),
        ("<html></html>", "document 1"),
        ("apiVersion: v1\nkind: List\n---\nipam: {}", "document 2"),
        ("kind: [", "not YAML"),
    ] {
        let problems = examined(yaml).expect_err(yaml);
        assert!(problems[0].cause.contains(cause), "{}", problems[0]);
    }
}
