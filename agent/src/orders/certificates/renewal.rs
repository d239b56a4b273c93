//! Renews this node's certificates with the same CAs, names and usages.

mod etcd;
mod kubeadm;
mod kubelet;

use super::serving::issue_failed;
use crate::context::{Context, Distro, Done};
use crate::etcd::ports;
use crate::host::key_pair::{Pair, first_certificate};
use quorate_pki::{Ca, IssuedWithKey};
use quorate_proto::v1::{Code, Problem, RenewCertificates};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub async fn run(context: &Context, order: &RenewCertificates) -> Done {
    let since = u64::try_from(order.not_before_unix).unwrap_or_default();
    let since = UNIX_EPOCH + Duration::from_secs(since);
    match context.distro()? {
        Distro::Kubeadm => kubeadm::run(context, since, order.without_quorum).await,
        Distro::Etcd => etcd::run(context, since, order.without_quorum).await,
    }
}

/// Whether the certificate on this port can be verified. An etcd that started without a quorum answers only its peers until it has one, and
/// the API server cannot run without etcd.
fn is_verifiable(port: u16, without_quorum: bool) -> bool {
    !without_quorum || port == ports().peer
}

/// Whether the pair's certificate exists and was issued before `since`.
fn is_due(pair: &Pair, since: SystemTime) -> Result<bool, Problem> {
    let (certificate, _) = pair.read()?;
    if certificate.is_empty() {
        return Ok(false);
    }
    let info = first_certificate(&certificate).ok_or_else(|| unreadable(&pair.certificate()))?;
    Ok(info.issued < since)
}

/// Reissues a certificate, by default with its current lifetime. It is never dated before `since`, which comes from the coordinator's
/// clock. Otherwise a node whose clock is behind would renew it forever.
fn reissue(
    ca: &Ca,
    certificate: &str,
    key: &str,
    validity: Option<Duration>,
    since: SystemTime,
) -> Result<IssuedWithKey, Problem> {
    let info =
        first_certificate(certificate).ok_or_else(|| unreadable(Path::new("certificate")))?;
    let life = super::lifetime(&info);
    let now = SystemTime::now().max(since);
    ca.reissue(certificate, key, &info.names, validity.unwrap_or(life), now)
        .map_err(|error| issue_failed(&error))
}

fn renewed(
    context: &Context,
    ca: &Ca,
    pair: &Pair,
    validity: Option<Duration>,
    since: SystemTime,
) -> Result<IssuedWithKey, Problem> {
    let location = pair.certificate().display().to_string();
    context.say(format!("renewing {location}"));
    let (certificate, key) = pair.read()?;
    reissue(ca, &certificate, &key, validity, since).map_err(|problem| problem.at(&location))
}

fn unreadable(location: &Path) -> Problem {
    Problem::new(Code::Certificate, "cannot parse the certificate")
        .at(location.display().to_string())
        .because("it was edited by hand, or the disk is damaged")
        .next("reset the node and join it again")
}
