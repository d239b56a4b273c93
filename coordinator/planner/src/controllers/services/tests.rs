use super::*;
use crate::model::{DesiredCertificate, DesiredTraefik, Digest, Facts, Observed, Route, Time};
use crate::testing::*;

/// One control plane, and the load balancer `n2`.
struct Cluster {
    facts: Facts,
    desired: DesiredState,
    now: Time,
}

impl Cluster {
    fn with(services: Vec<Service>) -> Self {
        let mut facts = healthy(1);
        let mut desired = kubeadm(1);
        add_node(&mut facts, &mut desired, balancer(2), balancer_node(&[]));
        desired.services.publishing = Publishing::All;
        facts.services = Observed::Known(ServiceFacts {
            via: name("n1"),
            services,
            other_controller: None,
            secrets: BTreeMap::new(),
            traefik_layout: None,
        });
        let mut cluster = Cluster {
            facts,
            desired,
            now: NOW,
        };
        cluster.balancer().publishes = true;
        cluster
    }

    fn balancer(&mut self) -> &mut BalancerFacts {
        known_mut(&mut node_mut(&mut self.facts, "n2").balancer)
    }

    fn listing(&mut self) -> &mut ServiceFacts {
        known_mut(&mut self.facts.services)
    }

    fn inputs(&self) -> Inputs<'_> {
        inputs(&self.facts, &self.desired, self.now)
    }

    /// Stores the decision, as the coordinator does, and returns each Service's ports and refusals.
    fn publish(&mut self) -> Vec<String> {
        self.desired.services.published = publish(self.inputs()).expect("a decision");
        let describe = |it: &PublishedService| {
            let refusals = Vec::from_iter(it.refusals.iter().map(|it| &it.reason));
            format!("{} {:?} {refusals:?}", it.name, it.ports.keys())
        };
        let published = self.desired.services.published.iter();
        published.map(describe).collect()
    }

    fn new_addresses(&self) -> Vec<Vec<String>> {
        let updates = updates(self.inputs(), self.facts.services.known().unwrap());
        updates.into_iter().map(|it| it.status.addresses).collect()
    }
}

fn service(name: &str, created_unix: i64, ports: &[u16]) -> Service {
    let port = |&port: &u16| ServicePort {
        port,
        node_port: Some(30000 + port % 1000),
        protocol: Protocol::Tcp,
    };
    Service {
        name: name.into(),
        uid: format!("uid-{name}"),
        created_unix,
        ports: ports.iter().map(port).collect(),
        route: Some(Route::default()),
        ..Service::default()
    }
}

