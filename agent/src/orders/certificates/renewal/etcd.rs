//! Renews the certificates of a standalone etcd member. Nothing restarts: etcd and the agent read them for each connection.

use super::{is_due, is_verifiable, renewed};
use crate::context::{Context, Distro, Done, Outcome};
use crate::etcd::standalone::{certificates, health, ownership};
use crate::orders::certificates::replace_pairs;
use crate::orders::certificates::serving::servers::ServerSpec;
use crate::orders::certificates::serving::verify;
use std::time::SystemTime;

pub async fn run(context: &Context, since: SystemTime, without_quorum: bool) -> Done {
    ownership::require(context)?;
    let subject = ServerSpec::of(context, Distro::Etcd)?;
    let validity = Some(certificates::LEAF_VALIDITY);
    replace_pairs(&context.paths, Distro::Etcd, "etcd/ca", |pair| {
        let renew = || renewed(context, &subject.ca, pair, validity, since);
        is_due(pair, since)?.then(renew).transpose()
    })?;
    let serving = subject.serving.iter();
    for serving in serving.filter(|it| is_verifiable(it.address.port(), without_quorum)) {
        verify::wait_until_served(context, serving).await?;
    }
    if !without_quorum {
        // Verify that etcd accepts the new client certificate.
        health::wait_serving(context, &health::client(context)?).await?;
    }
    Ok(Outcome::done())
}
