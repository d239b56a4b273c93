//! Finds API server addresses in the settings of network plugins. quorate reports them and does not change them.

use super::in_system;
use crate::kubernetes::endpoint;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_proto::v1::{EndpointRef, EndpointRefKind, Problem};

/// The namespaces and names of the ConfigMaps in which known plugins store the address. Most do not exist in any one cluster.
const CONFIG_MAPS: [(&str, &str); 3] = [
    ("kube-system", "cilium-config"),
    ("kube-system", "kubernetes-services-endpoint"),
    ("tigera-operator", "kubernetes-services-endpoint"),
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

pub async fn read(client: &Client) -> Result<Vec<EndpointRef>, Problem> {
    let mut found = Vec::new();
    for (namespace, name) in CONFIG_MAPS {
        let maps = Api::<ConfigMap>::namespaced(client.clone(), namespace);
        let data = maps.find_cached(name).await?.and_then(|it| it.data);
        let settings = data.iter().flatten().map(|(key, value)| (&**key, &**value));
        found.extend(address(
            format!("{namespace}/configmaps/{name}"),
            &Vec::from_iter(settings),
        ));
    }
    if let Some(cilium) = in_system::<DaemonSet>(client).find_cached("cilium").await? {
        let pod = cilium.spec().template.spec.iter();
        let containers = pod.flat_map(|it| it.containers.iter().chain(items(&it.init_containers)));
        let variables = containers.flat_map(|it| items(&it.env));
        let settings = Vec::from_iter(variables.map(|it| (&*it.name, text(&it.value))));
        found.extend(address(
            "kube-system/daemonsets/cilium".to_owned(),
            &settings,
        ));
    }
    Ok(found)
}

/// The API server's address in an object's settings, if they have one.
fn address(location: String, settings: &[(&str, &str)]) -> Option<EndpointRef> {
    let value = |keys: [&str; 3]| {
        let found = settings.iter().find(|(key, _)| keys.contains(key));
        found.map(|(_, value)| *value).filter(|it| !it.is_empty())
    };
    let host = value(HOSTS)?.to_owned();
    let port = value(PORTS).and_then(|it| it.parse().ok()).unwrap_or(PORT);
    Some(EndpointRef {
        location,
        value: endpoint::format_host_port(&(host, port)),
        kind: EndpointRefKind::Outside as i32,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;
    use serde_json::json;

    #[tokio::test]
    async fn finds_the_address_in_cilium_and_calico_settings() {
        let daemon_set = json!({"spec": {"template": {"spec": {"containers": [{"env": [
            {"name": "K8S_NODE_NAME", "valueFrom": {}},
            {"name": "KUBERNETES_SERVICE_HOST", "value": "lb.example"},
            {"name": "KUBERNETES_SERVICE_PORT", "value": "7443"},
        ]}]}}}});
        let calico = json!({"data": {"KUBERNETES_SERVICE_HOST": "fd00::1"}});
        let fake = FakeApi::start().await;
        let map = |at: usize| {
            format!(
                "/api/v1/namespaces/{}/configmaps/{}",
                CONFIG_MAPS[at].0, CONFIG_MAPS[at].1
            )
        };
        fake.put(&map(0), json!({"data": {"k8sServiceHost": ""}}));
        fake.put(&map(1), json!({"data": {"debug": "false"}}));
        assert_eq!(read(&fake.kube()).await, Ok(Vec::new()));
        fake.put(&map(2), calico);
        fake.put(
            "/apis/apps/v1/namespaces/kube-system/daemonsets/cilium",
            daemon_set,
        );
        let found = read(&fake.kube()).await.unwrap();
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| (&*it.location, &*it.value))),
            [
                (
                    "tigera-operator/configmaps/kubernetes-services-endpoint",
                    "[fd00::1]:6443"
                ),
                ("kube-system/daemonsets/cilium", "lb.example:7443")
            ]
        );
    }
}
