//! Reads LoadBalancer Services and the Secrets of the HTTPS certificate, and builds the patch of a Service's status.

use super::calls::{self, path_exists, read_path};
use super::prelude::*;
use super::slim::Verbatim;
use crate::host::files;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{
    self as corev1, LoadBalancerIngress, Namespace, Secret, Service, ServiceSpec,
};
use kube::api::{DynamicObject, ObjectList};
use quorate_proto::entrances::{
    CERTIFICATE_SECRET, CHAIN_FILE, PROXY_PROTOCOL, SERVICE_CLASS, TRAEFIK_LAYOUT,
};
use quorate_proto::v1::{
    CertificateSecret, Code, ListedService, Problem, ServiceListing, ServiceOwner, ServicePort,
    ServiceStatus, ServiceWatch,
};
use serde::Deserialize;
use serde_json::{Value, json};

/// A field selector.
pub const LOAD_BALANCERS: &str = "spec.type=LoadBalancer";
/// The namespace and the name of its Deployment.
pub const TRAEFIK: &str = "traefik";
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

/// A Service, with the status that concerns its load balancer.
pub type Balanced = Slim<Service, ServiceSpec, BalancedStatus>;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BalancedStatus {
    load_balancer: corev1::LoadBalancerStatus,
    conditions: Vec<Verbatim<NamedCondition>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct NamedCondition {
    r#type: String,
    message: String,
}

/// Also returns the version of the list, from which a watch continues.
pub async fn list(
    client: &Client,
    watch: &ServiceWatch,
) -> Result<(ServiceListing, String), Problem> {
    let api = Api::<Balanced>::all(client.clone());
    let list = api.list(&everything().fields(LOAD_BALANCERS)).await;
    let list = list.map_err(client::problem)?;
    let unreadable = || Problem::new(Code::ApiRefused, "the Services cannot be listed");
    let version = list.metadata.resource_version.ok_or_else(unreadable)?;
    let mut services = Vec::from_iter(list.items.iter().filter_map(Balanced::listed));
    services.sort_by_key(|service| service.created_unix);
    services.truncate(MAX_SERVICES);
    let traefik = traefik_deployments(client).find(TRAEFIK).await?;
    let mut listing = ServiceListing {
        services,
        other_controller: other_controller(client)
            .await?
            .unwrap_or_default()
            .to_owned(),
        secrets: Vec::new(),
        traefik_layout: traefik.as_ref().map_or("", traefik_layout).to_owned(),
    };
    for namespace in &watch.certificate_namespaces {
        listing.secrets.extend(secret(client, namespace).await?);
    }
    Ok((listing, version))
}

/// Returns when one of the Services has changed since this version of their list, or when the watch ends. The caller limits the time.
pub async fn await_change(client: &Client, version: &str) -> Result<(), Problem> {
    let api = Api::<Slim<Service>>::all(client.clone());
    calls::await_change(&api, &everything().fields(LOAD_BALANCERS), version).await
}

async fn other_controller(client: &Client) -> Result<Option<&'static str>, Problem> {
    for (name, path) in CONTROLLERS {
        if path_exists(client, path).await? {
            return Ok(Some(name));
        }
    }
    for path in CILIUM_POOLS {
        let pools = read_path::<ObjectList<Slim<DynamicObject>>>(client, path).await?;
        if pools.is_some_and(|it| !it.items.is_empty()) {
            return Ok(Some("Cilium"));
        }
    }
    Ok(None)
}

pub fn traefik_deployments(client: &Client) -> Api<Slim<Deployment>> {
    Api::namespaced(client.clone(), TRAEFIK)
}

/// Empty for a Traefik that quorate has not installed.
pub fn traefik_layout(deployment: &Slim<Deployment>) -> &str {
    deployment.annotation(TRAEFIK_LAYOUT).unwrap_or_default()
}

/// `None` if the namespace takes no objects.
async fn secret(client: &Client, namespace: &str) -> Result<Option<CertificateSecret>, Problem> {
    let mut found = CertificateSecret {
        namespace: namespace.to_owned(),
        ..CertificateSecret::default()
    };
    let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
    let Some(secret) = secrets.find(CERTIFICATE_SECRET).await? else {
        let namespaces = Api::<Slim<Namespace>>::all(client.clone());
        let object = namespaces.find(namespace).await?;
        return Ok(object.filter(|it| !it.is_terminating()).map(|_| found));
    };
    let chain = secret.data.as_ref().and_then(|it| it.get(CHAIN_FILE));
    found.digest = files::sha256(chain.map_or(&[][..], |it| &it.0)).unwrap_or_default();
    found.foreign = !secret.is_own();
    Ok(Some(found))
}

