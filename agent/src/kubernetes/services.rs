//! Reads LoadBalancer Services and the Secrets of the HTTPS certificate, and builds the patch of a Service's status.

use super::api::Api;
use super::types::{Metadata, Object, Secret};
use crate::host::files;
use crate::json::{Verbatim, lenient_structs};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::entrances::{
    CERTIFICATE_SECRET, CHAIN_FILE, PROXY_PROTOCOL, SERVICE_CLASS, TRAEFIK_LAYOUT,
};
use quorate_proto::v1::{
    CertificateSecret, Code, ListedService, Problem, ServiceListing, ServiceOwner, ServicePort,
    ServiceStatus, ServiceWatch,
};
use serde_json::{Value, json};

pub const LOAD_BALANCERS: &str = "/api/v1/services?fieldSelector=spec.type%3DLoadBalancer";
pub const TRAEFIK_DEPLOYMENT: &str = "/apis/apps/v1/namespaces/traefik/deployments/traefik";
pub const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "quorate");
/// The oldest are reported. There are more of them than the load balancers take ports.
const MAX_SERVICES: usize = 500;
/// The condition whose message has the refusals.
const REFUSED: &str = "quorate.dev/PortsRefused";
const BETWEEN_REFUSALS: &str = "; ";
/// A cloud's controller adds it before it creates a load balancer.
const CLOUD_FINALIZER: &str = "service.kubernetes.io/load-balancer-cleanup";
/// It counts unless the field is set.
const RANGES_ANNOTATION: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// An object or an API group that shows each of them.
const CONTROLLERS: [(&str, &str); 4] = [
    ("MetalLB", "/apis/metallb.io"),
    ("PureLB", "/apis/purelb.io"),
    ("OpenELB", "/apis/network.kubesphere.io/v1alpha2/eips"),
    (
        "kube-vip",
        "/api/v1/namespaces/kube-system/configmaps/kubevip",
    ),
];
const CILIUM_POOLS: [&str; 2] = [
    "/apis/cilium.io/v2/ciliumloadbalancerippools",
    "/apis/cilium.io/v2alpha1/ciliumloadbalancerippools",
];

lenient_structs! {
    struct ServiceList { metadata: Metadata, items: Vec<Balanced> }
    /// A Service, with the fields that concern its load balancer.
    struct Balanced { metadata: Metadata, spec: BalancedSpec, status: BalancedStatus }
    struct BalancedSpec {
        r#type: String,
        load_balancer_class: Option<String>,
        load_balancer_source_ranges: Vec<String>,
        health_check_node_port: u32,
        session_affinity: String,
        ip_families: Vec<String>,
        ports: Vec<BalancedPort>,
    }
    struct BalancedPort { port: u32, node_port: u32, protocol: String }
    struct BalancedStatus { load_balancer: Addresses, conditions: Vec<Verbatim<NamedCondition>> }
    struct NamedCondition { r#type: String, message: String }
    struct Addresses { ingress: Vec<Address> }
    struct Address { ip: String, ip_mode: String, ports: Vec<BalancedPort> }
}

/// Also returns the version of the list, from which a watch continues.
pub async fn list(
    api: &mut Api,
    watch: &ServiceWatch,
) -> Result<(ServiceListing, String), Problem> {
    let unreadable = || Problem::new(Code::ApiRefused, "the Services cannot be listed");
    let list: ServiceList = api.get(LOAD_BALANCERS).await?.ok_or_else(unreadable)?;
    let version = list.metadata.resource_version.ok_or_else(unreadable)?;
    let mut services = Vec::from_iter(list.items.iter().filter_map(Balanced::listed));
    services.sort_by_key(|service| service.created_unix);
    services.truncate(MAX_SERVICES);
    let mut listing = ServiceListing {
        services,
        other_controller: other_controller(api).await?.unwrap_or_default().to_owned(),
        secrets: Vec::new(),
        traefik_layout: traefik_layout(&api.get_or_empty(TRAEFIK_DEPLOYMENT).await?).to_owned(),
    };
    for namespace in &watch.certificate_namespaces {
        listing.secrets.extend(secret(api, namespace).await?);
    }
    Ok((listing, version))
}

async fn other_controller(api: &mut Api) -> Result<Option<&'static str>, Problem> {
    for (name, path) in CONTROLLERS {
        if api.exists(path).await? {
            return Ok(Some(name));
        }
    }
    for path in CILIUM_POOLS {
        if !api.list::<Object>(path).await?.is_empty() {
            return Ok(Some("Cilium"));
        }
    }
    Ok(None)
}

