//! Names the hop at which an entrance fails (pure).

use super::list::{self, Entrance, Target};
use quorate_proto::check::ok;
use quorate_proto::v1::{
    CheckName, Code, Endpoint, EntranceSurvey, Finding, Problem, VisitOutcome,
};
use quorate_state::ClusterRecord;

pub struct Seen<'a> {
    /// The node that has made the visit.
    pub from: &'a str,
    pub outside: &'a VisitOutcome,
    pub inside: Option<&'a Inside>,
    pub survey: Option<&'a EntranceSurvey>,
}

/// What the load balancer with the entrance's address has found itself.
pub struct Inside {
    pub balancer: String,
    pub listens: bool,
    pub node_ports: Vec<VisitOutcome>,
}

/// HAProxy accepts a connection even if no pod will, so only an HTTP answer proves all hops.
pub fn proves(entrance: &Entrance, outcome: &VisitOutcome) -> bool {
    match entrance.target {
        Target::Port => outcome.status != 0,
        Target::Ingress(_) | Target::Link => {
            (1..500).contains(&outcome.status) && !outcome.unrouted
        }
    }
}

/// Only a Service's port that cannot be reached is the cluster's fault. The hops behind it may be the application's.
pub fn of(record: &ClusterRecord, entrance: &Entrance, seen: &Seen<'_>) -> Finding {
    let name = CheckName::Entrance.of(&entrance.name);
    let visit = &entrance.visit;
    let place = Endpoint::new(&visit.address, visit.port).to_string();
    let failure = match seen.outside.connected {
        _ if proves(entrance, seen.outside) => None,
        true => behind_the_balancer(record, entrance, seen),
        false => Some(unreachable(record, entrance, seen)),
    };
    let Some(problem) = failure else {
        return ok(name, format!("{} reaches it at {place}", seen.from));
    };
    let is_ours =
        matches!(entrance.target, Target::Port) && list::service_at(record, visit.port).is_some();
    problem
        .at(place)
        .fatal_if(is_ours && !seen.outside.connected, name)
}

fn unreachable(record: &ClusterRecord, entrance: &Entrance, seen: &Seen<'_>) -> Problem {
    let address = &entrance.visit.address;
    let port = entrance.visit.port;
    let from = seen.from;
    let addresses = list::addresses(record);
    let mut refusals = record
        .services
        .iter()
        .flat_map(|it| it.refusals.iter().map(move |refusal| (it, refusal)));
    let refused = refusals.find(|(_, refusal)| u32::from(refusal.port) == port);
    let is_published = list::service_at(record, port).is_some();
    let (what, next) = match (seen.inside, refused) {
        (
            Some(Inside {
                balancer,
                listens: true,
                ..
            }),
            _,
        ) => (
            format!(
                "the load balancer on {balancer} listens on port {port}, but {from} cannot connect to it"
            ),
            format!(
                "allow TCP port {port} in the firewall of {balancer}, and in the network before it"
            ),
        ),
        (Some(Inside { balancer, .. }), _) => (
            format!(
                "the load balancer on {balancer} accepts no connection on port {port}, even from itself"
            ),
            format!(
                "allow TCP port {port} in its firewall, and see: quorate logs {balancer} haproxy"
            ),
        ),
        (None, Some((service, refusal))) if !is_published => (
            format!("{}: {refusal}", service.name),
            "free the port, or give the Service another".to_owned(),
        ),
        (None, _) if record.has_external_balancer() && !addresses.contains(address) => (
            format!("your load balancer at {address} accepts no connection on port {port}"),
            match is_published {
                true => format!(
                    "forward TCP port {port} to port {port} of {}",
                    addresses.join(", ")
                ),
                false => format!("forward TCP port {port} to the nodes"),
            },
        ),
        (None, _) if is_published => (
            format!("no load balancer answers at {address}"),
            format!("quorate status {}", record.name),
        ),
        (None, _) => (
            format!("{from} cannot connect to port {port}, and no LoadBalancer Service has it"),
            "if it is a node port, allow it in the firewall and see that its pods are ready"
                .to_owned(),
        ),
    };
    let problem = Problem::new(Code::EntranceUnreachable, what);
    problem.because(&seen.outside.error).next(next)
}

