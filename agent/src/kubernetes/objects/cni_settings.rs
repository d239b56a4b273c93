//! Finds API server addresses in the settings of network plugins. quorate reports them and does not change them.

use crate::kubernetes::endpoint;
use crate::kubernetes::types::{ConfigMap, WorkloadObject};
use quorate_proto::v1::{EndpointRef, EndpointRefKind};
use serde_json::Value;

/// The objects in which known plugins store the address. Most do not exist in any one cluster.
pub const PATHS: [&str; 4] = [
    "/api/v1/namespaces/kube-system/configmaps/cilium-config",
    "/apis/apps/v1/namespaces/kube-system/daemonsets/cilium",
    "/api/v1/namespaces/kube-system/configmaps/kubernetes-services-endpoint",
    "/api/v1/namespaces/tigera-operator/configmaps/kubernetes-services-endpoint",
];
const HOSTS: [&str; 3] = [
    "KUBERNETES_SERVICE_HOST",
    "k8sServiceHost",
    "k8s-service-host",
];
const PORTS: [&str; 3] = [
    "KUBERNETES_SERVICE_PORT",
    "k8sServicePort",
    "k8s-service-port",
];
/// The default for a setting without a port.
const PORT: u16 = 6443;

/// The API server address in an object from [`PATHS`], if it has one.
pub fn find(path: &str, object: Value) -> Option<EndpointRef> {
    let settings = settings(object);
    let value = |keys: [&str; 3]| {
        let found = settings
            .iter()
            .find(|(key, _)| keys.contains(&key.as_str()));
        found
            .map(|(_, value)| value.clone())
            .filter(|it| !it.is_empty())
    };
    let host = value(HOSTS)?;
    let port = value(PORTS).and_then(|it| it.parse().ok()).unwrap_or(PORT);
    let mut words = path.rsplit('/');
    let name = words.next()?;
    let kind = words.next()?;
    let namespace = words.next()?;
    Some(EndpointRef {
        location: format!("{namespace}/{kind}/{name}"),
        value: endpoint::format_host_port(&(host, port)),
        kind: EndpointRefKind::Outside as i32,
    })
}

/// A ConfigMap's data, or the environment of a DaemonSet's containers.
fn settings(object: Value) -> Vec<(String, String)> {
    let mut found = Vec::from_iter(ConfigMap::from(object.clone()).data.0);
    let pod = WorkloadObject::from(object).spec.template.spec;
    let variables = pod
        .containers
        .iter()
        .chain(&pod.init_containers)
        .flat_map(|it| &it.env);
    found.extend(variables.map(|it| (it.name.clone(), it.value.clone())));
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn finds_the_address_in_cilium_and_calico_settings() {
        let daemon_set = json!({"spec": {"template": {"spec": {"containers": [{"env": [
            {"name": "K8S_NODE_NAME", "valueFrom": {}},
            {"name": "KUBERNETES_SERVICE_HOST", "value": "lb.example"},
            {"name": "KUBERNETES_SERVICE_PORT", "value": "7443"},
        ]}]}}}});
        let calico = json!({"data": {"KUBERNETES_SERVICE_HOST": "fd00::1"}});
        for (index, object, expected) in [
            (
                1,
                daemon_set,
                Some(("kube-system/daemonsets/cilium", "lb.example:7443")),
            ),
            (
                3,
                calico,
                Some((
                    "tigera-operator/configmaps/kubernetes-services-endpoint",
                    "[fd00::1]:6443",
                )),
            ),
            (0, json!({"data": {"k8sServiceHost": ""}}), None),
            (0, json!({"data": {"debug": "false"}}), None),
            (0, Value::Null, None),
        ] {
            let found = find(PATHS[index], object);
            let seen = found
                .as_ref()
                .map(|it| (it.location.as_str(), it.value.as_str()));
            assert_eq!(seen, expected);
        }
    }
}
