//! Checks a change of the cluster file against the ports of Services and against the clock, before anything changes (pure).

use quorate_planner::model::{Publishing, Time};
use quorate_proto::entrances::{TRAEFIK_PORTS, TRAEFIK_SERVICE};
use quorate_proto::v1::{Code, Problem};
use quorate_spec::Spec;
use quorate_spec::traefik::version;
use quorate_state::{ClusterRecord, services};
use std::time::{Duration, UNIX_EPOCH};

pub fn refusals(old: Option<&ClusterRecord>, new: &ClusterRecord, now: Time) -> Vec<Problem> {
    let mut refusals = Vec::new();
    for (port, purpose) in services::reserved_ports(new) {
        refusals.extend(services::holder(new, port).map(|service| {
            let what =
                format!("port {port} is needed for {purpose}, but the Service {service} has it");
            Problem::new(Code::RefusedPort, what)
                .at("cluster file, loadBalancer")
                .next("choose another port, or first change that of the Service")
        }));
    }
    refusals.extend(old.into_iter().flat_map(|old| taken_from_traefik(old, new)));
    refusals.extend(old.and_then(|old| unnamed_balancers(&old.spec, &new.spec)));
    // One that has expired in use must not stand in the way of other changes, or of a restore.
    let is_new = old.and_then(own_certificate) != own_certificate(new) && new.restore.is_none();
    if let Some(certificate) = own_certificate(new).filter(|_| is_new)
        && let Err(error) = certificate.check_dates(UNIX_EPOCH + Duration::from_millis(now.0))
    {
        refusals.push(quorate_spec::https::invalid(error).at("cluster file, https.certificate"));
    }
    refusals
}

fn taken_from_traefik(old: &ClusterRecord, new: &ClusterRecord) -> Vec<Problem> {
    let is_new = new.spec.has_traefik && !old.spec.has_traefik;
    let taken = |port| {
        let service = services::holder(new, port).filter(|it| is_new && *it != TRAEFIK_SERVICE)?;
        let what = format!("Traefik needs port {port}, but the Service {service} has it");
        let problem = Problem::new(Code::RefusedPort, what).at("cluster file, ingress");
        Some(problem.next("first give that Service another port, or remove `ingress`"))
    };
    TRAEFIK_PORTS.into_iter().filter_map(taken).collect()
}

/// The first node with the role would end the control planes' work as load balancers, which nothing in the file asks for.
fn unnamed_balancers(old: &Spec, new: &Spec) -> Option<Problem> {
    let may_end = old.implied_balancers && new.publishing != Publishing::Off;
    let names = old.balancers().map(|node| node.config.name.as_str());
    let ends = |name: &&str| may_end && new.node(name).is_some_and(|it| !it.config.load_balancer);
    let names = Vec::from_iter(names.filter(ends)).join(", ");
    (!names.is_empty()).then(|| {
        let what = format!("visitors would lose the load balancers on {names}");
        Problem::new(Code::RefusedLoadBalancer, what)
            .at("cluster file, nodes")
            .because("the control planes are the load balancers only while no node has that role")
            .next(
                "give them the role load-balancer too; you can take it from them in a later apply",
            )
    })
}

fn own_certificate(record: &ClusterRecord) -> Option<&quorate_certificate::Certificate> {
    record.spec.https.as_ref()?.certificate.as_ref()
}

pub fn warnings(old: Option<&ClusterRecord>, new: &ClusterRecord) -> Vec<String> {
    let mut warnings = Vec::new();
    let is_new = old.and_then(own_certificate) != own_certificate(new);
    let summary = own_certificate(new).and_then(|certificate| certificate.summary().ok());
    if let Some(summary) = summary.filter(|summary| is_new && summary.lacks_issuer) {
        warnings.push(format!(
            "the files lack the certificate of {}, so clients that do not have it refuse the connection; unless it is a root, add it",
            summary.issuer
        ));
    }
    warnings.extend(older_traefik(&new.spec));
    let Some(old) = old else {
        return warnings;
    };
    if let Some((issued, https)) = old.issued_in_use().zip(new.spec.https.as_ref())
        && https.certificate.is_none()
        && https.hostname != issued.hostname
    {
        warnings.push(
            "the new host name gets a new CA, which browsers must be told to trust".to_owned(),
        );
    }
    if let Some(host) = new.spec.redirected_host()
        && old.spec.has_traefik
        && old.spec.redirected_host().is_none()
    {
        warnings.push(format!(
            "visitors of http://{host} are sent to HTTPS from now on, and must trust its certificate; if a proxy in front ends TLS and forwards to port 80, list it in ingress.trustedProxies"
        ));
    }
    if old.spec.has_traefik && !old.may_replace_traefik && old.spec != new.spec {
        warnings.push(
            "Traefik's pods are replaced once, so that they no longer trust other pods; that ends long connections".to_owned(),
        );
    }
    if old.spec.has_traefik && new.spec.has_traefik && changes_traefik(&old.spec, &new.spec) {
        warnings.push(
            "Traefik's pods are replaced one at a time for its new version or settings; that ends long connections".to_owned(),
        );
    }
    let is_served = old.services.iter().any(|it| !it.ports.is_empty());
    let withdraws = matches!(
        (old.spec.publishing, new.spec.publishing),
        (Publishing::All, Publishing::OwnClass | Publishing::Off)
            | (Publishing::OwnClass, Publishing::Off)
    );
    if is_served && withdraws {
        warnings.push(
            "LoadBalancer Services lose their ports, so their visitors are refused".to_owned(),
        );
    }
    warnings
}

/// To name the version that already runs changes no pod.
fn changes_traefik(old: &Spec, new: &Spec) -> bool {
    old.traefik_image() != new.traefik_image()
        || old.ingress.trusted_proxies != new.ingress.trusted_proxies
        || old.ingress.arguments != new.ingress.arguments
}

fn older_traefik(spec: &Spec) -> Option<String> {
    let image = spec.traefik_image()?;
    let pinned = version::PINNED;
    let is_older = version::of_image(image) < version::of_image(pinned);
    (is_older && spec.ingress.version.is_none()).then(|| {
        format!("Traefik keeps the image {image}, because the artifacts lack {pinned}; add that image, or set ingress.version if the nodes can pull it")
    })
}
