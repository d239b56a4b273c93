//! The ways in which a call to etcd can fail, and the error that the user sees for each.

use super::EtcdRefusal;
use quorate_proto::v1::{Code, Problem};
use std::error::Error;
use std::time::Duration;

const CHECK_QUORUM: &str =
    "check that a majority of the etcd members are running and can reach each other";
const CLIENT_REJECTED: &str = "etcd rejects the agent's client certificate";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdFailure {
    /// `None` if the connection failed or broke, or the request timed out. The request may then have taken effect.
    refusal: Option<EtcdRefusal>,
    problem: Box<Problem>,
}

impl EtcdFailure {
    pub fn from_status(status: &tonic::Status, member: &str) -> Self {
        let refusal = EtcdRefusal::classify(status.message());
        let problem = match refusal {
            Some(refusal) => refused(refusal, status.message()),
            None => unreachable(&with_causes(status)),
        };
        let problem = Box::new(problem.at(member));
        EtcdFailure { refusal, problem }
    }

    pub fn timed_out(within: Duration, member: &str) -> Self {
        let what = format!("etcd did not respond within {} ms", within.as_millis());
        let problem = Problem::new(Code::EtcdNoAnswer, what)
            .at(member)
            .because("the cluster has no quorum, or the disk is slow")
            .next(CHECK_QUORUM);
        EtcdFailure {
            refusal: None,
            problem: Box::new(problem),
        }
    }

    pub fn refusal(&self) -> Option<EtcdRefusal> {
        self.refusal
    }

    /// Whether the failure is transient, so that a retry may succeed without intervention.
    pub fn is_transient(&self) -> bool {
        self.refusal.is_none_or(EtcdRefusal::is_transient)
    }

    pub fn problem(&self) -> Problem {
        (*self.problem).clone()
    }
}

fn unreachable(text: &str) -> Problem {
    let what = format!("etcd is unreachable: {text}");
    Problem::new(Code::EtcdUnreachable, what)
        .because(unreachable_cause(text))
        .next("check etcd's log on that node: quorate logs NODE etcd")
}

fn refused(refusal: EtcdRefusal, text: &str) -> Problem {
    let (cause, next) = match refusal {
        EtcdRefusal::NotEnoughStarted => (
            "a member that was added has not started",
            "start that member or remove it",
        ),
        EtcdRefusal::Unhealthy => (
            "a voter is down, or became active less than 5 s ago",
            "bring every voter up, then try again",
        ),
        EtcdRefusal::TooManyLearners => (
            "a learner from an earlier join still exists",
            "wait for that join to finish, or remove the learner",
        ),
        EtcdRefusal::LearnerNotReady => (
            "the learner has not caught up with the leader yet",
            "wait, or check the learner's log",
        ),
        EtcdRefusal::LearnerCannotServe => (
            "the member that received the request is a learner",
            "send the request to a voting member",
        ),
        EtcdRefusal::NoLeader | EtcdRefusal::OutcomeUnknown | EtcdRefusal::NotLeader => (
            "a leader election is in progress, or the cluster has no quorum",
            CHECK_QUORUM,
        ),
        EtcdRefusal::NoSpace => (
            "the database reached its quota",
            "quorate repair EtcdAlarms",
        ),
        EtcdRefusal::Corrupt => (
            "the members' data is inconsistent",
            "quorate repair EtcdAlarms",
        ),
        EtcdRefusal::NotALearner
        | EtcdRefusal::PeerUrlExists
        | EtcdRefusal::MemberExists
        | EtcdRefusal::MemberNotFound
        | EtcdRefusal::Other => ("", "list the current members: quorate status -o wide"),
    };
    Problem::new(
        Code::EtcdRefused,
        format!("etcd rejected the request: {text}"),
    )
    .because(cause)
    .next(next)
}

/// The status message with its chain of causes, because tonic itself only says "transport error".
fn with_causes(status: &tonic::Status) -> String {
    let mut parts = vec![status.message().to_owned()];
    let mut cause = status.source();
    while let Some(error) = cause {
        let text = error.to_string();
        if !parts.iter().any(|part| part.contains(&text)) {
            parts.push(text);
        }
        cause = error.source();
    }
    parts.retain(|part| !part.is_empty() && part != "transport error");
    if parts.is_empty() {
        return status.code().to_string();
    }
    parts.join(": ")
}

fn unreachable_cause(text: &str) -> &'static str {
    for (part, cause) in [
        ("Connection refused", "etcd is not running at that address"),
        ("No route to host", "the host is down or unreachable"),
        (
            "UnknownIssuer",
            "etcd presents a certificate from another cluster",
        ),
        (
            "NotValidForName",
            "etcd's certificate is not valid for this address",
        ),
        ("Expired", "a certificate has expired, or a clock is wrong"),
        ("BadCertificate", CLIENT_REJECTED),
        ("UnknownCA", CLIENT_REJECTED),
        ("CertificateRequired", CLIENT_REJECTED),
        ("connection timed out", "the host is down or drops packets"),
        ("deadline has elapsed", "the host is down or drops packets"),
    ] {
        if text.contains(part) {
            return cause;
        }
    }
    "the member is down, restarting or unreachable"
}

impl From<EtcdFailure> for Problem {
    fn from(failure: EtcdFailure) -> Self {
        *failure.problem
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_etcd_errors_from_transport_errors() {
        let refused = EtcdFailure::from_status(
            &tonic::Status::unavailable("etcdserver: unhealthy cluster"),
            "10.0.0.1:2379",
        );
        assert_eq!(refused.refusal(), Some(EtcdRefusal::Unhealthy));
        assert!(!refused.is_transient());
        let problem = refused.problem();
        assert_eq!(problem.code, "etcd-refused");
        assert_eq!(problem.r#where, "10.0.0.1:2379");
        assert!(problem.what.contains("unhealthy cluster"), "{problem}");

        let broken = std::io::Error::other("Connection refused (os error 111)");
        let status = tonic::Status::from_error(Box::new(broken));
        let down = EtcdFailure::from_status(&status, "10.0.0.1:2379");
        assert_eq!(down.refusal(), None);
        assert!(down.is_transient());
        let problem = down.problem();
        assert_eq!(problem.code, "etcd-unreachable");
        assert_eq!(
            problem.cause, "etcd is not running at that address",
            "{problem}"
        );
    }
}