fn behind_the_balancer(
    record: &ClusterRecord,
    entrance: &Entrance,
    seen: &Seen<'_>,
) -> Option<Problem> {
    let outside = seen.outside;
    let port = entrance.visit.port;
    let service = list::service_at(record, port).map(|service| &service.name);
    let behind_ingress = match &entrance.target {
        Target::Ingress(host) => Some(host),
        Target::Link if list::is_traefik(record, port) => {
            let mut hosts = seen.survey.iter().flat_map(|survey| &survey.hosts);
            hosts.find(|it| it.host == entrance.visit.host)
        }
        Target::Link | Target::Port => None,
    };
    let has_no_pods =
        |name: &&String| seen.survey.and_then(|it| it.ready_pods.get(*name)) == Some(&0);
    let mut services = service
        .into_iter()
        .chain(behind_ingress.map(|it| &it.service));
    if let Some(service) = services.find(has_no_pods) {
        let (namespace, _) = service.split_once('/').unwrap_or_default();
        let problem = Problem::new(
            Code::EntranceNoPods,
            format!("the Service {service} has no ready pod"),
        );
        return Some(problem.next(format!("kubectl get pods --namespace {namespace}")));
    }
    let inside = seen.inside.filter(|_| outside.status == 0);
    if let Some(Inside {
        balancer,
        node_ports,
        ..
    }) = inside
        && let Some(first) = node_ports.first()
        && node_ports.iter().all(|outcome| !outcome.connected)
    {
        let what = format!("the load balancer on {balancer} reaches no pod through the nodes");
        let problem = Problem::new(Code::EntranceNodePort, what).because(&first.error);
        return Some(problem.next("if the connection is refused, check the Service's targetPort; otherwise allow the node ports in the nodes' firewalls, and check network policies"));
    }
    let host = &entrance.visit.host;
    if outside.unrouted && list::is_traefik(record, port) {
        let what = format!(
            "Traefik answers, but no Ingress has a rule for {host}{}",
            entrance.visit.path
        );
        let next = "set the application's host name to this one; to see the rules: kubectl get ingress --all-namespaces";
        return Some(Problem::new(Code::EntranceNoRoute, what).next(next));
    }
    let cause = match outside.status {
        0 if !outside.error.is_empty() => outside.error.clone(),
        status @ 500.. => format!("the answer has the HTTP status {status}"),
        _ => return None,
    };
    let problem = Problem::new(
        Code::EntranceFailing,
        "the connection is accepted, but no page comes",
    );
    Some(
        problem
            .because(cause)
            .next("read the log of the application's pods"),
    )
}

/// `None` if the user's own load balancer has the name, because its addresses are unknown.
pub fn of_hostname(
    record: &ClusterRecord,
    hostname: &str,
    from: &str,
    outcome: &VisitOutcome,
) -> Option<Finding> {
    let name = CheckName::Entrance.of("name");
    let addresses = list::addresses(record);
    let resolved = outcome.resolved.join(", ");
    if outcome.resolved.iter().any(|it| addresses.contains(it)) {
        return Some(ok(name, format!("{hostname} resolves to {resolved}")));
    }
    let has_proxy = !record.spec.ingress.trusted_proxies.is_empty();
    let is_elsewhere = has_proxy || record.has_external_balancer() || addresses.is_empty();
    let what = match outcome.resolved.is_empty() {
        true => format!("{from} cannot resolve {hostname}"),
        false if is_elsewhere => return None,
        false => format!(
            "{from} resolves {hostname} to {resolved}, which is no load balancer of the cluster"
        ),
    };
    let target = if is_elsewhere {
        "your load balancer or proxy".to_owned()
    } else {
        addresses.join(", ")
    };
    let next = format!(
        "point the name at {target} in your DNS; if only the nodes see it differently, add Entrance-name to ignorePreflightErrors"
    );
    let problem = Problem::new(Code::EntranceName, what).at(hostname);
    Some(problem.because(&outcome.error).next(next).warning(name))
}

