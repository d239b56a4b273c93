//! Derives what the planner needs to publish Services, and where an application's link leads.

use super::records::ClusterRecord;
use quorate_planner::model::{
    DesiredCertificate, DesiredServices, DesiredTraefik, Digest, Publishing,
};
use quorate_proto::entrances::{TRAEFIK_PORTS, TRAEFIK_SERVICE};
use quorate_proto::kubeadm::LOCAL_PROXY;
use quorate_proto::ports::{self, EtcdPorts};
use quorate_spec::APPLICATION;
use quorate_spec::address::bracketed;
use quorate_spec::file::Mode;
use quorate_store::{Key, Store};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

const SSH: u16 = 22;

pub fn desired(record: &ClusterRecord) -> DesiredServices {
    let spec = &record.spec;
    let certificate = spec.https.as_ref().zip(record.https_certificate());
    let is_node = spec.balancers().any(|node| spec.has_kubelet(&node.config));
    let sources = record.pod_network_sources.as_ref();
    DesiredServices {
        publishing: spec.publishing,
        implied_balancers: spec.implied_balancers,
        reserved_ports: reserved_ports(record),
        node_ports: is_node.then_some(ports::NODE_PORTS),
        published: record.services.clone(),
        certificate: certificate.map(|(https, certificate)| DesiredCertificate {
            digest: Digest(hex::encode(Sha256::digest(&certificate.chain_pem))),
            namespaces: https.namespaces.clone(),
        }),
        traefik: spec.traefik_layout(sources).map(|layout| DesiredTraefik {
            service: TRAEFIK_SERVICE.to_owned(),
            ports: TRAEFIK_PORTS,
            layout: layout.label(),
            sources: sources.cloned(),
            may_replace_pods: record.may_replace_traefik,
        }),
    }
}

/// The ports that something else has or may need on a load balancer, even while nothing listens there.
pub fn reserved_ports(record: &ClusterRecord) -> BTreeMap<u16, String> {
    let spec = &record.spec;
    if spec.publishing == Publishing::Off {
        return BTreeMap::new();
    }
    let mut fixed = BTreeMap::from_iter(ports::QUORATE.map(|port| (port, "quorate")));
    fixed.extend([(SSH, "SSH"), (LOCAL_PROXY.1, "the node-local proxy")]);
    for node in spec.balancers().map(|node| &node.config) {
        let distribution = spec.cluster.distribution();
        fixed.extend(ports::for_roles(distribution, node.member, node.worker));
        fixed.extend(EtcdPorts::STANDARD.all().into_iter().filter(|_| node.etcd));
    }
    fixed.insert(spec.stats_port, "loadBalancer.statsPort");
    let endpoint = spec.cluster.endpoint.iter();
    let endpoint = endpoint.filter_map(|it| u16::try_from(it.port).ok());
    let rotation = record.active.endpoint_rotation().into_iter();
    let rotation = rotation.flat_map(|it| it.previous.iter().chain([&it.target]));
    let served = rotation.map(|address| address.port).chain(endpoint);
    let served = served.filter(|_| spec.mode == Mode::Managed && !record.endpoint.external);
    let api = served.chain([spec.api_port()]);
    fixed.extend(api.map(|port| (port, "the Kubernetes API")));
    let frontends = spec.frontends.iter();
    let frontends = frontends.map(|it| (it.port, format!("the frontend {}", it.name)));
    let fixed = fixed.into_iter().map(|(port, it)| (port, it.to_owned()));
    fixed.chain(frontends).collect()
}

/// The Service that has this port.
pub fn holder(record: &ClusterRecord, port: u16) -> Option<&str> {
    let mut services = record.services.iter();
    Some(&services.find(|it| it.ports.contains_key(&port))?.name)
}

/// The link in the release of the cluster's application, if it has one.
pub fn application_link(store: &Store, cluster: &str) -> Option<String> {
    of_release(&stored_attachments(store, cluster)?, "link")
}

/// Whether these attachments have an application in the version that the cluster has.
pub fn keeps_version(store: &Store, cluster: &str, attachments: &BTreeMap<String, String>) -> bool {
    let stored = || of_release(&stored_attachments(store, cluster)?, "version");
    of_release(attachments, "version").is_some_and(|version| stored() == Some(version))
}

fn stored_attachments(store: &Store, cluster: &str) -> Option<BTreeMap<String, String>> {
    store.read(&Key::source_attachments(cluster)).ok()?
}

fn of_release(attachments: &BTreeMap<String, String>, field: &str) -> Option<String> {
    let deployment: serde_json::Value = serde_json::from_str(attachments.get(APPLICATION)?).ok()?;
    Some(deployment["release"][field].as_str()?.to_owned())
}

/// The link of a vendor's application, from the one in its release.
pub fn link(record: &ClusterRecord, template: &str) -> String {
    let hostname = record.spec.https.as_ref().map(|it| it.hostname.clone());
    let host = hostname.or_else(|| link_address(record));
    let secure = record.spec.redirected_host().and(with_https(template));
    let template = secure.as_deref().unwrap_or(template);
    template.replace("{host}", &bracketed(&host.unwrap_or_default()))
}

/// Where the redirect sends a link to port 80. The redirect itself would answer even while the application does not.
fn with_https(template: &str) -> Option<String> {
    let rest = template.strip_prefix("http://{host}")?;
    let rest = rest.strip_prefix(":80").unwrap_or(rest);
    let is_port_80 = rest.is_empty() || rest.starts_with(['/', '?', '#']);
    is_port_80.then(|| format!("https://{{host}}{rest}"))
}

/// Where the link leads if it has no host name of its own.
pub fn link_address(record: &ClusterRecord) -> Option<String> {
    Some(record.spec.cluster.endpoint.as_ref()?.host.clone())
}
