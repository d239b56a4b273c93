//! The LoadBalancer Services and the certificate's Secrets, which one control plane reports.

use super::sources::{Sources, kube_views};
use quorate_planner::model::*;
use quorate_proto::v1::{ListedService, ServiceListing, ServiceWatch};
use quorate_proto::{cidr, v1};
use quorate_state::ClusterRecord;

/// A Service that is no longer published is watched until its status is cleared.
pub fn watch(record: &ClusterRecord) -> Option<ServiceWatch> {
    let spec = &record.spec;
    let https = record.spec.https.as_ref();
    let is_needed =
        spec.publishing != Publishing::Off || https.is_some() || !record.services.is_empty();
    is_needed.then(|| ServiceWatch {
        certificate_namespaces: https.iter().flat_map(|it| it.namespaces.clone()).collect(),
    })
}

pub fn facts(sources: &Sources<'_>) -> Observed<ServiceFacts> {
    let mut views = kube_views(sources).into_iter();
    let listed = views.find_map(|(agent, kube)| Some(of(&agent.name, kube.services.as_ref()?)));
    listed.map_or(Observed::Unknown, Observed::Known)
}

fn of(via: &str, listing: &ServiceListing) -> ServiceFacts {
    let secret = |secret: &v1::CertificateSecret| {
        let state = match (secret.foreign, secret.digest.as_str()) {
            (true, _) => CertificateSecret::Foreign,
            (false, "") => CertificateSecret::Absent,
            (false, digest) => CertificateSecret::Ours(Digest(digest.to_owned())),
        };
        (secret.namespace.clone(), state)
    };
    ServiceFacts {
        via: NodeName(via.to_owned()),
        services: listing.services.iter().map(service).collect(),
        other_controller: Some(listing.other_controller.clone()).filter(|it| !it.is_empty()),
        secrets: listing.secrets.iter().map(secret).collect(),
        traefik_layout: Some(listing.traefik_layout.clone()).filter(|it| !it.is_empty()),
    }
}

fn port(number: u32) -> Option<u16> {
    u16::try_from(number).ok().filter(|port| *port != 0)
}

fn service(listed: &ListedService) -> Service {
    let service_port = |wanted: &v1::ServicePort| {
        Some(ServicePort {
            port: port(wanted.port)?,
            node_port: port(wanted.node_port),
            protocol: match wanted.protocol.as_str() {
                "UDP" => Protocol::Udp,
                "SCTP" => Protocol::Sctp,
                _ => Protocol::Tcp,
            },
        })
    };
    let range = |text: &String| Some(cidr::parse(text)?.trunc().to_string());
    let ranges: Option<Vec<_>> = listed.source_ranges.iter().map(range).collect();
    let status = listed.status.clone().unwrap_or_default();
    Service {
        name: listed.name.clone(),
        uid: listed.uid.clone(),
        created_unix: listed.created_unix,
        owner: match listed.owner() {
            v1::ServiceOwner::Unspecified => ServiceOwner::Unclaimed,
            v1::ServiceOwner::Quorate => ServiceOwner::Quorate,
            v1::ServiceOwner::Other => ServiceOwner::Other,
        },
        ports: listed.ports.iter().filter_map(service_port).collect(),
        route: ranges.map(|source_ranges| Route {
            source_ranges,
            health_port: port(listed.health_port),
            proxy_protocol: listed.proxy_protocol,
            client_affinity: listed.client_affinity,
            lacks_ipv4: listed.lacks_ipv4,
            lacks_ipv6: listed.lacks_ipv6,
        }),
        status: ServiceStatus {
            addresses: status.addresses,
            ports: status.ports.into_iter().filter_map(port).collect(),
            refusals: status.refusals,
        },
    }
}
