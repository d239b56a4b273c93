//! Describes the published ports and the HTTPS certificate (pure).

use quorate_planner::controllers::services;
use quorate_planner::model::DesiredState;
use quorate_proto::v1::{HttpsStatus, PublishedPort};
use quorate_state::ClusterRecord;
use quorate_system::clock;

pub fn published_ports(record: &ClusterRecord, desired: &DesiredState) -> Vec<PublishedPort> {
    let mut ports = Vec::new();
    for service in &record.services {
        ports.extend(service.ports.keys().map(|port| PublishedPort {
            service: service.name.clone(),
            port: (*port).into(),
            addresses: services::addresses(desired),
        }));
    }
    ports.sort_by_key(|it| it.port);
    ports
}

pub fn https(record: &ClusterRecord) -> Option<HttpsStatus> {
    let mut status = describe(
        &record.spec.https.as_ref()?.hostname,
        record.https_certificate(),
    );
    status.ca_pem = String::from_iter(record.issued_in_use().map(|it| it.ca_pem.as_str()));
    status.redirects = record.spec.redirected_host().is_some();
    Some(status)
}

pub fn describe(
    hostname: &str,
    certificate: Option<&quorate_certificate::Certificate>,
) -> HttpsStatus {
    let mut status = HttpsStatus {
        hostname: hostname.to_owned(),
        ..HttpsStatus::default()
    };
    if let Some(summary) = certificate.and_then(|it| it.summary().ok()) {
        status.expires_unix = clock::to_unix(summary.not_after);
        (status.issuer, status.fingerprint) = (summary.issuer, summary.fingerprint);
    }
    status
}