#[test]
fn a_port_goes_to_the_oldest_service_and_stays_with_its_holder() {
    let mut cluster = Cluster::with(vec![service("new", 2, &[80, 81]), service("old", 1, &[80])]);
    assert_eq!(
        cluster.publish(),
        ["old [80] []", r#"new [81] [Service("old")]"#]
    );
    cluster.listing().services[1] = service("old", 1, &[80, 81]);
    assert_eq!(
        cluster.publish(),
        [
            r#"old [80] [Service("new")]"#,
            r#"new [81] [Service("old")]"#
        ]
    );
    cluster.listing().services.pop();
    assert_eq!(cluster.publish(), ["new [80, 81] []"]);
}

#[test]
fn each_refusal_has_its_reason_and_costs_no_other_port() {
    let mut web = service("web", 1, &[6443, 22, 30001, 53, 54, 80]);
    web.ports[3].protocol = Protocol::Udp;
    web.ports[4].node_port = None;
    let mut cluster = Cluster::with(vec![web]);
    cluster.desired.services.reserved_ports = [(6443, "the API".into())].into();
    cluster.desired.services.node_ports = Some(30000..=32767);
    cluster.balancer().host_ports = [22].into();
    assert_eq!(
        cluster.publish(),
        [
            r#"web [80] [Reserved("the API"), Host { node: NodeName("n2"), free_since: None }, NodePortRange, Protocol(Udp), NoNodePort]"#
        ]
    );
}

#[test]
fn a_program_that_restarts_keeps_its_port() {
    let mut cluster = Cluster::with(vec![service("db", 1, &[5432])]);
    let mut is_granted_after = |ms, ports: &[u16]| {
        cluster.now.0 += ms;
        cluster.balancer().host_ports = ports.iter().copied().collect();
        cluster.publish() == ["db [5432] []"]
    };
    assert!(!is_granted_after(0, &[5432]));
    assert!(!is_granted_after(HOST_PORT_KEPT_MS, &[]));
    assert!(!is_granted_after(HOST_PORT_KEPT_MS - 1, &[]));
    assert!(!is_granted_after(0, &[5432]));
    assert!(!is_granted_after(1, &[]));
    assert!(is_granted_after(HOST_PORT_KEPT_MS, &[]));
}

#[test]
fn traefik_gets_its_ports_before_older_services_and_follows_the_nodes() {
    let mut cluster = Cluster::with(vec![service("web", 1, &[80]), service("traefik", 2, &[80])]);
    cluster.desired.services.traefik = Some(DesiredTraefik {
        service: "traefik".into(),
        ports: [80, 443],
        layout: "three".into(),
        sources: None,
        may_replace_pods: true,
    });
    assert_eq!(
        cluster.publish(),
        [r#"web [] [Service("traefik")]"#, "traefik [80] []"]
    );
    for (layout, is_fitted) in [(None, false), (Some("three"), false), (Some("one"), true)] {
        cluster.listing().traefik_layout = layout.map(String::from);
        let steps = steps(cluster.inputs());
        assert_eq!(
            steps.contains(&Step::FitTraefik { via: name("n1") }),
            is_fitted
        );
    }
}

#[test]
fn source_ranges_cover_each_node_port_of_a_published_service() {
    let with_ranges = |name: &str, ports: &[u16]| {
        let mut service = service(name, 1, ports);
        service.route.as_mut().unwrap().source_ranges = vec!["192.0.2.0/24".into()];
        service
    };
    let mut ranged = with_ranges("ranged", &[81, 82]);
    ranged.ports[1].protocol = Protocol::Udp;
    let mut foreign = with_ranges("foreign", &[83]);
    foreign.owner = ServiceOwner::Other;
    let mut unreadable = service("unreadable", 1, &[84]);
    unreadable.route = None;
    let mut open = service("open", 1, &[85]);
    open.route.as_mut().unwrap().proxy_protocol = true;
    let mut cluster = Cluster::with(vec![ranged, foreign, unreadable, open]);

    let rules = access::node_port_rules(cluster.inputs()).unwrap();
    let restricted = rules.restricted.iter();
    let restricted = restricted.map(|it| (it.protocol, it.node_port, it.source_ranges.len()));
    assert_eq!(
        Vec::from_iter(restricted),
        [
            (Protocol::Tcp, 30081, 1),
            (Protocol::Udp, 30082, 1),
            (Protocol::Tcp, 30084, 0)
        ]
    );
    assert_eq!(rules.proxy_ports, [30085].into());

    cluster.desired.services.publishing = Publishing::Off;
    assert_eq!(
        access::node_port_rules(cluster.inputs()),
        Some(Default::default())
    );
    cluster.facts.services = Observed::Unknown;
    assert_eq!(access::node_port_rules(cluster.inputs()), None);
}

#[test]
fn traefiks_sources_follow_the_load_balancers_and_outlast_a_reboot() {
    let mut cluster = Cluster::with(Vec::new());
    let nodes = cluster.desired.nodes.iter().cloned();
    let nodes = nodes.map(|node| DesiredNode {
        worker: true,
        ..node
    });
    cluster.desired.nodes = nodes.collect();
    let mut stored = None;
    for (is_installed, reported, expected) in [
        (false, Some(""), None),
        (true, None, None),
        (true, Some("a b"), Some("a b")),
        (true, Some("a"), Some("a b")),
        (true, None, Some("a b")),
        (true, Some("c"), Some("c")),
    ] {
        let addresses = |text: &str| text.split_whitespace().map(String::from).collect();
        cluster.desired.services.traefik = Some(DesiredTraefik {
            service: "traefik".into(),
            ports: [80, 443],
            layout: "one".into(),
            sources: stored,
            may_replace_pods: true,
        });
        cluster.listing().traefik_layout = is_installed.then(|| "one".into());
        cluster.balancer().pod_network = reported.map(addresses);
        stored = access::pod_network_sources(cluster.inputs());
        let expected = expected.map(|text| [("n2".to_owned(), addresses(text))].into());
        assert_eq!(stored, expected, "{reported:?}");
    }

    let traefik = cluster.desired.services.traefik.as_mut().unwrap();
    (traefik.sources, traefik.may_replace_pods) = (None, false);
    assert_eq!(access::pod_network_sources(cluster.inputs()), None);
}

#[test]
fn a_service_whose_source_ranges_cannot_be_read_is_closed() {
    let mut cluster = Cluster::with(vec![service("web", 1, &[80])]);
    cluster.publish();
    cluster.listing().services[0].route = None;
    assert_eq!(cluster.publish(), ["web [] [SourceRanges]"]);
}

#[test]
fn the_services_of_other_controllers_are_left_alone() {
    let owned = |name, port, owner| Service {
        owner,
        ..service(name, 1, &[port])
    };
    let mut cluster = Cluster::with(vec![
        owned("ours", 80, ServiceOwner::Quorate),
        owned("plain", 81, ServiceOwner::Unclaimed),
        owned("theirs", 82, ServiceOwner::Other),
    ]);
    cluster.listing().other_controller = Some("MetalLB".into());
    assert_eq!(cluster.publish(), ["ours [80] []"]);
    cluster.listing().other_controller = None;
    assert_eq!(cluster.publish(), ["ours [80] []", "plain [81] []"]);

    // A controller that arrives later gets the status, and the port goes on answering until it has written one.
    cluster.listing().other_controller = Some("MetalLB".into());
    assert_eq!(cluster.publish(), ["ours [80] []", "plain [81] []"]);
    assert_eq!(cluster.new_addresses().len(), 1);
}

#[test]
fn nothing_is_decided_without_a_list_of_the_services() {
    let mut cluster = Cluster::with(vec![service("web", 1, &[80])]);
    cluster.publish();
    cluster.facts.services = Observed::default();
    assert_eq!(publish(cluster.inputs()), None);
    assert_eq!(steps(cluster.inputs()), []);
}

#[test]
fn an_address_is_written_once_the_load_balancers_have_the_port() {
    let mut cluster = Cluster::with(vec![service("web", 1, &[80])]);
    cluster.publish();
    cluster.balancer().stale_services = true;
    assert!(cluster.new_addresses().is_empty());
    cluster.balancer().stale_services = false;
    assert_eq!(cluster.new_addresses(), [[balancer(2).address]]);

    cluster.desired.virtual_ip = Some("10.0.0.100".into());
    assert!(cluster.new_addresses().is_empty(), "nobody holds it");
    cluster.balancer().virtual_ip = crate::model::VirtualIpState::Holder;
    assert_eq!(cluster.new_addresses(), [["10.0.0.100"]]);
}

#[test]
fn a_secret_that_quorate_did_not_make_is_not_overwritten() {
    let mut cluster = Cluster::with(Vec::new());
    let old = Digest("old".into());
    let new = Digest("new".into());
    let secrets = [
        ("absent", CertificateSecret::Absent),
        ("current", CertificateSecret::Ours(new.clone())),
        ("foreign", CertificateSecret::Foreign),
        ("outdated", CertificateSecret::Ours(old)),
    ];
    cluster.listing().secrets = secrets.map(|(name, secret)| (name.into(), secret)).into();
    cluster.desired.services.certificate = Some(DesiredCertificate {
        digest: new,
        namespaces: cluster.listing().secrets.keys().cloned().collect(),
    });
    let step = Step::WriteCertificate {
        via: name("n1"),
        namespaces: vec!["absent".into(), "outdated".into()],
    };
    assert_eq!(steps(cluster.inputs()), [step]);
}
