//! Waits until a server presents the certificate that is on disk.

use super::servers::Serving;
use crate::context::Context;
use crate::host::key_pair::first_certificate;
use crate::net::tls_probe::{Served, look};
use quorate_proto::v1::Problem;
use std::time::{Duration, Instant};

/// kube-apiserver notices a changed file at once, or at its look at all of them every 60 s. etcd reads its pair at each handshake.
const SERVED_WITHIN: Duration = Duration::from_secs(90);
/// One handshake on this machine.
const HANDSHAKE: Duration = Duration::from_secs(5);
/// Between two of them: most changes are taken up within that time.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub async fn served(context: &Context, serving: &Serving) -> Result<(), Problem> {
    let (text, _) = serving.pair.read()?;
    let wanted = first_certificate(&text)
        .ok_or_else(|| super::missing(&serving.pair.certificate().display().to_string()))?;
    let host = serving.address.ip().to_string();
    let end = Instant::now() + SERVED_WITHIN.min(context.time_left());
    loop {
        let seen = look(serving.address, &host, HANDSHAKE).await;
        if seen
            .as_ref()
            .is_ok_and(|it| it.info.fingerprint == wanted.fingerprint)
        {
            return Ok(());
        }
        if Instant::now() + LOOK_EVERY >= end {
            return Err(unserved(serving, seen));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn unserved(serving: &Serving, seen: Result<Served, Problem>) -> Problem {
    let problem = Problem::new(
        "certificate-not-served",
        "the new certificate is on disk, and the server does not present it",
    )
    .at(serving.address.to_string());
    let problem = match seen {
        Err(silent) => problem.because(format!("{}; it may be down", silent.what)),
        Ok(served) => problem.because(format!(
            "it presents the one with serial {} still; its file watch may be stuck",
            served.info.serial
        )),
    };
    problem.next("see quorate logs NODE kube-apiserver (or etcd); restart the server if it does not reload its certificate, then run the command again")
}
