//! Clusters with only IPv6 addresses.

use crate::formation::{FORM, ensure_voters, fleet, hosts};
use crate::kubernetes::{self as real, all_ready};
use crate::rotation::{CLUSTER, MEMBERS};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::load::{Access, Target, serves_as};
use quorate_tests::product::{Fleet, endpoint, etcd, file, kubernetes};
use serde_json::Value;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

const HEALTHY: Duration = Duration::from_secs(60);

#[test]
#[ignore = "runs in tests/run full"]
fn forms_serves_and_moves_on_ipv6_alone() -> Result<()> {
    let fleet = fleet(&["n1", "n2", "n3", "lb1", "lb2"])?;
    let members = hosts(&fleet, &MEMBERS)?;
    let balancers = hosts(&fleet, &["lb1", "lb2"])?;
    let [one, two] = [0, 1].map(|at: usize| Target::ip6(balancers[at], 2379));
    let text = |endpoint: &Target| {
        let endpoint = endpoint.to_string();
        let file = file::Etcd {
            name: CLUSTER,
            endpoint: Some(&endpoint),
            members: &members,
            balancers: &balancers,
            ipv6: true,
            ..file::Etcd::default()
        };
        file.text()
    };
    fleet.apply(&text(&one), FORM)?;
    ensure_voters(members[0], &MEMBERS)?;
    on_ipv6(&fleet, &members)?;
    endpoint::wait_converged(&fleet, CLUSTER, &one)?;
    through(&members, &one, "first")?;

    let access = Access::etcd(&fleet, CLUSTER)?;
    let operation = endpoint::begin(&fleet, CLUSTER, &two, endpoint::HELD)?;
    endpoint::reached(&fleet, CLUSTER, "soak")?;
    for (both, value) in [(&one, "still"), (&two, "already")] {
        through(&members, both, value)?;
    }
    endpoint::change(&fleet, CLUSTER, &["drop"])?;
    endpoint::finish(&fleet, &operation)?;
    endpoint::wait_converged(&fleet, CLUSTER, &two)?;
    for member in &members {
        let at = SocketAddr::from((member.ip6(), 2379));
        let serves = |name: &str| serves_as(&fleet.lab, &access, at, name);
        ensure!(
            serves(&two.host)?,
            "the certificate of {member} does not cover {two}"
        );
        ensure!(!serves(&one.host)?, "{member} kept {one}");
    }
    through(&members, &two, "second")?;
    // Update the file to the new endpoint.
    fleet.apply(&text(&two), FORM)?;
    endpoint::wait_converged(&fleet, CLUSTER, &two)
}

/// A value written through the load balancer can be read from every member.
fn through(members: &[&Host], endpoint: &Target, value: &str) -> Result<()> {
    etcd::put(
        members[0],
        Some(&format!("https://{endpoint}")),
        "key",
        value,
    )?;
    for member in members {
        ensure!(etcd::get(member, None, "key")? == value, "{member}");
    }
    Ok(())
}

/// The cluster is healthy, its members advertise IPv6 URLs, and the load balancers reach them.
fn on_ipv6(fleet: &Fleet, members: &[&Host]) -> Result<()> {
    let status = fleet.wait_health(CLUSTER, "healthy", HEALTHY)?;
    ensure!(status["etcd"]["failure_tolerance"] == 1, "{status}");
    for seen in etcd::members(members[0])? {
        let host = fleet.node(&seen.name)?;
        let url = format!("https://[{}]:2380", host.ip6());
        ensure!(seen.peer_url == url, "{seen:?}");
        let mine = format!("https://[{}]:2379", host.ip6());
        etcd::etcdctl(host, Some(&mine), &["endpoint", "health"])?;
    }
    // A load balancer that was just reloaded has not checked its backends yet.
    eventually(HEALTHY, "both load balancers to find all up", || {
        let status = fleet.status(CLUSTER)?;
        let balancers = status["load_balancers"].as_array().context("none")?;
        ensure!(balancers.len() == 2, "{status}");
        for balancer in balancers {
            let backends = balancer["backends"].as_array().context("no backends")?;
            let up = |one: &&Value| one["frontend"] == "api" && one["up"] == true;
            ensure!(backends.iter().filter(up).count() == 3, "{balancer}");
        }
        Ok(Some(()))
    })
}

/// quorate picks the pod and service subnets.
#[test]
#[ignore = "runs in tests/run full"]
fn control_planes_form_on_ipv6_alone() -> Result<()> {
    let fleet = real::fleet(&MEMBERS)?;
    let mut text = kubernetes::file(&fleet, CLUSTER, &MEMBERS, &[], None)?;
    // The kit's pod network supports only IPv4.
    text = text.replace("addons: [cni.yaml]", "addons: []");
    for (at, node) in fleet.nodes.iter().enumerate() {
        let [four, six] = [node.ip().to_string(), format!("\"{}\"", node.ip6())];
        text = text.replace(&format!("address: {four},"), &format!("address: {six},"));
        node.write("/etc/cni/net.d/10-lab.conflist", pod_network(at), 0o644)?;
    }
    fleet.apply(&text, real::FORM)?;
    ensure_voters(fleet.node("n1")?, &MEMBERS)?;
    all_ready(&fleet, &MEMBERS)?;
    let printed = |what: &[&str]| kubernetes::kubectl(fleet.node("n2")?, what);
    let service = [
        "get",
        "service",
        "kubernetes",
        "-o",
        "jsonpath={.spec.clusterIP}",
    ];
    let service = printed(&service)?;
    ensure!(
        service.parse::<Ipv6Addr>().is_ok(),
        "the API is at {service}"
    );
    let addresses = "jsonpath={.items[*].status.addresses[?(@.type==\"InternalIP\")].address}";
    let addresses = printed(&["get", "nodes", "-o", addresses])?;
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