/// Empty for a Traefik that quorate has not installed.
pub fn traefik_layout(deployment: &Object) -> &str {
    deployment.metadata.annotations.text(TRAEFIK_LAYOUT)
}

pub fn secrets_path(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/secrets")
}

/// `None` if the namespace takes no objects.
async fn secret(api: &mut Api, namespace: &str) -> Result<Option<CertificateSecret>, Problem> {
    let mut found = CertificateSecret {
        namespace: namespace.to_owned(),
        ..CertificateSecret::default()
    };
    let path = format!("{}/{CERTIFICATE_SECRET}", secrets_path(namespace));
    let Some(secret) = api.get::<Secret>(&path).await? else {
        let path = format!("/api/v1/namespaces/{namespace}");
        let object = api.get::<Object>(&path).await?;
        return Ok(object
            .filter(|object| !object.metadata.is_terminating())
            .map(|_| found));
    };
    let chain = STANDARD.decode(secret.data.text(CHAIN_FILE));
    found.digest = files::sha256(chain.unwrap_or_default().as_slice()).unwrap_or_default();
    found.foreign = !is_ours(&secret.metadata);
    Ok(Some(found))
}

pub fn is_ours(metadata: &Metadata) -> bool {
    metadata.labels.text(MANAGED_BY.0) == MANAGED_BY.1
}

impl Balanced {
    /// `None` for another class.
    pub fn listed(&self) -> Option<ListedService> {
        let metadata = &self.metadata;
        let spec = &self.spec;
        let owner = match spec.load_balancer_class.as_deref() {
            _ if spec.r#type != "LoadBalancer" => return None,
            Some(SERVICE_CLASS) => ServiceOwner::Quorate,
            Some(_) => return None,
            None if self.is_taken() => ServiceOwner::Other,
            None => ServiceOwner::Unspecified,
        };
        let lacks = |family: &str| {
            !spec.ip_families.is_empty() && spec.ip_families.iter().all(|own| own != family)
        };
        let port = |port: &BalancedPort| ServicePort {
            port: port.port,
            node_port: port.node_port,
            protocol: port.protocol.clone(),
        };
        Some(ListedService {
            name: format!("{}/{}", metadata.namespace, metadata.name),
            uid: metadata.uid.clone(),
            created_unix: metadata.creation_timestamp.map_or(0, |at| at.as_second()),
            owner: owner.into(),
            ports: spec.ports.iter().map(port).collect(),
            source_ranges: self.source_ranges(),
            health_port: spec.health_check_node_port,
            proxy_protocol: metadata.annotations.text(PROXY_PROTOCOL) == "true",
            client_affinity: spec.session_affinity == "ClientIP",
            lacks_ipv4: lacks("IPv4"),
            lacks_ipv6: lacks("IPv6"),
            status: Some(self.own_status()),
        })
    }

    fn source_ranges(&self) -> Vec<String> {
        let annotation = self.metadata.annotations.text(RANGES_ANNOTATION).trim();
        match &self.spec.load_balancer_source_ranges[..] {
            [] if annotation.is_empty() => Vec::new(),
            [] => annotation.split(',').map(str::to_owned).collect(),
            ranges => ranges.to_vec(),
        }
    }

    fn is_taken(&self) -> bool {
        let mut finalizers = self.metadata.finalizers.iter();
        finalizers.any(|finalizer| finalizer == CLOUD_FINALIZER) || self.has_foreign_address()
    }

    /// quorate's addresses have the mode Proxy and a list of ports. No controller is known to write both.
    fn has_foreign_address(&self) -> bool {
        let mut addresses = self.status.load_balancer.ingress.iter();
        addresses.any(|address| address.ip_mode != "Proxy" || address.ports.is_empty())
    }

