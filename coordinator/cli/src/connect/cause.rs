//! Finds the cause of a connection failure in the TLS and I/O errors of the source chain, and suggests a next step.

use quorate_proto::v1::{Code, Problem};
use quorate_text::clean;
use rustls::{AlertDescription, CertificateError};
use std::error::Error;
use std::io::{self, ErrorKind};

/// The number of error sources to inspect. Real chains have about six.
const MAX_DEPTH: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    Refused,
    TimedOut,
    NoSuchHost(String),
    Network(String),
    UnknownCa,
    ServerExpired,
    ServerNotYetValid,
    WrongName,
    /// The coordinator rejected the client certificate.
    Rejected(String),
    /// Closed without an alert. In TLS 1.3, a rejected certificate can look like this.
    Closed,
    Other(String),
}

/// Returns the first specific cause in the chain.
pub fn classify(error: &(dyn Error + 'static)) -> Cause {
    let chain = || std::iter::successors(Some(error), |&link| link.source()).take(MAX_DEPTH);
    let other = || Cause::Other(chain().last().unwrap_or(error).to_string());
    chain().find_map(of_link).unwrap_or_else(other)
}

fn of_link(link: &(dyn Error + 'static)) -> Option<Cause> {
    if let Some(tls) = link.downcast_ref::<rustls::Error>() {
        return Some(of_tls(tls));
    }
    let Some(error) = link.downcast_ref::<io::Error>() else {
        return of_text(&link.to_string());
    };
    // `source()` skips the error that an `io::Error` wraps.
    if let Some(tls) = error
        .get_ref()
        .and_then(|e| e.downcast_ref::<rustls::Error>())
    {
        return Some(of_tls(tls));
    }
    of_io(error)
}

/// The HTTP/2 layer keeps only the text of an underlying error.
fn of_text(text: &str) -> Option<Cause> {
    let (_, name) = text.split_once("received fatal alert: ")?;
    let alert = ALERTS
        .iter()
        .find(|alert| name.starts_with(&format!("{alert:?}")));
    alert.map(|alert| of_alert(*alert))
}

fn of_io(error: &io::Error) -> Option<Cause> {
    if let Some(cause) = of_text(&error.to_string()) {
        return Some(cause);
    }
    let kind = error.kind();
    if kind == ErrorKind::ConnectionRefused {
        Some(Cause::Refused)
    } else if kind == ErrorKind::TimedOut {
        Some(Cause::TimedOut)
    } else if matches!(
        kind,
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
    ) {
        Some(Cause::Closed)
    } else if error.to_string().contains("lookup address information") {
        // The standard library has no error kind for a failed DNS lookup.
        Some(Cause::NoSuchHost(error.to_string()))
    } else {
        error
            .raw_os_error()
            .map(|_| Cause::Network(error.to_string()))
    }
}

fn of_tls(error: &rustls::Error) -> Cause {
    if let rustls::Error::InvalidCertificate(reason) = error {
        return of_certificate(reason);
    }
    if let rustls::Error::AlertReceived(alert) = error {
        return of_alert(*alert);
    }
    Cause::Other(error.to_string())
}

fn of_certificate(reason: &CertificateError) -> Cause {
    use CertificateError as E;
    if matches!(reason, E::Expired | E::ExpiredContext { .. }) {
        Cause::ServerExpired
    } else if matches!(reason, E::NotValidYet | E::NotValidYetContext { .. }) {
        Cause::ServerNotYetValid
    } else if matches!(
        reason,
        E::NotValidForName | E::NotValidForNameContext { .. }
    ) {
        Cause::WrongName
    } else if matches!(reason, E::UnknownIssuer | E::BadSignature) {
        // A different CA with the same name appears as a bad signature.
        Cause::UnknownCa
    } else {
        Cause::Other(reason.to_string())
    }
}

/// The alerts with which a server rejects a client certificate.
const ALERTS: [AlertDescription; 7] = [
    AlertDescription::CertificateRevoked,
    AlertDescription::CertificateExpired,
    AlertDescription::CertificateUnknown,
    AlertDescription::CertificateRequired,
    AlertDescription::BadCertificate,
    AlertDescription::AccessDenied,
    AlertDescription::UnknownCA,
];

fn of_alert(alert: AlertDescription) -> Cause {
    let reason = if alert == AlertDescription::CertificateRevoked {
        "the certificate was revoked"
    } else if alert == AlertDescription::CertificateExpired {
        "the certificate has expired"
    } else if alert == AlertDescription::UnknownCA {
        "the certificate is not signed by the coordinator's CA"
    } else if ALERTS.contains(&alert) {
        "the coordinator gave no reason"
    } else {
        return Cause::Other(format!("TLS alert {alert:?}"));
    };
    Cause::Rejected(reason.to_owned())
}

const CHECK_SERVICE: &str = "on the coordinator host: systemctl status quorate-coordinator";
const NEW_CONTEXT: &str =
    "ask an admin for a new context file: quorate user create NAME --role ROLE -o context.yaml";

pub fn problem(cause: &Cause, server: &str) -> Problem {
    let server = clean(server);
    let unreachable = |what: &str| Problem::new(Code::CoordinatorUnreachable, what).at(&*server);
    let untrusted = |what: &str| Problem::new(Code::CoordinatorUntrusted, what).at(&*server);
    match cause {
        Cause::Refused => unreachable("the connection to the coordinator was refused")
            .because("the coordinator is not running, or listens on another address")
            .next(CHECK_SERVICE),
        Cause::TimedOut => unreachable("the connection to the coordinator timed out")
            .because("the host is down, or a firewall drops the packets")
            .next(CHECK_SERVICE),
        Cause::NoSuchHost(text) => unreachable("cannot resolve the coordinator's host name")
            .because(text.clone())
            .next("check DNS and the `server` field in the context file"),
        Cause::Network(text) => unreachable(&format!("cannot connect to the coordinator: {text}"))
            .next("check the network and the `server` field in the context file"),
        Cause::UnknownCa => untrusted("the coordinator's certificate is signed by an unknown CA")
            .because(
                "the context belongs to another coordinator, or the coordinator was reinitialized",
            )
            .next(NEW_CONTEXT),
        Cause::ServerExpired => untrusted("the coordinator's certificate has expired")
            .because("the coordinator was down for a long time, or this machine's clock is ahead")
            .next(format!("compare the clocks (date); then {CHECK_SERVICE}")),
        Cause::ServerNotYetValid => untrusted("the coordinator's certificate is not valid yet")
            .because("this machine's clock is behind")
            .next("set the clock (timedatectl)"),
        Cause::WrongName => untrusted(
            "the coordinator's certificate is not valid for this address",
        )
        .because(
            "`server` in the context file is not one of the coordinator's advertised addresses",
        )
        .next("use an advertised address, or add this one to the coordinator's configuration"),
        Cause::Rejected(reason) => Problem::new(
            Code::CertificateRejected,
            "the coordinator rejected your certificate",
        )
        .at(server.as_ref())
        .because(reason.clone())
        .next(NEW_CONTEXT),
        Cause::Closed => unreachable("the coordinator closed the connection")
            .because("the coordinator is shutting down, or your certificate is expired or revoked")
            .next(format!("try again; then {CHECK_SERVICE}")),
        Cause::Other(text) => unreachable(&format!(
            "cannot connect to the coordinator: {}",
            clean(text)
        ))
        .next(CHECK_SERVICE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrapped(error: rustls::Error) -> io::Error {
        io::Error::new(ErrorKind::InvalidData, error)
    }

    #[test]
    fn classifies_errors() {
        use {AlertDescription as A, CertificateError as E};
        let alert = |a| wrapped(rustls::Error::AlertReceived(a));
        let cert = |c| wrapped(rustls::Error::InvalidCertificate(c));
        let rejected = |why: &str| Cause::Rejected(format!("the certificate {why}"));
        let lookup = "failed to lookup address information: Name or service not known";
        let no_route = Cause::Network("No route to host (os error 113)".into());
        let http2 = "connection error: received fatal alert: CertificateRevoked";
        for (error, want) in [
            (ErrorKind::ConnectionRefused.into(), Cause::Refused),
            (ErrorKind::TimedOut.into(), Cause::TimedOut),
            (ErrorKind::UnexpectedEof.into(), Cause::Closed),
            (io::Error::other(lookup), Cause::NoSuchHost(lookup.into())),
            (io::Error::from_raw_os_error(113), no_route),
            (cert(E::Expired), Cause::ServerExpired),
            (cert(E::NotValidYet), Cause::ServerNotYetValid),
            (cert(E::NotValidForName), Cause::WrongName),
            (cert(E::UnknownIssuer), Cause::UnknownCa),
            (cert(E::BadSignature), Cause::UnknownCa),
            (alert(A::CertificateRevoked), rejected("was revoked")),
            (alert(A::CertificateExpired), rejected("has expired")),
            (io::Error::other(http2), rejected("was revoked")),
            (io::Error::other("odd"), Cause::Other("odd".into())),
        ] {
            let outer = Outer(error);
            assert_eq!(classify(&outer), want);
            let problem = problem(&want, "c.example:7443");
            assert!(!problem.next.is_empty(), "{problem}");
            assert_eq!(problem.r#where, "c.example:7443");
        }
    }

    #[derive(Debug, thiserror::Error)]
    #[error("transport error")]
    struct Outer(#[source] io::Error);
}
