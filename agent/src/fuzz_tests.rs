//! Fuzzes the agent's inputs: orders, foreign files, tables of the kernel and of tools, and server responses. Each must be parsed or
//! rejected without a panic, and none may inject content into what the agent writes.

mod answers;
mod objects;

use crate::etcd::standalone::environment;
use crate::fuzz;
use crate::haproxy::config::{IpFamily, intact_digest, render};
use crate::haproxy::{Instance, stats};
use crate::host::{routes, version};
use crate::kubeadm::config::Config;
use crate::kubeadm::{bootstrap_token, documents};
use crate::kubernetes::kubeconfig;
use crate::kubernetes::objects::{cluster_info, kube_proxy, kubeadm_config};
use crate::kubernetes::testing::KUBECONFIG;
use crate::observe::endpoint::sockets;
use crate::orders::install::packages::dependencies::parse_control;
use crate::orders::install::packages::installed::Installed;
use crate::runner::admission::{Decision, decide};
use crate::state::fence::Fence;
use crate::state::journal::{Entry, State};
use crate::testing::fixtures::{balancer_with, frontend_to, member_at, node_at};
use proptest::prelude::*;
use prost::Message;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_proto::{cidr, debian};
use serde_json::json;
use std::net::SocketAddr;

const SOCKETS: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n   \
    1: 0B004D0A:9C40 32004D0A:192B 01 00000000:00000000 00:00000000 00000000     0        0 12 1\n   \
    0: 0000000000000000FFFF00000B004D0A:A000 0000000000000000FFFF000032004D0A:192B 01 0:0 00:0 0 0 0 21\n";
const STATS: &str = "# pxname,svname,qcur,scur,stot,status,type,check_status,check_code,last_chk,addr,\n\
    api,FRONTEND,,1,2,OPEN,0,,,,,\napi,n2,0,3,4,DOWN,2,L4CON,,\"Connection refused, at \"\"connect\"\"\",10.0.0.2:6443,\n";
const CONTROL: &str = "Package: demo\nVersion: 1:2.0-1\nPre-Depends: dpkg (>= 1.15)\nDepends: libc6 (>= 2.34),\n iptables | nftables\n\
    Provides: example (= 1), other\n";
const ROUTES: &str = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\nens3\t00004D0A\t00000000\t0001\t0\t0\t0\t0000FFFF\n";
const ROUTES6: &str = "fd000000000000000000000000000000 40 00000000000000000000000000000000 00 00000000000000000000000000000000 00000100 ens3\n";
const DOCUMENTS: &str = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\napiServer:\n  extraArgs:\n  - name: v\n    \
    value: '4'\nnetworking: {podSubnet: 10.244.0.0/16}\netcd: {local: {dataDir: /var/lib/etcd}}\n---\n\
    apiVersion: kubeadm.k8s.io/v1beta4\nkind: JoinConfiguration\nnodeRegistration: {taints: []}\ndiscovery: {timeout: 5m}\n---\n\
    apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\nbootstrapTokens: []\nlocalAPIEndpoint: {}\n---\n\
    apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\nmaxPods: 110\n";

fn cluster() -> ClusterConfig {
    ClusterConfig {
        id: "01J0000000000000000000000".into(),
        name: "c".into(),
        version: "v1.33.13".into(),
        distribution: Distribution::Kubeadm as i32,
        ..ClusterConfig::default()
    }
}

fn node(name: &str) -> NodeConfig {
    node_at(name, "10.0.0.1")
}

/// Everything that is rendered from the user's document, unless that is refused.
fn rendered(document: String) -> Vec<String> {
    const TOKEN: &str = "abcdef.0123456789abcdef";
    let mut cluster = cluster();
    cluster.kubeadm_documents.push(document);
    let Ok(config) = Config::build(&cluster, &node("n1")) else {
        return Vec::new();
    };
    let _ = (
        config.etcd_data(),
        config.version(),
        config.control_plane_taints(),
    );
    vec![
        config.for_init(),
        config.for_certificates("/tmp/x"),
        config.for_existing_etcd(&[member_at("n1", "https://10.0.0.1:2380")]),
        config.for_cluster_objects(TOKEN),
        config.for_join(TOKEN, &[]),
    ]
}