    fn own_status(&self) -> ServiceStatus {
        let addresses = match self.has_foreign_address() {
            true => &[][..],
            false => &self.status.load_balancer.ingress,
        };
        let conditions = self.status.conditions.iter();
        let refused = conditions.filter(|condition| condition.r#type == REFUSED);
        let ports = addresses.iter().take(1).flat_map(|address| &address.ports);
        ServiceStatus {
            addresses: addresses.iter().map(|it| it.ip.clone()).collect(),
            ports: ports.map(|it| it.port).collect(),
            refusals: refused
                .flat_map(|condition| condition.message.split(BETWEEN_REFUSALS))
                .map(str::to_owned)
                .collect(),
        }
    }

    /// With the mode Proxy, kube-proxy leaves the address alone. It would otherwise take its traffic on every node, and in the IPVS mode
    /// the address itself.
    pub fn status_patch(&self, wanted: &ServiceStatus, now: &str) -> Value {
        let port = |port: &u32| json!({"port": port, "protocol": "TCP"});
        let ports = Value::from_iter(wanted.ports.iter().map(port));
        let address = |ip: &String| json!({"ip": ip, "ipMode": "Proxy", "ports": ports});
        let others = self.status.conditions.iter();
        let others = others.filter(|condition| condition.r#type != REFUSED);
        let mut conditions = Vec::from_iter(others.map(|condition| json!(condition)));
        if !wanted.refusals.is_empty() {
            conditions.push(json!({
                "type": REFUSED, "status": "True", "reason": "PortRefused", "lastTransitionTime": now,
                "message": wanted.refusals.join(BETWEEN_REFUSALS),
            }));
        }
        let mut status = json!({"conditions": conditions});
        if !self.has_foreign_address() || self.spec.load_balancer_class.is_some() {
            let addresses = Value::from_iter(wanted.addresses.iter().map(address));
            status["loadBalancer"] = json!({"ingress": addresses});
        }
        self.metadata.unless_changed(json!({"status": status}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(metadata: Value, spec: Value, status: Value) -> Balanced {
        let mut service = json!({"metadata": metadata, "spec": spec, "status": status});
        service["spec"]["type"] = json!("LoadBalancer");
        service.into()
    }

    #[test]
    fn a_service_is_left_to_the_controller_that_has_taken_it() {
        use ServiceOwner::{Other, Quorate, Unspecified};
        let with = |address: Value| json!({"loadBalancer": {"ingress": [address]}});
        let none = || json!({});
        let class = |name: &str| json!({"loadBalancerClass": name});
        let own = json!({"ip": "192.0.2.1", "ipMode": "Proxy", "ports": [{"port": 80}]});
        let metallb = json!({"ip": "192.0.2.1", "ipMode": "VIP"});
        for (service, expected) in [
            (service(none(), none(), none()), Some(Unspecified)),
            (service(none(), none(), with(own)), Some(Unspecified)),
            (service(none(), class(SERVICE_CLASS), none()), Some(Quorate)),
            (service(none(), class("example.com/lb"), none()), None),
            (service(none(), none(), with(metallb)), Some(Other)),
            (
                service(none(), none(), with(json!({"hostname": "lb"}))),
                Some(Other),
            ),
            (
                service(json!({"finalizers": [CLOUD_FINALIZER]}), none(), none()),
                Some(Other),
            ),
        ] {
            let owner = service.listed().map(|listed| listed.owner());
            assert_eq!(owner, expected, "{service:?}");
        }
    }

    #[test]
    fn a_status_is_read_back_and_keeps_what_others_have_written() {
        let wanted = ServiceStatus {
            addresses: vec!["192.0.2.1".into(), "192.0.2.2".into()],
            ports: vec![80, 443],
            refusals: vec!["one".into(), "two".into()],
        };
        let other = json!({"type": "Other", "status": "True"});
        let before = service(json!({}), json!({}), json!({"conditions": [other]}));
        let patch = before.status_patch(&wanted, "now");
        assert_eq!(patch["status"]["conditions"][0], other);
        assert_eq!(Balanced::from(patch).own_status(), wanted);

        let foreign = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.9"}]}});
        let patch = service(json!({}), json!({}), foreign).status_patch(&Default::default(), "");
        assert!(patch["status"]["loadBalancer"].is_null());
    }
}
