//! Tests what plans and live clusters survive.

use super::layout::{Host, Part, Surroundings, live, planned};
use super::{Assessment, Weakness, assess};
use crate::diagnosis::{Checked, Evidence, diagnose};
use crate::model::*;
use crate::testing::*;
use quorate_proto::v1::{CheckName, Health};
use std::collections::{BTreeMap, BTreeSet};

const VIRTUAL_IP: &str = "10.0.0.100";

/// Three control planes in three zones, and the load balancers n4 and n5 with a virtual IP that n4 holds.
fn cluster() -> (Facts, DesiredState) {
    let mut facts = healthy(3);
    let mut desired = kubeadm(3);
    for (node, zone) in desired.nodes.iter_mut().zip(["a", "b", "c"]) {
        node.zone = Some(zone.into());
    }
    for (n, state) in [(4, VirtualIpState::Holder), (5, VirtualIpState::Standby)] {
        let mut known = prepared_node();
        known.balancer = haproxy(&["n1"], &["n1"]);
        known_mut(&mut known.balancer).virtual_ip = state;
        add_node(&mut facts, &mut desired, balancer(n), known);
    }
    desired.balancing = Balancing::Managed;
    desired.virtual_ip = Some(VIRTUAL_IP.into());
    desired.endpoint.address = address(VIRTUAL_IP, 8443);
    dns_on(&mut facts, &["n1", "n2"]);
    (facts, desired)
}

fn dns_on(facts: &mut Facts, nodes: &[&str]) {
    facts.dns = Observed::Known(DnsFacts {
        nodes: names(nodes),
        ..DnsFacts::default()
    });
}

fn keepalived(facts: &mut Facts, node: &str, state: VirtualIpState) {
    known_mut(&mut node_mut(facts, node).balancer).virtual_ip = state;
}

fn of_plan(desired: &DesiredState) -> Assessment {
    assess(&planned(desired, &Surroundings::default()), desired)
}

fn of_live(facts: &Facts, desired: &DesiredState) -> Assessment {
    assess(&live(facts, desired, &Surroundings::default()), desired)
}

#[test]
fn a_whole_cluster_survives_any_machine_and_zone() {
    let (facts, desired) = cluster();
    let whole = Assessment {
        tolerates: 1,
        tolerates_at_most: 1,
        ..Assessment::default()
    };
    assert_eq!(of_plan(&desired), whole);
    assert_eq!(of_live(&facts, &desired), whole);
    assert!(faults(&facts, &desired).is_empty());
}

#[test]
fn the_weakest_part_decides() {
    let cases: [(Edit, Part, &[&str]); 7] = [
        (|f, _| dns_on(f, &["n1"]), Part::Dns, &["n1"]),
        (|f, _| disconnect(f, "n2"), Part::Dns, &["n1"]),
        (
            |f, _| health_mut(f, 2).serving = false,
            Part::Etcd,
            &["n1", "n2"],
        ),
        (
            |_, d| d.endpoint.address.host = "10.0.0.4".into(),
            Part::Endpoint,
            &["n4"],
        ),
        (
            |_, d| d.endpoint.address.host = "n1".into(),
            Part::Endpoint,
            &["n1"],
        ),
        (
            |f, _| keepalived(f, "n5", VirtualIpState::Off),
            Part::Endpoint,
            &["n4"],
        ),
        (
            |f, _| node_mut(f, "n5").balancer = Observed::Unknown,
            Part::Endpoint,
            &["n4"],
        ),
    ];
    for (at, (edit, part, machines)) in cases.into_iter().enumerate() {
        let (mut facts, mut desired) = cluster();
        edit(&mut facts, &mut desired);
        let found = of_live(&facts, &desired);
        let machines = Vec::from_iter(names(machines));
        assert_eq!(found.tolerates, 0, "{at}");
        assert_eq!(
            found.weaknesses,
            [Weakness::Machines(part, machines)],
            "{at}"
        );
    }
}

#[test]
fn an_external_load_balancer_needs_one_api_server() {
    let (mut facts, mut desired) = cluster();
    (desired.balancing, desired.virtual_ip) = (Balancing::External, None);
    assert_eq!(of_live(&facts, &desired).tolerates, 1);
    node_mut(&mut facts, "n1").api_ready = Observed::Unknown;
    node_mut(&mut facts, "n2").api_ready = Observed::Known(false);
    let lost = BTreeSet::from([Part::ApiServers, Part::Endpoint]);
    let found = of_live(&facts, &desired);
    assert_eq!(found.machines, BTreeMap::from([(name("n3"), lost)]));
}

