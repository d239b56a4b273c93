//! Classifies certificates by their expiry, and finds those that are due for renewal.

use crate::agents::AgentStates;
use quorate_planner::model::{NodeName, Renewal, Time};
use quorate_proto::coordinators::machine;
use quorate_proto::v1::*;
use quorate_state::{COORDINATOR, ClusterRecord};
use quorate_text::units::{ms, rfc3339};
use std::collections::{BTreeMap, BTreeSet};

/// The kind of an agent's own certificate.
pub const AGENT: &str = "agent";
const DAY: i64 = 24 * 3600;
/// How long before the expiry a warning is shown. Automatic renewal happens earlier.
const SOON: i64 = 30 * DAY;
/// Certificates are renewed automatically when less than a third of their lifetime is left, as in cert-manager and the kubelet.
const DUE_DIVISOR: i64 = 3;
/// Renewal is up to this fraction of the lifetime earlier, depending on the cluster's ID, so that clusters do not all renew at once.
const SPREAD_DIVISOR: i64 = 20;
/// No warning is shown until less than this fraction is left, because agents renew at a random time around one third.
const WARNING_DIVISOR: i64 = 4;

pub fn classify(
    cluster: &str,
    node: &str,
    certificate: CertificateInfo,
    now: i64,
) -> NodeCertificate {
    let state = state(&certificate, now);
    let next = match state {
        CertificateState::Ok => String::new(),
        CertificateState::Unreadable => {
            format!("on {}: inspect {}", machine(node), certificate.location)
        }
        CertificateState::EndsSoon | CertificateState::Ended => {
            next_step(cluster, node, &certificate)
        }
    };
    NodeCertificate {
        cluster: cluster.to_owned(),
        node: node.to_owned(),
        certificate: Some(certificate),
        state: state.to_string(),
        next,
    }
}

fn state(certificate: &CertificateInfo, now: i64) -> CertificateState {
    let left = certificate.not_after_unix - now;
    if certificate.problem.is_some() {
        CertificateState::Unreadable
    } else if left <= 0 {
        CertificateState::Ended
    } else if left < SOON && left < lifetime(certificate) / WARNING_DIVISOR {
        CertificateState::EndsSoon
    } else {
        CertificateState::Ok
    }
}

/// Summarizes the cluster's certificates for the status, without the agents' own.
pub fn summary(agents: &AgentStates, now: Time) -> CertificateSummary {
    let now = now.unix();
    let mut summary = CertificateSummary::default();
    let mut first = BTreeMap::new();
    for (node, agent) in agents {
        let reported = agent.report.iter().flat_map(|report| &report.certificates);
        for one in reported.filter(|it| it.kind != AGENT) {
            summary.known += 1;
            summary.not_ok += u32::from(state(one, now) != CertificateState::Ok);
            let Some(component) = component(&one.kind).filter(|_| one.not_after_unix != 0) else {
                continue;
            };
            let end = (one.not_after_unix, node);
            let earliest = first.entry(component).or_insert(end);
            *earliest = end.min(*earliest);
        }
    }
    let shown = |(name, (expires_unix, owner)): (&str, (i64, &String))| CertificateStatus {
        owner: owner.clone(),
        name: name.to_owned(),
        expires_unix,
    };
    summary.first = first.into_iter().map(shown).collect();
    summary
}

/// A warning for each connected node that has a certificate near its end or past it. It names the one that ends first.
pub fn expiring(cluster: &str, agents: &AgentStates, now: Time) -> Vec<CheckLine> {
    let now = now.unix();
    let is_ending = |it: &&CertificateInfo| {
        let ending = [CertificateState::EndsSoon, CertificateState::Ended];
        it.kind != AGENT && ending.contains(&state(it, now))
    };
    let connected = agents.iter().filter(|(_, agent)| agent.connected);
    let lines = connected.filter_map(|(node, agent)| {
        let ending = agent.report.as_ref()?.certificates.iter().filter(is_ending);
        let first = ending.min_by_key(|it| it.not_after_unix)?;
        let file = first.location.rsplit('/').next().unwrap_or_default();
        let verb = if first.not_after_unix > now {
            "expires"
        } else {
            "expired"
        };
        let date = rfc3339(ms(first.not_after_unix));
        let problem = Problem::new(
            Code::Certificate,
            format!("{file} on {node} {verb} at {date}"),
        )
        .at(&first.location)
        .because("it has not been renewed")
        .next(next_step(cluster, node, first));
        let finding = problem.warning(CheckName::Certificate.of(file));
        Some(CheckLine::new(Category::Node, node, finding))
    });
    lines.collect()
}

/// The component for a kind of certificate, if the cluster cannot run without it.
fn component(kind: &str) -> Option<&'static str> {
    match kind {
        "api-server" => Some("api-server"),
        "ca" => Some("ca"),
        other => other.starts_with("etcd-").then_some("etcd"),
    }
}

fn next_step(cluster: &str, node: &str, certificate: &CertificateInfo) -> String {
    if certificate.renewable {
        format!("quorate certificates renew --cluster {cluster} --node {node}")
    } else if certificate.ca {
        "a CA is not renewed automatically: plan its replacement".to_owned()
    } else if node == COORDINATOR {
        "it is renewed automatically; to see why that failed: journalctl -u quorate-coordinator"
            .to_owned()
    } else if certificate.is_overdue_for_kubelet(certificate.not_after_unix) {
        format!("quorate repair --cluster {cluster} --node {node} Certificate")
    } else {
        format!(
            "it is renewed automatically; if that fails: quorate logs {node} kubelet; quorate logs {node} agent"
        )
    }
}

