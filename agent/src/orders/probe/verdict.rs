//! Judges an endpoint by the results of all connections through it. This module does no I/O.

use quorate_proto::v1::{Code, Problem, ServingMember};

/// A load balancer with two backends may lose every other connection of one of them.
const LOST_IN_A_ROW: usize = 18;

/// The result of one connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// The TCP connection failed.
    Unreachable(String),
    /// The TCP connection was neither accepted nor refused.
    Lost,
    /// The TCP connection succeeded. Nothing more can be checked without credentials.
    Connected,
    /// The TLS handshake failed.
    NoTls(String),
    Untrusted(RejectedCertificate),
    /// The TLS handshake succeeded, but the request failed.
    Broken(String),
    /// The client certificate did not reach the server.
    Anonymous(u16),
    /// The certificate is signed by this cluster's CA, but the server belongs to another cluster.
    OtherCluster,
    /// The server reports that it is not ready.
    Unready(u16),
    /// A healthy server of this cluster, identified by its certificate's fingerprint.
    Member(String),
}

/// A certificate that was rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RejectedCertificate {
    pub ours: bool,
    pub covered: bool,
    pub expired: bool,
    pub from_cluster: bool,
    pub subject: String,
    pub issuer: String,
    pub names: Vec<String>,
    pub error: String,
}

/// Whether more connections would change nothing.
pub fn is_conclusive(attempts: &[Attempt], servers: &[ServingMember], enough: usize) -> bool {
    let good = attempts.iter().filter(|it| is_good(it)).count();
    let misconfiguration = attempts.iter().any(|it| misconfiguration(it).is_some());
    let may_be_chance = attempts.contains(&Attempt::Lost) && attempts.len() < LOST_IN_A_ROW;
    let dead = !attempts.is_empty() && good == 0 && !may_be_chance;
    misconfiguration || dead || (good >= enough && missing(attempts, servers).is_empty())
}

/// Returns the names of the servers that were reached, or the most serious problem.
pub fn evaluate(
    attempts: &[Attempt],
    servers: &[ServingMember],
    sees_servers: bool,
) -> Result<Vec<String>, Problem> {
    if let Some(problem) = attempts.iter().find_map(misconfiguration) {
        return Err(problem);
    }
    let failures: Vec<String> = attempts.iter().filter_map(failure).collect();
    let Some(first) = failures.first() else {
        let missing = missing(attempts, servers);
        if sees_servers && !missing.is_empty() {
            return Err(member_missing(&missing, attempts.len()));
        }
        return Ok(found(attempts, servers));
    };
    match failures.len() == attempts.len() {
        true => Err(unreachable(first)),
        false => Err(intermittent(failures.len(), attempts.len(), first)),
    }
}

fn is_good(attempt: &Attempt) -> bool {
    misconfiguration(attempt).is_none() && failure(attempt).is_none()
}

/// Returns a misconfiguration, which a single connection is enough to prove.
fn misconfiguration(attempt: &Attempt) -> Option<Problem> {
    match attempt {
        Attempt::Untrusted(certificate) => Some(untrusted(certificate)),
        Attempt::Anonymous(status) => Some(terminates_tls(format!(
            "the response was {status}: this node's client certificate did not reach the server"
        ))),
        Attempt::OtherCluster => Some(other_cluster(
            "its kube-system namespace has a different UID",
        )),
        Attempt::Unreachable(_)
        | Attempt::Lost
        | Attempt::Connected
        | Attempt::NoTls(_)
        | Attempt::Broken(_)
        | Attempt::Unready(_)
        | Attempt::Member(_) => None,
    }
}

/// Returns a failure that may be intermittent.
fn failure(attempt: &Attempt) -> Option<String> {
    match attempt {
        Attempt::Unreachable(cause) | Attempt::Broken(cause) => Some(cause.clone()),
        Attempt::Lost => Some("no answer to the connection attempt".to_owned()),
        Attempt::NoTls(cause) => Some(format!("the TLS handshake failed: {cause}")),
        Attempt::Unready(status) => {
            Some(format!("a server is not ready and responds with {status}"))
        }
        Attempt::Connected
        | Attempt::Untrusted(_)
        | Attempt::Anonymous(_)
        | Attempt::OtherCluster
        | Attempt::Member(_) => None,
    }
}