#[test]
fn a_name_is_judged_by_what_it_resolves_to() {
    let (_, mut desired) = cluster();
    desired.endpoint.address.host = "api.example".into();
    let both = Host::Unverified(names(&["n4", "n5"]));
    for (resolved, host, tolerates) in [
        (vec![], both.clone(), (0, 1)),
        (vec!["10.0.0.4", "10.0.0.5"], both, (0, 1)),
        (vec!["10.0.0.5"], Host::Machine(name("n5")), (0, 0)),
        (vec![VIRTUAL_IP], Host::VirtualIp, (1, 1)),
    ] {
        let around = Surroundings {
            resolved: resolved.into_iter().map(String::from).collect(),
            ..Surroundings::default()
        };
        let layout = planned(&desired, &around);
        let found = assess(&layout, &desired);
        assert_eq!(layout.host, host);
        assert_eq!((found.tolerates, found.tolerates_at_most), tolerates);
    }
}

#[test]
fn unknown_dns_is_not_safe_unless_it_is_disabled() {
    let (mut facts, desired) = cluster();
    facts.dns = Observed::Unknown;
    for (dns_disabled, tolerates) in [(false, 0), (true, 1)] {
        let around = Surroundings {
            dns_disabled,
            ..Surroundings::default()
        };
        let found = assess(&live(&facts, &desired, &around), &desired);
        assert_eq!((found.tolerates, found.tolerates_at_most), (tolerates, 1));
    }
}

#[test]
fn a_part_that_is_down_is_not_blamed_on_a_machine() {
    let (mut facts, desired) = cluster();
    dns_on(&mut facts, &[]);
    let down = Assessment {
        down: BTreeSet::from([Part::Dns]),
        ..Assessment::default()
    };
    assert_eq!(of_live(&facts, &desired), down);
}

#[test]
fn a_zone_with_most_voters_is_a_single_point_of_failure() {
    let (_, mut desired) = cluster();
    desired.nodes[1].zone = Some("a".into());
    let found = of_plan(&desired);
    assert_eq!(found.tolerates, 1);
    assert_eq!(
        found.weaknesses,
        [Weakness::Zones(Part::Etcd, vec!["a".into()])]
    );
}

/// Whether the cluster is unavailable, and the code and the node of each failure of the virtual IP or of a proxy.
fn faults(facts: &Facts, desired: &DesiredState) -> Vec<String> {
    let diagnosis = diagnose(&Evidence {
        kubeadm_documents: &[],
        cx: Inputs::new(facts, desired, NOW),
        round: &crate::round::next(facts, desired, NOW),
        cluster: "c",
        ignored: &[],
        stage: None,
        is_endpoint_virtual: true,
        reports: BTreeMap::new(),
        other_versions: &BTreeMap::new(),
        node_objects: None,
        seen_on_nodes: &[],
        balancers: &[],
        references: Vec::new(),
        https: None,
        licence_expires_unix: None,
        verdicts: Vec::new(),
        checked: &Checked::default(),
    });
    let outage = Some(diagnosis.health).filter(|it| *it == Health::Unavailable);
    let mut faults = Vec::from_iter(outage.map(|it| it.to_string()));
    for finding in diagnosis.conditions() {
        if [CheckName::VirtualIP, CheckName::LocalProxy].contains(&finding.id.kind) {
            let node = finding
                .id
                .node
                .as_ref()
                .map_or(&finding.id.object, |it| &it.0);
            faults.push(format!("{} {node}", finding.problem.as_ref().unwrap().code));
        }
    }
    faults
}

#[test]
fn faults_of_the_virtual_ip_and_the_proxies() {
    let cases: [(Edit, &[&str]); 5] = [
        (
            |f, _| keepalived(f, "n4", VirtualIpState::Standby),
            &["unavailable", "virtual-ip-unheld "],
        ),
        (
            |f, _| node_mut(f, "n4").balancer = Observed::Unknown,
            &["virtual-ip-unheld "],
        ),
        (
            |f, _| keepalived(f, "n5", VirtualIpState::Holder),
            &["virtual-ip-split "],
        ),
        (
            |f, _| keepalived(f, "n5", VirtualIpState::Off),
            &["keepalived-failed n5"],
        ),
        (
            |f, d| {
                d.node_local = true;
                for (node, running) in [("n1", Some(true)), ("n2", Some(false)), ("n3", None)] {
                    let proxy = running.map(|running| BalancerFacts {
                        running,
                        ..BalancerFacts::default()
                    });
                    node_mut(f, node).local_proxy = Observed::Known(proxy);
                }
            },
            &["load-balancer-down n2", "load-balancer-down n3"],
        ),
    ];
    for (edit, expected) in cases {
        let (mut facts, mut desired) = cluster();
        edit(&mut facts, &mut desired);
        assert_eq!(faults(&facts, &desired), expected);
    }
}
