//! What the status says of LoadBalancer Services and of the HTTPS certificate (pure).

use crate::agents::AgentStates;
use quorate_planner::controllers::services;
use quorate_planner::model::{
    CertificateSecret, DesiredState, Facts, PortConflict, PortRefusal, Publishing, ServiceOwner,
    Time,
};
use quorate_proto::check::{ok, warning};
use quorate_proto::entrances::{CERTIFICATE_SECRET, SERVICE_CLASS};
use quorate_proto::v1::{CheckName, Code, Finding, HttpsStatus, Problem, PublishedPort};
use quorate_state::ClusterRecord;
use quorate_system::clock;
use quorate_text::units::rfc3339;

const WARN_WITHIN_SECONDS: i64 = 30 * 24 * 3_600;

pub fn published_ports(record: &ClusterRecord, desired: &DesiredState) -> Vec<PublishedPort> {
    let mut ports = Vec::new();
    for service in &record.services {
        ports.extend(service.ports.keys().map(|port| PublishedPort {
            service: service.name.clone(),
            port: (*port).into(),
            addresses: services::addresses(desired),
        }));
    }
    ports.sort_by_key(|it| it.port);
    ports
}

pub fn https(record: &ClusterRecord) -> Option<HttpsStatus> {
    let mut status = describe(
        &record.spec.https.as_ref()?.hostname,
        record.https_certificate(),
    );
    status.ca_pem = String::from_iter(record.issued_in_use().map(|it| it.ca_pem.as_str()));
    status.redirects = record.spec.redirected_host().is_some();
    Some(status)
}

pub fn describe(
    hostname: &str,
    certificate: Option<&quorate_certificate::Certificate>,
) -> HttpsStatus {
    let mut status = HttpsStatus {
        hostname: hostname.to_owned(),
        ..HttpsStatus::default()
    };
    if let Some(summary) = certificate.and_then(|it| it.summary().ok()) {
        status.expires_unix = clock::to_unix(summary.not_after);
        (status.issuer, status.fingerprint) = (summary.issuer, summary.fingerprint);
    }
    status
}

pub fn findings(
    record: &ClusterRecord,
    facts: &Facts,
    agents: &AgentStates,
    now: Time,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add = |service: &str, problem: Problem| {
        findings.push(warning(
            CheckName::LoadBalancerService.of(service),
            problem.at(service),
        ));
    };
    for service in &record.services {
        for refusal in &service.refusals {
            let problem =
                Problem::new(Code::ServiceRefused, format!("{}: {refusal}", service.name));
            add(&service.name, problem.next(remedy(refusal)));
        }
    }
    for node in record.spec.balancers().map(|node| &node.config.name) {
        let report = agents.get(node).and_then(|agent| agent.report.as_ref());
        let view = report.and_then(|report| report.load_balancer.as_ref());
        for port in view.iter().flat_map(|view| &view.left_out) {
            let holder = u16::try_from(*port).ok();
            if let Some(service) = holder.and_then(|it| quorate_state::services::holder(record, it))
            {
                let what = format!(
                    "{service}: port {port} is not served on {node}, because another program has it there"
                );
                let next = format!("stop that program on {node}; `ss -ltnp` names it");
                add(service, Problem::new(Code::ServiceRefused, what).next(next));
            }
        }
    }
    if let Some(listing) = facts.services.known()
        && let Some(controller) = &listing.other_controller
        && record.spec.publishing == Publishing::All
    {
        let is_left = |uid: &String| record.services.iter().all(|it| it.uid != *uid);
        let unclaimed = listing
            .services
            .iter()
            .filter(|it| it.owner == ServiceOwner::Unclaimed);
        for service in unclaimed.filter(|it| is_left(&it.uid)) {
            let what = format!(
                "{} is left to {controller}, which has given it no address",
                service.name
            );
            let next = format!(
                "configure {controller}, or create the Service with loadBalancerClass: {SERVICE_CLASS}"
            );
            add(
                &service.name,
                Problem::new(Code::ServiceLeft, what).next(next),
            );
        }
    }
    findings.extend(https(record).map(|status| expiry(&status, now)));
    findings.extend(foreign_secrets(facts));
    findings
}

fn remedy(refusal: &PortRefusal) -> &'static str {
    match refusal.reason {
        PortConflict::Protocol(_) => {
            "use its node port, or install a load balancer such as MetalLB"
        }
        PortConflict::Reserved(_) | PortConflict::NodePortRange => "give the Service another port",
        PortConflict::Host { .. } => {
            "give the Service another port, or stop that program; the Service gets the port five minutes later"
        }
        PortConflict::Service(_) => "give one of the two another port, or use an Ingress for both",
        PortConflict::NoNodePort => "remove allocateLoadBalancerNodePorts: false from the Service",
        PortConflict::SourceRanges => "write each of its source ranges like 192.0.2.0/24",
        PortConflict::TooMany => "delete a Service, or use Ingresses instead",
    }
}

fn expiry(https: &HttpsStatus, now: Time) -> Finding {
    const NAME: CheckName = CheckName::HTTPS;
    let hostname = &https.hostname;
    let left = https.expires_unix - now.unix();
    let date = rfc3339(https.expires_unix * 1_000);
    let what = match (https.expires_unix, left) {
        (0, _) => format!("no certificate has been issued for {hostname} yet"),
        (_, ..=0) => {
            format!("the certificate of {hostname} expired at {date}, so browsers refuse it")
        }
        (_, 1..WARN_WITHIN_SECONDS) => format!("the certificate of {hostname} expires at {date}"),
        (_, WARN_WITHIN_SECONDS..) => {
            return ok(
                NAME,
                format!("the certificate of {hostname} is valid until {date}"),
            );
        }
    };
    let next = match https.expires_unix == 0 || !https.ca_pem.is_empty() {
        true => "quorate issues it by itself; if this stays, read the coordinator's log",
        false => {
            "name a new one in https.certificate and apply the file; for an application: quorate application apply --certificate FILE"
        }
    };
    let problem = Problem::new(Code::HttpsExpiring, what).at(hostname);
    problem
        .next(next)
        .fatal_if(https.expires_unix != 0 && left <= 0, NAME)
}

fn foreign_secrets(facts: &Facts) -> impl Iterator<Item = Finding> {
    let secrets = facts
        .services
        .known()
        .into_iter()
        .flat_map(|it| &it.secrets);
    let foreign = secrets.filter(|(_, state)| **state == CertificateSecret::Foreign);
    foreign.map(|(namespace, _)| {
        let what = format!("the Secret {CERTIFICATE_SECRET} in {namespace} does not get the certificate, because quorate has not made it");
        let next = format!("kubectl delete secret --namespace {namespace} {CERTIFICATE_SECRET}");
        let problem = Problem::new(Code::HttpsSecret, what).at(namespace);
        problem.next(next).warning(CheckName::HTTPS.of(namespace))
    })
}