/// An order with a sample of everything that an agent writes to disk.
fn order() -> Order {
    let backends = [("n1", "10.0.0.1", 6443)];
    let api = frontend_to("api", 6443, HealthCheck::Readyz, &backends);
    let action = balancer_with(vec![api]);
    Order {
        id: "01JD0000000000000000000001".into(),
        generation: 1,
        epoch: 1,
        cluster: Some(cluster()),
        node: Some(node("n1")),
        action: Some(Action::ConfigureLoadBalancer(action)),
        ..Order::default()
    }
}

/// Whether an HAProxy configuration may contain this line, whatever its input values were.
fn is_expected_line(line: &str) -> bool {
    let guards_statistics = [
        "acl admitted src 127.0.0.0/8 ::1",
        "http-request deny unless admitted",
    ];
    if guards_statistics.contains(&line.trim()) {
        return true;
    }
    let mut words = line.split_whitespace();
    let first = words.next().unwrap_or_default();
    let known = [
        "global",
        "defaults",
        "frontend",
        "listen",
        "server",
        "bind",
        "balance",
        "option",
        "http-check",
        "log",
        "chroot",
        "stats",
        "hard-stop-after",
        "server-state-file",
        "load-server-state-from-file",
        "nbthread",
        ".if",
        "httpclient.ssl.verify",
        ".endif",
        "user",
        "group",
        "daemon",
        "mode",
        "retries",
        "srvtcpka-idle",
        "srvtcpka-intvl",
        "srvtcpka-cnt",
        "default-server",
        "timeout",
        "#",
        "",
    ];
    known.contains(&first) && (first != "server" || words.nth(2) == Some("check"))
}

/// Runs a fraction of the usual cases, because unoptimized parsers of YAML and TOML take milliseconds for each.
fn config(divisor: u32) -> ProptestConfig {
    let mut config = fuzz::config();
    config.cases /= divisor;
    config
}

