//! Stores the ports that the planner gives to Services and the addresses of the load balancers, and issues and renews the HTTPS certificate.
//! Each function returns whether the record changed.

use crate::execute::LoopState;
use crate::observe::{View, node_ports};
use quorate_certificate::Issued;
use quorate_planner::controllers::services;
use quorate_planner::model::Inputs;
use quorate_proto::v1::Problem;
use quorate_state::{COORDINATOR, ClusterRecord};
use std::time::{Duration, UNIX_EPOCH};

pub async fn record_services(cx: &LoopState, view: &View) -> Result<bool, Problem> {
    let published = services::publish(Inputs::new(&view.facts, &view.desired, view.now));
    let Some(services) = published.filter(|services| *services != view.record.services) else {
        return Ok(false);
    };
    let record = ClusterRecord {
        services,
        ..ClusterRecord::clone(&view.record)
    };
    cx.commit(view.update(&record)).await?;
    Ok(true)
}

pub async fn record_sources(cx: &LoopState, view: &View) -> Result<bool, Problem> {
    let stored = &view.record;
    let pod_network_sources = services::access::pod_network_sources(view.inputs())
        .filter(|sources| Some(sources) != stored.pod_network_sources.as_ref());
    let balancer_addresses = node_ports::balancer_addresses(stored, view.inputs(), &view.agents)
        .filter(|addresses| *addresses != stored.balancer_addresses);
    if pod_network_sources.is_none() && balancer_addresses.is_none() {
        return Ok(false);
    }
    let mut record = ClusterRecord::clone(stored);
    record.pod_network_sources = pod_network_sources.or(record.pod_network_sources);
    record.balancer_addresses = balancer_addresses.unwrap_or(record.balancer_addresses);
    cx.commit(view.update(&record)).await?;
    Ok(true)
}

pub async fn renew_certificate(cx: &LoopState, view: &View) -> Result<bool, Problem> {
    let https = view.record.spec.https.as_ref();
    let Some(https) = https.filter(|https| https.certificate.is_none()) else {
        return Ok(false);
    };
    let now = UNIX_EPOCH + Duration::from_millis(view.now.0);
    let renewed = Issued::renewed(view.record.issued.as_ref(), &https.hostname, now);
    // A failure must not end the round. The status shows a certificate that is missing or expires.
    let warn = |error: &_| tracing::warn!(%error, "cannot issue the HTTPS certificate");
    let Ok(issued @ Some(_)) = renewed.inspect_err(warn) else {
        return Ok(false);
    };
    let record = ClusterRecord {
        issued,
        ..ClusterRecord::clone(&view.record)
    };
    let detail = format!("{}: {}", record.name, https.hostname);
    let written = view.update(&record);
    cx.commit(written.audit(COORDINATOR, "issue-https-certificate", detail))
        .await?;
    Ok(true)
}