pub fn was_reached(attempts: &[Attempt], server: &ServingMember) -> bool {
    let is_its = |fingerprint: &str| fingerprint.eq_ignore_ascii_case(&server.fingerprint);
    let mut attempts = attempts.iter();
    attempts.any(|it| matches!(it, Attempt::Member(fingerprint) if is_its(fingerprint)))
}

fn found(attempts: &[Attempt], servers: &[ServingMember]) -> Vec<String> {
    let reached = servers
        .iter()
        .filter(|server| was_reached(attempts, server));
    reached.map(|server| server.name.clone()).collect()
}

fn missing(attempts: &[Attempt], servers: &[ServingMember]) -> Vec<String> {
    let absent = servers
        .iter()
        .filter(|server| !was_reached(attempts, server));
    absent.map(|server| server.name.clone()).collect()
}

fn untrusted(certificate: &RejectedCertificate) -> Problem {
    let presented = format!(
        "it presents {:?}, issued by {:?}",
        certificate.subject, certificate.issuer
    );
    match certificate {
        RejectedCertificate { ours: true, covered: false, names, .. } => Problem::new(
            Code::EndpointNameNotCovered,
            "the certificate behind the endpoint belongs to this cluster, but does not cover the endpoint's name",
        )
        .because(format!("it covers {}", names.join(", ")))
        .next("add the endpoint's name to the SANs of the serving certificates first"),
        RejectedCertificate { ours: true, expired: true, .. } => Problem::new(
            Code::EndpointCertificateEnded,
            "a certificate behind the endpoint belongs to this cluster, but has expired or is not yet valid",
        )
        .because(format!("{presented}; it was not renewed, or this node's clock is wrong"))
        .next("renew the serving certificates"),
        RejectedCertificate { ours: false, from_cluster: true, .. } => other_cluster(&presented),
        RejectedCertificate { ours: false, .. } => terminates_tls(presented),
        RejectedCertificate { ours: true, error, .. } => terminates_tls(format!("{presented}: {error}")),
    }
}

pub fn other_cluster(cause: &str) -> Problem {
    Problem::new(
        Code::EndpointOtherCluster,
        "the endpoint leads to another cluster",
    )
    .because(cause)
    .next("correct the load balancer's backends or the endpoint's DNS record, then try again")
}

fn terminates_tls(cause: String) -> Problem {
    Problem::new(
        Code::EndpointTerminatesTls,
        "the endpoint does not pass TLS through to the servers",
    )
    .because(cause)
    .next("configure the load balancer to forward TCP (layer 4) without terminating TLS")
}

fn unreachable(cause: &str) -> Problem {
    Problem::new(
        Code::EndpointUnreachable,
        "no connection through the endpoint succeeds",
    )
    .because(cause)
    .next("start the load balancer, make it listen on this port, and allow connections from this node")
}

fn intermittent(failed: usize, of: usize, cause: &str) -> Problem {
    Problem::new(
        Code::EndpointFailsSometimes,
        format!("{failed} of {of} connections through the endpoint failed"),
    )
    .because(format!("the load balancer forwards to an unhealthy server: {cause}"))
    .next("configure the load balancer's health check as HTTPS GET /readyz (etcd: /health), and wait until it marks the server as down")
}

