//! Renews the certificates of a standalone etcd member. Nothing restarts: etcd and the agent read them for each connection.

use super::{is_verifiable, issued_before, renew_pair};
use crate::context::{Context, Distro, Done, Outcome};
use crate::etcd::standalone::{certificates, health, ownership};
use crate::host::key_pair::Pair;
use crate::orders::certificates::serving::servers::ServerSpec;
use crate::orders::certificates::serving::verify;
use std::time::SystemTime;

pub async fn run(context: &Context, since: SystemTime, without_quorum: bool) -> Done {
    ownership::require(context)?;
    let subject = ServerSpec::of(context, Distro::Etcd)?;
    let validity = Some(certificates::LEAF_VALIDITY);
    let client = Pair::new(context.paths.etcd_pki(), "client");
    if issued_before(&client, since)?.is_some() {
        renew_pair(context, &subject.ca, &client, validity, since, |_| Ok(()))?;
    }
    for serving in &subject.serving {
        if issued_before(&serving.pair, since)?.is_some() {
            let own = subject.grant_key_access;
            renew_pair(context, &subject.ca, &serving.pair, validity, since, own)?;
        }
    }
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