/// When the certificate was issued. The agent that renews it calculates this in the same way.
pub fn issued_unix(certificate: &CertificateInfo) -> i64 {
    match certificate.issued_unix {
        0 => certificate.not_before_unix + skew(),
        at => at,
    }
}

fn skew() -> i64 {
    i64::try_from(quorate_pki::SKEW.as_secs()).unwrap_or_default()
}

/// Counts from the issue time, because the validity may start with that of the CA, years earlier.
fn lifetime(certificate: &CertificateInfo) -> i64 {
    certificate.not_after_unix - issued_unix(certificate) + skew()
}

/// A renewal of the nodes whose certificates are due now.
pub fn due(record: &ClusterRecord, agents: &AgentStates, now: Time) -> Option<Renewal> {
    let now = now.unix();
    let is_due = |certificate: &CertificateInfo| {
        let lifetime = lifetime(certificate);
        let early = spread(&record.id) * (lifetime / SPREAD_DIVISOR) / 1_000;
        certificate.renewable
            && certificate.problem.is_none()
            && certificate.not_after_unix - now < lifetime / DUE_DIVISOR + early
    };
    let nodes: BTreeSet<NodeName> = record
        .spec
        .servers()
        .filter(|node| {
            let agent = agents.get(&node.config.name).filter(|it| it.connected);
            let report = agent.and_then(|it| it.report.as_ref());
            report.is_some_and(|it| it.certificates.iter().any(is_due))
        })
        .map(|node| NodeName(node.config.name.clone()))
        .collect();
    (!nodes.is_empty()).then_some(Renewal {
        since_unix: now,
        nodes,
    })
}

/// A number from 0 to 999 that is stable for each cluster.
fn spread(id: &str) -> i64 {
    let sum = id.bytes().fold(7_u64, |sum, byte| {
        sum.wrapping_mul(31).wrapping_add(byte.into())
    });
    i64::try_from(sum % 1_000).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agents::AgentState;

    fn certificate(from_day: i64, to_day: i64) -> CertificateInfo {
        CertificateInfo {
            not_before_unix: from_day * DAY,
            not_after_unix: to_day * DAY,
            renewable: true,
            ..CertificateInfo::default()
        }
    }

    #[test]
    fn the_state_depends_on_the_remaining_lifetime() {
        for (from, to, at, state) in [
            (0, 365, 100, "ok"),
            (0, 365, 336, "ends-soon"),
            (0, 365, 365, "ended"),
            // An agent's 30-day certificate, on the last day of its renewal window and on the day after.
            (0, 30, 22, "ok"),
            (0, 30, 23, "ends-soon"),
        ] {
            let judged = classify("c", "n", certificate(from, to), at * DAY);
            assert_eq!(judged.state, state, "{from}-{to} at {at}");
            assert_eq!(judged.next.is_empty(), state == "ok");
        }
    }

    #[test]
    fn a_node_has_one_warning_for_its_certificates_that_end_soon() {
        let at = |file: &str, to_day| CertificateInfo {
            location: format!("/pki/{file}"),
            ..certificate(0, to_day)
        };
        let mut agent = AgentState::reporting(|report| {
            report.certificates = vec![at("late.crt", 370), at("first.crt", 365)];
        });
        agent.connected = true;
        let agents = BTreeMap::from([("n1".into(), agent)]);
        let on_day = |day: i64| expiring("c", &agents, Time((day * DAY).unsigned_abs() * 1_000));
        assert_eq!(on_day(100), []);
        for day in [350, 400] {
            let found = Vec::from_iter(on_day(day).iter().map(|it| (it.key(), it.holds())));
            assert_eq!(found, [("n1/Certificate-first.crt".to_owned(), true)]);
        }
    }

    #[test]
    fn a_summary_names_the_certificates_that_expire_first() {
        let of = |kind: &str, to_day| CertificateInfo {
            kind: kind.to_owned(),
            ..certificate(0, to_day)
        };
        let broken = CertificateInfo {
            problem: Some(Problem::default()),
            ..of("etcd-peer", 0)
        };
        let agent = |certificates: &[CertificateInfo]| {
            AgentState::reporting(|report| report.certificates = certificates.to_vec())
        };
        let n1 = [of("api-server", 365), of("ca", 3_650), of("agent", 1)];
        let n2 = [of("api-server", 300), of("etcd-server", 120), broken];
        let agents = BTreeMap::from([("n1".into(), agent(&n1)), ("n2".into(), agent(&n2))]);
        let found = summary(&agents, Time(100 * DAY.unsigned_abs() * 1_000));
        assert_eq!((found.known, found.not_ok), (5, 2), "{found:?}");
        let first = found.first.iter();
        let first: Vec<_> = first
            .map(|it| (&*it.name, &*it.owner, it.expires_unix / DAY))
            .collect();
        let expected = [
            ("api-server", "n2", 300),
            ("ca", "n1", 3_650),
            ("etcd", "n2", 120),
        ];
        assert_eq!(first, expected);
    }

    /// The cluster's CA is ten years old.
    #[test]
    fn a_lifetime_begins_when_a_certificate_was_issued() {
        let renewed = CertificateInfo {
            issued_unix: 3_650 * DAY,
            ..certificate(0, 3_650 + 365)
        };
        assert_eq!(lifetime(&renewed) / DAY, 365);
        assert_eq!(lifetime(&certificate(0, 365)) / DAY, 365, "an older agent");
    }

    #[test]
    fn the_spread_is_bounded_and_steady() {
        for id in ["", "a", "01j0000000000000000000000"] {
            assert!((0..1_000).contains(&spread(id)));
            assert_eq!(spread(id), spread(id));
        }
        assert_ne!(spread("a"), spread("b"));
    }
}