fn member_missing(names: &[String], of: usize) -> Problem {
    Problem::new(
        Code::EndpointMemberMissing,
        format!("the endpoint never leads to {}", names.join(", ")),
    )
    .because(format!(
        "none of {of} connections reached them: they are not among the load balancer's backends, or they fail its health check"
    ))
    .next("add them to the load balancer; if it balances by client address, make it balance by connection")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::assert_explained;

    fn servers(names: &[&str]) -> Vec<ServingMember> {
        let server = |name: &&str| ServingMember {
            name: (*name).to_owned(),
            fingerprint: format!("ab{name}"),
        };
        names.iter().map(server).collect()
    }

    fn member(name: &str) -> Attempt {
        Attempt::Member(format!("AB{name}"))
    }

    fn certificate(ours: bool, covered: bool, expired: bool, from_cluster: bool) -> Attempt {
        Attempt::Untrusted(RejectedCertificate {
            ours,
            covered,
            expired,
            from_cluster,
            ..RejectedCertificate::default()
        })
    }

    #[test]
    fn each_endpoint_fault_has_its_problem_code() {
        let refused = || Attempt::Unreachable("refused".into());
        let broken = || Attempt::Broken("reset".into());
        let assert_code = |code: &str, cases: &[&[Attempt]]| {
            for attempts in cases {
                let problem = evaluate(attempts, &servers(&["1", "2"]), true).unwrap_err();
                assert_eq!(problem.code, code, "{attempts:?}");
                assert_explained(&problem);
            }
        };
        assert_code(
            "endpoint-unreachable",
            &[
                &[refused(), refused()],
                &[Attempt::NoTls("not TLS".into())],
                &[broken()],
            ],
        );
        assert_code(
            "endpoint-fails-sometimes",
            &[
                &[member("1"), refused()],
                &[member("1"), member("2"), broken()],
                &[member("1"), Attempt::Unready(500)],
                &[Attempt::Connected, refused()],
            ],
        );
        assert_code(
            "endpoint-other-cluster",
            &[
                &[certificate(false, true, false, true)],
                &[member("1"), certificate(false, false, false, true)],
                &[refused(), Attempt::OtherCluster],
            ],
        );
        assert_code(
            "endpoint-terminates-tls",
            &[
                &[certificate(false, true, false, false)],
                &[certificate(false, false, true, false)],
                &[member("1"), Attempt::Anonymous(401)],
                &[Attempt::Anonymous(403)],
            ],
        );
        let misnamed = certificate(true, false, false, true);
        assert_code("endpoint-name-not-covered", &[&[misnamed]]);
        let expired = certificate(true, true, true, true);
        assert_code("endpoint-certificate-ended", &[&[expired]]);
        assert_code(
            "endpoint-member-missing",
            &[&[member("1"), member("1")], &[member("1"), member("3")]],
        );
    }

    #[test]
    fn reports_the_servers_that_were_reached() {
        let all = [member("2"), member("1"), member("9")];
        assert_eq!(
            evaluate(&all, &servers(&["1", "2"]), true).unwrap(),
            ["1", "2"]
        );
        assert!(evaluate(&all, &[], true).unwrap().is_empty());
        // Without credentials no server can be identified, so none counts as missing.
        let blind = [Attempt::Connected, Attempt::Connected];
        let reached = evaluate(&blind, &servers(&["1"]), false).unwrap();
        assert!(reached.is_empty());
        let problem = evaluate(&all[..1], &servers(&["1", "2", "3"]), true).unwrap_err();
        assert!(problem.what.ends_with("leads to 1, 3"), "{problem}");
    }

    #[test]
    fn probing_continues_until_the_result_is_conclusive() {
        let one = servers(&["1"]);
        let two = servers(&["1", "2"]);
        let good = vec![member("1"); 4];
        let unreachable = || Attempt::Unreachable(String::new());
        for (attempts, servers, clear) in [
            (vec![], &one, false),
            (good.clone(), &one, true),
            (good[..3].to_vec(), &one, false),
            (good.clone(), &two, false),
            (vec![unreachable()], &two, true),
            (vec![member("1"), unreachable()], &two, false),
            (vec![member("1"), Attempt::OtherCluster], &two, true),
        ] {
            assert_eq!(is_conclusive(&attempts, servers, 4), clear, "{attempts:?}");
        }
    }
}
