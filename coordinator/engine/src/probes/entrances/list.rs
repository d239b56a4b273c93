//! The ways in that a cluster publishes (pure).

use quorate_planner::controllers::services;
use quorate_planner::model::PublishedService;
use quorate_proto::entrances::TRAEFIK_SERVICE;
use quorate_proto::v1::{EntranceSurvey, IngressHost, Visit, VisitKind};
use quorate_state::{ClusterRecord, desired};

pub use quorate_proto::entrances::LINK;

/// Each host becomes a line of the check. An agent lists more, so a survey shows whether some are left out.
pub const MAX_HOSTS: usize = 500;

pub struct Entrance {
    /// The subject of its finding.
    pub name: String,
    pub visit: Visit,
    pub target: Target,
}

pub enum Target {
    /// A port of a Service or of `frontends`. Any answer will do.
    Port,
    Ingress(IngressHost),
    Link,
}

pub fn connection(address: &str, port: u32) -> Visit {
    Visit {
        address: address.to_owned(),
        port,
        ..Visit::default()
    }
}

pub fn addresses(record: &ClusterRecord) -> Vec<String> {
    services::addresses(&desired::desired_state(record))
}

pub fn service_at(record: &ClusterRecord, port: u32) -> Option<&PublishedService> {
    let port = u16::try_from(port).ok()?;
    let mut services = record.services.iter();
    services.find(|service| service.ports.contains_key(&port))
}

pub fn is_traefik(record: &ClusterRecord, port: u32) -> bool {
    record.spec.has_traefik && service_at(record, port).is_some_and(|it| it.name == TRAEFIK_SERVICE)
}

pub fn of_cluster(record: &ClusterRecord, survey: Option<&EntranceSurvey>) -> Vec<Entrance> {
    let mut entrances = Vec::new();
    let addresses = addresses(record);
    let published = record.services.iter().flat_map(|it| it.ports.keys());
    let frontends = record.spec.frontends.iter().map(|frontend| &frontend.port);
    for port in published.chain(frontends).copied().map(u32::from) {
        let kind = match port {
            80 if is_traefik(record, port) => VisitKind::Http,
            443 if is_traefik(record, port) => VisitKind::Https,
            _ => VisitKind::Unspecified,
        };
        entrances.extend(addresses.iter().map(|address| Entrance {
            name: port.to_string(),
            visit: Visit {
                kind: kind.into(),
                ..connection(address, port)
            },
            target: Target::Port,
        }));
    }
    // The ports have tried every address.
    let hosts = survey
        .filter(|_| is_traefik(record, 443))
        .into_iter()
        .flat_map(|it| it.hosts.iter().take(MAX_HOSTS));
    for (host, address) in hosts.zip(addresses.iter().cycle()) {
        entrances.push(Entrance {
            name: match host.host.as_str() {
                "" => host.ingress.clone(),
                name => name.to_owned(),
            },
            visit: Visit {
                kind: VisitKind::Https.into(),
                host: host.host.clone(),
                path: host.path.clone(),
                ..connection(address, 443)
            },
            target: Target::Ingress(host.clone()),
        });
    }
    entrances
}

/// `None` for a link that leads elsewhere. The host name is tried at the endpoint's address, because the nodes may have other name servers
/// than the visitors.
pub fn of_link(record: &ClusterRecord, template: &str) -> Option<Entrance> {
    let link = Some(template).filter(|it| it.contains("{host}"))?;
    let link: http::Uri = quorate_state::services::link(record, link).parse().ok()?;
    let (kind, default_port) = match link.scheme_str()? {
        "https" => (VisitKind::Https, 443),
        _ => (VisitKind::Http, 80),
    };
    let port = link.port_u16().unwrap_or(default_port).into();
    let is_restricted =
        service_at(record, port).is_some_and(|it| !it.route.source_ranges.is_empty());
    Some(Entrance {
        name: LINK.to_owned(),
        visit: Visit {
            // The source ranges may shut the nodes out.
            kind: if is_restricted {
                VisitKind::Unspecified
            } else {
                kind
            }
            .into(),
            host: link.host()?.trim_matches(['[', ']']).to_owned(),
            path: link
                .path_and_query()
                .map(ToString::to_string)
                .unwrap_or_default(),
            ..connection(&quorate_state::services::link_address(record)?, port)
        },
        target: Target::Link,
    })
}