#[cfg(test)]
mod tests {
    use super::super::testing::record;
    use super::*;
    use quorate_proto::v1::Severity;

    #[test]
    fn a_link_that_is_redirected_is_tried_where_the_redirect_leads() {
        let redirected = record("https: {hostname: a.example},");
        let plain = record("https: {hostname: a.example, redirect: false},");
        for (record, link, port) in [
            (&redirected, "http://{host}", 443),
            (&redirected, "http://{host}:80/start", 443),
            (&redirected, "http://{host}:8081/", 8081),
            (&plain, "http://{host}/", 80),
        ] {
            let entrance = list::of_link(record, link).unwrap();
            assert_eq!(entrance.visit.port, port, "{link}");
        }
    }

    #[test]
    fn behind_a_trusted_proxy_the_host_name_only_has_to_resolve() {
        let outcome = VisitOutcome {
            resolved: vec!["192.0.2.7".to_owned()],
            ..VisitOutcome::default()
        };
        let mut site = record("");
        assert!(of_hostname(&site, "a.example", "n1", &outcome).is_some());
        site.spec.ingress.trusted_proxies = vec!["192.0.2.0/24".to_owned()];
        assert_eq!(of_hostname(&site, "a.example", "n1", &outcome), None);
    }

    #[test]
    fn the_hop_that_fails_is_named() {
        let outcome = |connected, status| VisitOutcome {
            connected,
            status,
            unrouted: status == 404,
            error: if status == 0 { "failed" } else { "" }.to_owned(),
            ..VisitOutcome::default()
        };
        let plain = "http://{host}:8081/";
        let tls = "https://{host}/";
        let external = "endpoint: lb.test, loadBalancer: {mode: external},";
        #[rustfmt::skip]
        let cases = [
            ("", plain, outcome(true, 302), None, 1, "reaches it"),
            ("", plain, outcome(true, 404), Some((true, true)), 1, "reaches it"),
            ("", plain, outcome(false, 0), Some((true, true)), 1, "firewall of n1"),
            ("", plain, outcome(false, 0), Some((false, true)), 1, "logs n1 haproxy"),
            ("", plain, outcome(true, 0), Some((true, false)), 0, "wiki/web has no ready pod"),
            ("", plain, outcome(true, 0), Some((true, false)), 1, "reaches no pod"),
            ("", plain, outcome(true, 503), Some((true, true)), 1, "status 503"),
            ("", tls, outcome(true, 404), Some((true, true)), 1, "no Ingress has a rule for 10.0.0.1/"),
            ("", "http://{host}:81/", outcome(false, 0), None, 1, "no LoadBalancer Service has it"),
            (external, plain, outcome(false, 0), None, 1, "forward TCP port 8081 to port 8081 of 10.0.0.1"),
        ];
        for (more, link, outside, inside, pods, expected) in cases {
            let record = record(more);
            let inside = inside.map(|(listens, reaches)| Inside {
                balancer: "n1".to_owned(),
                listens,
                node_ports: vec![outcome(reaches, 0)],
            });
            let survey = EntranceSurvey {
                ready_pods: [("wiki/web".to_owned(), pods)].into(),
                ..EntranceSurvey::default()
            };
            let seen = Seen {
                from: "n2",
                outside: &outside,
                inside: inside.as_ref(),
                survey: Some(&survey),
            };
            let finding = of(&record, &list::of_link(&record, link).unwrap(), &seen);
            assert_eq!(finding.severity() == Severity::Ok, expected == "reaches it");
            let said = format!("{:?}", finding.problem);
            assert!(said.contains(expected), "{said}");
        }
        assert!(list::of_link(&record(""), "https://example.com/").is_none());
    }
}
