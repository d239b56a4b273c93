//! Waits until a server presents the certificate that is on disk.

use super::servers::ServingPair;
use crate::context::Context;
use crate::host::key_pair::first_certificate;
use crate::net::tls_probe::{ServedCertificate, probe};
use quorate_proto::v1::{Code, Problem};
use std::time::{Duration, Instant};

/// kube-apiserver reloads a changed file at once, or at its next poll within 60 s. etcd reads its pair for each handshake.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(90);
/// Timeout of one local TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between handshakes. Most servers reload within this time.
const POLL: Duration = Duration::from_millis(100);

pub async fn wait_until_served(context: &Context, serving: &ServingPair) -> Result<(), Problem> {
    let (text, _) = serving.pair.read()?;
    let wanted = first_certificate(&text)
        .ok_or_else(|| super::missing(&serving.pair.certificate().display().to_string()))?;
    let host = serving.address.ip().to_string();
    let end = Instant::now() + RELOAD_TIMEOUT.min(context.time_left());
    loop {
        let seen = probe(serving.address, &host, HANDSHAKE_TIMEOUT).await;
        if seen
            .as_ref()
            .is_ok_and(|it| it.info.fingerprint == wanted.fingerprint)
        {
            return Ok(());
        }
        if Instant::now() + POLL >= end {
            return Err(not_served(serving, seen));
        }
        tokio::time::sleep(POLL).await;
    }
}

fn not_served(serving: &ServingPair, seen: Result<ServedCertificate, Problem>) -> Problem {
    let problem = Problem::new(
        Code::CertificateNotServed,
        "the server does not present the new certificate that is on disk",
    )
    .at(serving.address.to_string());
    let problem = match seen {
        Err(silent) => problem.because(format!("{}; it may be down", silent.what)),
        Ok(served) => problem.because(format!(
            "it still presents the certificate with serial {}; its file watch may be stuck",
            served.info.serial
        )),
    };
    problem.next("check `quorate logs NODE kube-apiserver` (or etcd); restart the server if it does not reload its certificate, then run the command again")
}
