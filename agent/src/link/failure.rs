//! Translates network errors into problems. tonic reports only "transport error", so the cause is taken from the source chain.

use prost::Message;
use quorate_pki::PkiError;
use quorate_proto::v1::{Code, Problem};
use rustls::{AlertDescription, CertificateError, Error as TlsError, OtherError};
use std::error::Error;
use std::io;
use std::time::Duration;
use tonic::Status;

/// The metadata key in which a busy coordinator says how long to wait.
pub const RETRY_AFTER: &str = "retry-after-ms";
/// A coordinator with too many pending handshakes sends a TLS alert, which cannot carry a delay. It completes a few thousand handshakes in
/// this time.
const BUSY_RETRY_WINDOW: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub struct LinkFailure {
    pub problem: Problem,
    pub retry_after: Option<Duration>,
    /// Retry at a random moment within this time.
    pub retry_within: Option<Duration>,
}

impl From<Problem> for LinkFailure {
    fn from(problem: Problem) -> Self {
        LinkFailure {
            problem,
            retry_after: None,
            retry_within: None,
        }
    }
}

impl LinkFailure {
    pub fn from_transport(endpoint: &str, error: &tonic::transport::Error) -> Self {
        let problem = source_problem(error).unwrap_or_else(|| unreachable(&error.to_string()));
        let busy = problem.code == Code::CoordinatorBusy;
        LinkFailure {
            problem: problem.at(endpoint),
            retry_after: None,
            retry_within: busy.then_some(BUSY_RETRY_WINDOW),
        }
    }

    pub fn from_status(endpoint: &str, status: &Status) -> Self {
        let from_source = status.source().and_then(source_problem);
        let retry_after = status
            .metadata()
            .get(RETRY_AFTER)
            .and_then(|value| value.to_str().ok())
            .and_then(|value| value.parse().ok())
            .map(Duration::from_millis);
        LinkFailure {
            problem: from_source
                .unwrap_or_else(|| code_problem(status))
                .at(endpoint),
            retry_after,
            retry_within: None,
        }
    }

    /// Whether the same call may succeed a moment later.
    pub fn is_transient(status: &Status) -> bool {
        matches!(
            status.code(),
            tonic::Code::Unavailable
                | tonic::Code::Unknown
                | tonic::Code::DeadlineExceeded
                | tonic::Code::Cancelled
        )
    }
}

fn code_problem(status: &Status) -> Problem {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "gRPC has a fixed set of codes"
    )]
    let code = match status.code() {
        tonic::Code::Unauthenticated => Code::NotAuthenticated,
        tonic::Code::PermissionDenied => Code::NotPermitted,
        tonic::Code::Unavailable => Code::CoordinatorUnavailable,
        tonic::Code::ResourceExhausted => Code::CoordinatorBusy,
        tonic::Code::Unimplemented => Code::VersionMismatch,
        _ => Code::CoordinatorError,
    };
    let details = details(status);
    let next = match details.next.as_str() {
        "" => "check the coordinator's log: journalctl -u quorate-coordinator",
        next => next,
    };
    let what = format!("the coordinator returned an error: {}", status.message());
    Problem::new(code, what).because(details.cause).next(next)
}

/// Decodes the cause and the next step that the coordinator attached to a status. Both are empty if it did not answer.
pub fn details(status: &Status) -> Problem {
    Problem::decode(status.details()).unwrap_or_default()
}

fn source_problem(error: &(dyn Error + 'static)) -> Option<Problem> {
    if let Some(tls) = find::<TlsError>(error) {
        return Some(tls_problem(tls));
    }
    find::<io::Error>(error).map(|io| {
        let problem = unreachable(&io.to_string());
        let kind = io.kind();
        if kind == io::ErrorKind::ConnectionRefused {
            problem.because(
                "nothing listens on this port: the coordinator is not running, or it uses another port",
            )
        } else if matches!(
            kind,
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
        ) {
            problem.because("the connection was closed during or after the handshake")
        } else {
            problem
        }
    })
}

/// Searches the source chain for a `T`. `io::Error::source` skips the wrapped error, so that one is checked separately.
fn find<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    let mut next = Some(error);
    while let Some(current) = next {
        let inner = current
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        if let Some(inner) = inner
            && let Some(found) = find::<T>(inner)
        {
            return Some(found);
        }
        if let Some(found) = current.downcast_ref::<T>() {
            return Some(found);
        }
        next = current.source();
    }
    None
}

