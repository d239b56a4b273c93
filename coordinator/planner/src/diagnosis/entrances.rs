//! Whether each LoadBalancer Service has its ports, and whether the HTTPS certificate is valid and in place.

use super::evidence::Evidence;
use crate::model::{
    CertificateSecret, Facts, Inputs, PortConflict, PortRefusal, Publishing, ServiceOwner, Time,
};
use quorate_proto::check::ok;
use quorate_proto::entrances::{CERTIFICATE_SECRET, SERVICE_CLASS};
use quorate_proto::v1::{CheckName, Code, Finding, HttpsStatus, Problem};
use quorate_text::units::rfc3339;

const WARN_WITHIN_SECONDS: i64 = 30 * 24 * 3_600;
/// Anyone who may create Services can have thousands of ports refused.
const MAX_OF_SERVICES: usize = 100;

pub fn findings(evidence: &Evidence<'_>) -> Vec<Finding> {
    let cx = evidence.cx;
    let problems = refused(evidence).into_iter().chain(left_to_others(cx));
    let of_service = |problem: Problem| {
        let name = CheckName::LoadBalancerService.of(&problem.r#where);
        problem.warning(name)
    };
    let mut findings = Vec::from_iter(problems.take(MAX_OF_SERVICES).map(of_service));
    findings.extend(evidence.https.iter().map(|https| expiry(https, cx.now)));
    findings.extend(foreign_secrets(cx.facts));
    findings
}

/// The ports that the coordinator has refused, and those that a load balancer cannot bind.
fn refused(evidence: &Evidence<'_>) -> Vec<Problem> {
    let desired = evidence.cx.desired;
    let mut problems = Vec::new();
    for service in &desired.services.published {
        let name = &service.name;
        let refused = |why| Problem::new(Code::ServiceRefused, format!("{name}: {why}")).at(name);
        for refusal in &service.refusals {
            problems.push(refused(refusal.to_string()).next(remedy(refusal)));
        }
        let is_own =
            |port: &&u32| u16::try_from(**port).is_ok_and(|it| service.ports.contains_key(&it));
        for node in desired.balancers().map(|it| &it.name.0) {
            let view = evidence
                .reports
                .get(node)
                .and_then(|it| it.load_balancer.as_ref());
            for port in view.iter().flat_map(|it| &it.left_out).filter(is_own) {
                let why = format!(
                    "port {port} is not served on {node}, because another program has it there"
                );
                let next = format!("stop that program on {node}; `ss -ltnp` names it");
                problems.push(refused(why).next(next));
            }
        }
    }
    problems
}

fn left_to_others(cx: Inputs<'_>) -> Vec<Problem> {
    let own = &cx.desired.services;
    let mut problems = Vec::new();
    if let Some(listing) = cx.facts.services.known()
        && let Some(controller) = &listing.other_controller
        && own.publishing == Publishing::All
    {
        let is_left = |uid: &String| own.published.iter().all(|it| it.uid != *uid);
        let listed = listing.services.iter();
        for service in listed.filter(|it| it.owner == ServiceOwner::Unclaimed && is_left(&it.uid)) {
            let name = &service.name;
            let what = format!("{name} is left to {controller}, which has given it no address");
            let next = format!(
                "configure {controller}, or create the Service with loadBalancerClass: {SERVICE_CLASS}"
            );
            problems.push(Problem::new(Code::ServiceLeft, what).at(name).next(next));
        }
    }
    problems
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