proptest! {
    #![proptest_config(config(4))]

    #[test]
    fn fuzz_kubeconfigs(text in fuzz::damaged_text(&[KUBECONFIG]), server in fuzz::text()) {
        let _ = kubeconfig::current_server(&text);
        // The result is a valid kubeconfig that differs only in the server.
        if let Ok(Some(changed)) = kubeconfig::with_endpoint(&text, "https://10.0.0.9:6443") {
            prop_assert_eq!(kubeconfig::current_server(&changed), Ok("https://10.0.0.9:6443".to_owned()));
        }
        let _ = kubeconfig::with_endpoint(&text, &server);
        let _ = kubeconfig::with_server(&text, &server);
        let _ = kubeconfig::with_pair_file(&text, &server);
        let _ = (kubeconfig::split_url(&server), kubeconfig::split_authority(&server));
    }

    #[test]
    fn fuzz_kernel_tables(text in fuzz::damaged_text(&[SOCKETS, ROUTES, ROUTES6])) {
        let target: SocketAddr = "10.77.0.50:6443".parse().expect("an address");
        prop_assert!(sockets::connected_to(&text, &[target]).iter().all(|socket| socket.remote == target));
        let routes = routes::routes_v4(&text).into_iter().chain(routes::routes_v6(&text));
        for route in routes {
            prop_assert!(cidr::overlap(&route.block, &route.block));
        }
        let _ = cidr::parse_list(&text);
    }

    #[test]
    fn fuzz_haproxy_stats(text in fuzz::damaged_text(&[STATS])) {
        for row in stats::parse(&text).unwrap_or_default() {
            prop_assert!(!(row.is_server() && row.is_frontend()));
            let _ = (row.is_up(), row.detail(), row.connections());
        }
    }

    #[test]
    fn fuzz_packages(text in fuzz::damaged_text(&[CONTROL]), other in fuzz::text()) {
        let _ = (parse_control(&text), Installed::parse(&text), debian::relation::provided(&text));
        prop_assert_eq!(debian::version::compare(&text, &other), debian::version::compare(&other, &text).reverse());
        prop_assert_eq!(debian::version::compare(&text, &text), std::cmp::Ordering::Equal);
        let _ = (version::parse_version(&text), debian::version::matches(&text, &other));
    }

    #[test]
    fn fuzz_kubeadm_documents(text in fuzz::damaged_text(&[DOCUMENTS])) {
        let _ = documents::parse(std::slice::from_ref(&text));
        for text in rendered(text) {
            prop_assert!(documents::parse(std::slice::from_ref(&text)).is_ok(), "{}", text);
        }
    }

    /// Fields with an unexpected shape are rejected or preserved, and never cause a panic in a derived document.
    #[test]
    fn fuzz_shapes_of_kubeadm_documents(
        kind in prop::sample::select(vec!["ClusterConfiguration", "InitConfiguration", "JoinConfiguration"]),
        field in prop::sample::select(vec![
            "discovery", "discovery/bootstrapToken", "nodeRegistration", "nodeRegistration/taints", "localAPIEndpoint",
            "bootstrapTokens", "networking", "apiServer", "apiServer/certSANs", "etcd", "etcd/local", "etcd/local/extraArgs",
        ]),
        value in prop::sample::select(vec!["x", "1", "null", "[]", "[x]", "{}", "{x: y}", "[[x], {name: 1}]"]),
    ) {
        let mut value = value.to_owned();
        for key in field.rsplit('/') {
            value = format!("{{{key}: {value}}}");
        }
        let inner = &value[1..value.len() - 1];
        rendered(format!("{{apiVersion: kubeadm.k8s.io/v1beta4, kind: {kind}, {inner}}}"));
    }

    /// Names are validated when the cluster file is read. Even an unvalidated name must remain a single value of a single field.
    #[test]
    fn fuzz_names_in_kubeadm_documents(name in fuzz::text(), domain in fuzz::text()) {
        let cluster = ClusterConfig { dns_domain: domain, extra_names: vec![name.clone()], ..cluster() };
        let config = Config::build(&cluster, &node(&name)).expect("no documents of the user");
        let read = documents::parse(&[config.for_init()]).expect("YAML");
        prop_assert_eq!(read.len(), 4);
        prop_assert_eq!(&read[0].1["nodeRegistration"]["name"], &json!(name));
    }

    #[test]
    fn fuzz_etcd_environment(text in fuzz::text(), name in fuzz::text()) {
        let _ = environment::identity(&text);
        let _ = environment::without_initial_peers(&text);
        let cluster = ClusterConfig { id: text, ..cluster() };
        let initial = [MemberAddress { name: name.clone(), peer_url: "https://10.0.0.1:2380".into() }];
        let address = "10.0.0.1".parse().expect("an address");
        if let Ok(file) = environment::render(&cluster, &node(&name), address, environment::StartMode::New, &initial) {
            let known = |line: &str| line.starts_with("ETCD_") || line.starts_with("# ");
            prop_assert!(file.lines().all(known), "{}", file);
            let settled = environment::without_initial_peers(&file);
            prop_assert_eq!(&environment::without_initial_peers(&settled), &settled);
            prop_assert_eq!(environment::identity(&settled), environment::identity(&file));
            prop_assert_eq!(file.lines().filter(|line| line.starts_with("ETCD_NAME=")).count(), 1);
        }
    }

    #[test]
    fn fuzz_load_balancers(name in fuzz::text(), server in fuzz::text(), address in fuzz::text(), digest in fuzz::text()) {
        let frontend = |name: &str, server: &str, address: &str| frontend_to(name, 6443, HealthCheck::Tcp, &[(server, address, 6443)]);
        let mut texts = Vec::new();
        for (digest, frontend) in [
            (digest.as_str(), frontend("api", "n1", "10.0.0.1")),
            ("sha256:0a", frontend(&name, "n1", "10.0.0.1")),
            ("sha256:0a", frontend("api", &server, "10.0.0.1")),
            ("sha256:0a", frontend("api", "n1", &address)),
        ] {
            let order = ConfigureLoadBalancer { digest: digest.into(), frontends: vec![frontend], ..Default::default() };
            texts.extend(render(Instance::Balancer, &order, IpFamily::Both));
        }
        for text in texts {
            prop_assert!(text.lines().all(is_expected_line), "{}", text);
            // The server and its backup.
            prop_assert_eq!(text.lines().filter(|line| line.trim_start().starts_with("server ")).count(), 2);
            prop_assert!(intact_digest(&text).is_some());
        }
        let _ = intact_digest(&name);
    }

    /// Every decodable order gets a decision, and an accepted order has an ID that is safe as a file name.
    #[test]
    fn fuzz_orders(bytes in fuzz::damaged(vec![order().encode_to_vec()])) {
        let Ok(order) = Order::decode(bytes.as_slice()) else { return Ok(()) };
        let mut fence = Fence { epoch: 1, ..Fence::default() };
        match decide(None, &order, &fence) {
            Decision::Start => {
                prop_assert!(order.action.is_some() && order.epoch >= 1);
                prop_assert!(order.id.len() == 26 && order.id.bytes().all(|b| b.is_ascii_alphanumeric()));
            }
            Decision::Refuse(problem) => prop_assert!(!problem.what.is_empty()),
            other @ (Decision::AlreadyRunning | Decision::ReturnRecorded(_) | Decision::Recompute) => {
                prop_assert!(false, "{:?} without having seen it", other);
            }
        }
        fence.raise(&order);
        prop_assert!(fence.epoch >= 1);
        // The order survives a round trip through the journal's format.
        let entry = Entry::new(order.clone(), State::Accepted);
        let text = serde_json::to_vec(&entry).expect("JSON");
        prop_assert_eq!(serde_json::from_slice::<Entry>(&text).expect("the same form").order, order.clone());
        if let Some(Action::ConfigureLoadBalancer(action)) = &order.action
            && let Ok(text) = render(Instance::Balancer, action, IpFamily::V4)
        {
            prop_assert!(text.lines().all(is_expected_line), "{}", text);
        }
    }

    #[test]
    fn fuzz_cluster_objects(text in fuzz::damaged_text(&[KUBECONFIG, DOCUMENTS]), more in fuzz::text()) {
        let data = |key: &str| crate::kubernetes::testing::object(json!({"data": {key: text, "other": more}, "metadata": {"name": more}}));
        let info = data("kubeconfig");
        let _ = (cluster_info::server(&info), cluster_info::endpoint(&info), cluster_info::signer_ids(&info));
        let _ = cluster_info::server_patch(&info, "https://10.0.0.9:6443");
        let proxy = data("kubeconfig.conf");
        let _ = (kube_proxy::endpoint(&proxy), kube_proxy::server_patch(&proxy, "https://10.0.0.9:6443"));
        let odd = [json!({"data": {"description": text}}), json!(more), json!({"spec": more, "status": {"conditions": more}})];
        let _ = kube_proxy::ready_by_node(&Vec::from_iter(odd.clone().into_iter().flat_map(serde_json::from_value)));
        let _ = bootstrap_token::secrets_for_node(&more, &Vec::from_iter(odd.into_iter().flat_map(serde_json::from_value)));
        let _ = kubeadm_config::read(&data("ClusterConfiguration"));
        let _ = bootstrap_token::lifetime(&more);
    }
}

proptest! {
    // Each case writes a file, so run fewer of them.
    #![proptest_config(config(20))]

    #[test]
    fn fuzz_journal_records(bytes in fuzz::damaged(vec![
        serde_json::to_vec(&Entry::new(order(), State::Running { unit: "u".into() })).expect("JSON"),
    ])) {
        let folder = tempfile::tempdir().expect("folder");
        let paths = crate::paths::Paths::under(folder.path());
        std::fs::create_dir_all(paths.journal()).expect("folder");
        let id = order().id;
        std::fs::write(crate::state::journal::path_of(&paths.journal(), &id), bytes).expect("written");
        if let Ok(Some(entry)) = crate::state::journal::read(&paths, &id) {
            prop_assert_eq!(entry.order.id, id);
        }
    }
}
