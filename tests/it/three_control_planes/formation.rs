//! Forming in ways that no saved cluster can show: on IPv6 alone, behind an external load balancer, and through a power cut.

use crate::support::expect::{all_ready, ensure_voters};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, hosts};
use crate::support::rotation::rotate_to_external;
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::haproxy::Listener;
use quorate_tests::product::load::{Access, Target};
use quorate_tests::product::{Fleet, endpoint, etcd, haproxy, kubernetes};
use quorate_tests::{runner::Steps, steps};
use std::net::Ipv6Addr;

const BALANCER: &str = "balancer";
const RIGHT: u16 = 6443;
const WITHOUT_N3: u16 = 7002;
const TERMINATING: u16 = 7004;
const SECOND: u16 = 7006;

pub fn control_planes_form_on_ipv6_behind_an_external_load_balancer() -> Steps<Fleet> {
    Steps::on(|| kubernetes::fleet(Lab::open()?, &MEMBERS))
        .prepare(steps![start_the_load_balancer, form_despite_a_power_cut])
        .each(steps![
            ensure_ipv6,
            wrong_listeners_are_refused,
            rotate_to_a_second_listener,
        ])
        .with_checkpoints()
}

fn start_the_load_balancer(fleet: &Fleet) -> Result<()> {
    let balancer = fleet.lab.host(BALANCER)?;
    haproxy::install(&fleet.lab, &balancer)?;
    let members = hosts(fleet, &MEMBERS)?;
    haproxy::serve(
        &balancer,
        &[
            api_listener(RIGHT, &members),
            api_listener(WITHOUT_N3, &members[..2]),
            Listener {
                terminates: true,
                ..api_listener(TERMINATING, &members)
            },
            api_listener(SECOND, &members),
        ],
    )
}

fn listener(fleet: &Fleet, port: u16) -> Result<Target> {
    Ok(Target::ip6(&fleet.lab.find(BALANCER)?, port))
}

fn wrong_listeners_are_refused(fleet: &Fleet) -> Result<()> {
    for (port, why) in [
        (WITHOUT_N3, "never leads to n3"),
        (TERMINATING, "does not pass TLS through"),
    ] {
        let printed = endpoint::refused_external(fleet, CLUSTER, &listener(fleet, port)?)?;
        ensure!(printed.contains(why), "{port}: no {why:?} in: {printed}");
        endpoint::wait_converged(fleet, CLUSTER, &listener(fleet, RIGHT)?)?;
    }
    Ok(())
}

fn rotate_to_a_second_listener(fleet: &Fleet) -> Result<()> {
    let access = Access::kubernetes(fleet.node("n1")?)?;
    let from = listener(fleet, RIGHT)?;
    let to = listener(fleet, SECOND)?;
    rotate_to_external(fleet, &access, &from, &to)?;
    all_ready(fleet, &MEMBERS)
}

/// A correct listener for API servers.
fn api_listener<'a>(port: u16, members: &[&'a Host]) -> Listener<'a> {
    Listener {
        member_port: 6443,
        ipv6: true,
        ..Listener::right(port, members)
    }
}

/// The bootstrap node loses power when etcd has a learner, but Kubernetes has none of its initial objects.
fn form_despite_a_power_cut(fleet: &Fleet) -> Result<()> {
    let right = format!("'{}'", listener(fleet, RIGHT)?);
    let file = kubernetes::file_external(fleet, CLUSTER, &right, &MEMBERS, &[])?;
    let operation = fleet.begin_apply(&with_ipv6(fleet, &file)?)?;
    let n1 = fleet.node("n1")?;
    eventually(FORM, "a learner", || {
        // Until the manifest exists, etcdctl would dial the IPv4 loopback address, and hang for longer than the learner lasts.
        n1.read("/etc/kubernetes/manifests/etcd.yaml")?;
        Ok(etcd::members(n1)?.into_iter().find(|m| m.learner))
    })?;
    let markers: serde_json::Value =
        serde_json::from_slice(&n1.read("/var/lib/quorate-agent/marks.json")?)?;
    n1.power_cut()?;
    let finished = markers["finished"].as_str().unwrap_or_default();
    ensure!(
        finished.is_empty(),
        "the learner was added only after the API server was ready"
    );
    n1.boot()?;
    fleet.wait_operation(&operation, FORM)?;
    ensure_voters(n1, &MEMBERS)?;
    all_ready(fleet, &MEMBERS)?;
    for object in ["configmap/kubeadm-config", "daemonset/kube-proxy"] {
        kubernetes::kubectl(n1, &["--namespace", "kube-system", "get", object])?;
    }
    Ok(())
}

/// quorate picks the pod and service subnets.
fn with_ipv6(fleet: &Fleet, text: &str) -> Result<String> {
    // The kit's pod network supports only IPv4.
    let mut text = text.replace("addons: [cni.yaml]", "addons: []");
    for (at, node) in fleet.nodes.iter().enumerate() {
        let [four, six] = [node.ip().to_string(), format!("\"{}\"", node.ip6())];
        text = text.replace(&format!("address: {four},"), &format!("address: {six},"));
        node.write("/etc/cni/net.d/10-lab.conflist", pod_network(at), 0o644)?;
    }
    Ok(text)
}

fn ensure_ipv6(fleet: &Fleet) -> Result<()> {
    let n2 = fleet.node("n2")?;
    let service = kubernetes::field(n2, "service/kubernetes", ".spec.clusterIP")?;
    ensure!(
        service.parse::<Ipv6Addr>().is_ok(),
        "the API is at {service}"
    );
    let addresses = "jsonpath={.items[*].status.addresses[?(@.type==\"InternalIP\")].address}";
    let addresses = kubernetes::kubectl(n2, &["get", "nodes", "-o", addresses])?;
    for node in &fleet.nodes {
        let address = node.ip6().to_string();
        let mut known = addresses.split_whitespace();
        ensure!(
            known.any(|it| it == address),
            "{node} is not among {addresses}"
        );
    }
    Ok(())
}

/// A pod network for one host, without routes to the others. It is enough for the node to become Ready.
fn pod_network(at: usize) -> String {
    serde_json::json!({
        "cniVersion": "0.4.0",
        "name": "lab",
        "plugins": [{
            "type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "ipMasq": true,
            "ipam": {
                "type": "host-local",
                "ranges": [[{"subnet": format!("fd00:10:244:{at}::/64")}]],
                "routes": [{"dst": "::/0"}],
            },
        }],
    })
    .to_string()
}