fn tls_problem(error: &TlsError) -> Problem {
    let problem = |code, what: &str| Problem::new(code, what).because(error.to_string());
    if let TlsError::AlertReceived(alert) = error {
        if *alert == AlertDescription::InternalError {
            return problem(Code::CoordinatorBusy, "the coordinator is handling too many connections").next(
                "the agent retries automatically; if this persists, run on the coordinator: journalctl -u quorate-coordinator",
            );
        }
        return if *alert == AlertDescription::CertificateExpired {
            problem(
                Code::CertificateExpired,
                "this agent's certificate has expired",
            )
            .next("enroll again with a new token: quorate-agent enroll --force TOKEN")
        } else {
            problem(
                Code::CertificateRefused,
                "the coordinator rejected this agent's certificate",
            )
            .next("unless the node was revoked on purpose, enroll again: quorate-agent enroll --force TOKEN")
        };
    }
    let TlsError::InvalidCertificate(reason) = error else {
        return problem(Code::TlsFailed, "the TLS handshake failed")
            .next("check that the address and port belong to the coordinator");
    };
    if let CertificateError::Other(OtherError(inner)) = reason {
        let mismatch = matches!(
            inner.downcast_ref::<PkiError>(),
            Some(PkiError::PinMismatch { .. })
        );
        return Problem::new(
            if mismatch {
                Code::PinMismatch
            } else {
                Code::PinUnusable
            },
            "the server is not the coordinator that issued the token",
        )
        .because(inner.to_string())
        .next("the token was not sent; check the coordinator's address and create a new token: quorate token create");
    }
    if is_wrong_name(reason) {
        return problem(
            Code::CoordinatorWrongName,
            "the server's certificate is not valid for this address",
        )
        .next("use a name or address that the coordinator was set up with");
    }
    if is_outside_validity(reason) {
        return problem(
            Code::CoordinatorCertificateDates,
            "the server's certificate has expired or is not yet valid",
        )
        .next("check this machine's clock, then the coordinator's certificate");
    }
    problem(
        Code::CoordinatorUntrusted,
        "the server's certificate is not signed by a trusted CA",
    )
    .next("check the coordinator's address; if it was reinstalled, enroll again: quorate-agent enroll --force TOKEN")
}

fn is_wrong_name(reason: &CertificateError) -> bool {
    matches!(
        reason,
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
    )
}

fn is_outside_validity(reason: &CertificateError) -> bool {
    matches!(
        reason,
        CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. }
    )
}

fn unreachable(what: &str) -> Problem {
    Problem::new(Code::CoordinatorUnreachable, what)
        .next("check the address, and that this node can reach the port")
}

#[cfg(test)]
mod tests {
    use super::*;
    use AlertDescription::{CertificateExpired, CertificateRevoked, InternalError};
    use CertificateError::{Expired, NotValidForName, Other, UnknownIssuer};
    use std::sync::Arc;

    fn wrapped(error: TlsError) -> io::Error {
        io::Error::other(io::Error::new(io::ErrorKind::InvalidData, error))
    }

    #[test]
    fn wrapped_tls_errors_map_to_problem_codes() {
        let pin = PkiError::PinMismatch {
            pin: "a".to_owned(),
            seen: "b".to_owned(),
        };
        let alert = TlsError::AlertReceived;
        let invalid = TlsError::InvalidCertificate;
        let table = [
            (alert(CertificateRevoked), "certificate-refused"),
            (alert(CertificateExpired), "certificate-expired"),
            (alert(InternalError), "coordinator-busy"),
            (invalid(Other(OtherError(Arc::new(pin)))), "pin-mismatch"),
            (invalid(UnknownIssuer), "coordinator-untrusted"),
            (invalid(NotValidForName), "coordinator-wrong-name"),
            (invalid(Expired), "coordinator-certificate-dates"),
            (TlsError::HandshakeNotComplete, "tls-failed"),
        ];
        for (error, code) in table {
            let problem = source_problem(&wrapped(error)).expect("found");
            assert_eq!(problem.code, code);
        }
    }

    #[test]
    fn a_refused_connection_has_a_cause() {
        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        let problem = source_problem(&refused).expect("found");
        assert_eq!(problem.code, "coordinator-unreachable");
        assert!(problem.cause.contains("nothing listens"));
    }

    #[test]
    fn retry_after_is_read() {
        let mut status = Status::resource_exhausted("later");
        status
            .metadata_mut()
            .insert(RETRY_AFTER, "1500".parse().expect("value"));
        let failure = LinkFailure::from_status("x:1", &status);
        assert_eq!(failure.retry_after, Some(Duration::from_millis(1500)));
        assert_eq!(failure.problem.code, "coordinator-busy");
        status
            .metadata_mut()
            .insert(RETRY_AFTER, "soon".parse().expect("value"));
        assert_eq!(LinkFailure::from_status("x:1", &status).retry_after, None);
    }
}