/// The API server admits no negative port.
fn port_number(port: i32) -> u32 {
    port.unsigned_abs()
}

impl Balanced {
    /// `None` for another class.
    pub fn listed(&self) -> Option<ListedService> {
        let spec = &self.spec;
        let owner = match spec.load_balancer_class.as_deref() {
            _ if text(&spec.type_) != "LoadBalancer" => return None,
            Some(SERVICE_CLASS) => ServiceOwner::Quorate,
            Some(_) => return None,
            None if self.is_taken() => ServiceOwner::Other,
            None => ServiceOwner::Unspecified,
        };
        let families = items(&spec.ip_families);
        let lacks = |family: &str| !families.is_empty() && families.iter().all(|own| own != family);
        let port = |port: &corev1::ServicePort| ServicePort {
            port: port_number(port.port),
            node_port: port.node_port.map_or(0, port_number),
            protocol: text(&port.protocol).to_owned(),
        };
        let created = self.metadata.creation_timestamp.timestamp();
        Some(ListedService {
            name: self.qualified_name(),
            uid: self.uid().unwrap_or_default(),
            created_unix: created.map_or(0, |at| at.as_second()),
            owner: owner.into(),
            ports: items(&spec.ports).iter().map(port).collect(),
            source_ranges: self.source_ranges(),
            health_port: spec.health_check_node_port.map_or(0, port_number),
            proxy_protocol: self.annotation(PROXY_PROTOCOL) == Some("true"),
            client_affinity: text(&spec.session_affinity) == "ClientIP",
            lacks_ipv4: lacks("IPv4"),
            lacks_ipv6: lacks("IPv6"),
            status: Some(self.own_status()),
        })
    }

    fn source_ranges(&self) -> Vec<String> {
        let annotation = self
            .annotation(RANGES_ANNOTATION)
            .unwrap_or_default()
            .trim();
        match items(&self.spec.load_balancer_source_ranges) {
            [] if annotation.is_empty() => Vec::new(),
            [] => annotation.split(',').map(str::to_owned).collect(),
            ranges => ranges.to_vec(),
        }
    }

    fn is_taken(&self) -> bool {
        let mut finalizers = self.finalizers().iter();
        finalizers.any(|finalizer| finalizer == CLOUD_FINALIZER) || self.has_foreign_address()
    }

    fn addresses(&self) -> &[LoadBalancerIngress] {
        items(&self.status.load_balancer.ingress)
    }

    /// quorate's addresses have the mode Proxy and a list of ports. No controller is known to write both.
    fn has_foreign_address(&self) -> bool {
        let mut addresses = self.addresses().iter();
        addresses
            .any(|address| text(&address.ip_mode) != "Proxy" || items(&address.ports).is_empty())
    }

    fn own_status(&self) -> ServiceStatus {
        let addresses = match self.has_foreign_address() {
            true => &[][..],
            false => self.addresses(),
        };
        let conditions = self.status.conditions.iter();
        let refused = conditions.filter(|condition| condition.r#type == REFUSED);
        let ports = addresses.iter().take(1).flat_map(|it| items(&it.ports));
        ServiceStatus {
            addresses: addresses.iter().map(|it| text(&it.ip).to_owned()).collect(),
            ports: ports.map(|it| port_number(it.port)).collect(),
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
        self.unless_changed(json!({"status": status}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::object;

    fn service(metadata: Value, spec: Value, status: Value) -> Balanced {
        let mut service = json!({"metadata": metadata, "spec": spec, "status": status});
        service["spec"]["type"] = json!("LoadBalancer");
        object(service)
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
        assert_eq!(object::<Balanced>(patch).own_status(), wanted);

        let foreign = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.9"}]}});
        let patch = service(json!({}), json!({}), foreign).status_patch(&Default::default(), "");
        assert!(patch["status"]["loadBalancer"].is_null());
    }
}
