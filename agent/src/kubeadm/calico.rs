//! Makes Calico use the node's address. By itself it takes the first address that it finds, which may be the virtual IP.

use super::addon_edits;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::Container;
use k8s_openapi::api::core::v1::EnvFromSource;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use quorate_proto::v1::Problem;
use serde::Deserialize;
use serde_json::{Value, json};

const CONTAINER: &str = "calico-node";
/// For each IP family, the variable that turns the detection on, and the one that chooses its method.
const VARIABLES: [(&str, &str); 2] = [
    ("IP", "IP_AUTODETECTION_METHOD"),
    ("IP6", "IP6_AUTODETECTION_METHOD"),
];
const METHOD: &str = "kubernetes-internal-ip";
/// The operator reads only the Installation with this name.
const INSTALLATION: &str = "default";
const DETECTION: &str = "nodeAddressAutodetectionV4";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct InstallationSpec {
    cni: Option<Cni>,
    kubernetes_provider: Option<String>,
    calico_network: Option<Network>,
}

#[derive(Deserialize)]
struct Cni {
    r#type: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Network {
    ip_pools: Option<Vec<Pool>>,
}

#[derive(Deserialize)]
struct Pool {
    cidr: String,
}

fn is_calico(container: &Container) -> bool {
    container.name == CONTAINER
}

fn value<'a>(container: &'a Container, name: &str) -> Option<&'a str> {
    let variable = items(&container.env)
        .iter()
        .find(|variable| variable.name == name);
    variable.map(|variable| text(&variable.value))
}

/// The variables of the methods that Calico uses and that no one has chosen.
fn open_methods(container: &Container) -> Vec<&'static str> {
    // Calico's own manifest reads the API server's address from this ConfigMap. Any other may have a method.
    let is_usual = |source: &EnvFromSource| {
        source
            .config_map_ref
            .as_ref()
            .is_some_and(|it| it.name == "kubernetes-services-endpoint")
    };
    let open = VARIABLES.iter().filter(|(detection, method)| {
        value(container, detection) == Some("autodetect")
            && value(container, method).is_none()
            && items(&container.env_from).iter().all(is_usual)
    });
    open.map(|(_, method)| *method).collect()
}

fn set_variables(daemon_set: &mut Value) -> bool {
    let Some((container, json)) = addon_edits::container(daemon_set, is_calico) else {
        return false;
    };
    let open = open_methods(&container);
    let variables = open
        .iter()
        .map(|name| json!({"name": name, "value": METHOD}));
    addon_edits::add_variables(json, variables);
    !open.is_empty()
}

fn detection_of(installation: &Value) -> &Value {
    &installation["spec"]["calicoNetwork"][DETECTION]
}

/// Without an IPv4 pool, the setting would turn IPv4 on.
fn suits_detection(spec: InstallationSpec) -> bool {
    let pools = spec.calico_network.and_then(|it| it.ip_pools);
    spec.cni
        .and_then(|it| it.r#type)
        .is_none_or(|cni| cni == "Calico")
        && text(&spec.kubernetes_provider).is_empty()
        && pools.is_none_or(|pools| pools.iter().any(|pool| pool.cidr.contains('.')))
}

/// The operator makes the DaemonSet from this object.
fn set_detection(installation: &mut Value) -> bool {
    let is_installation = installation["kind"] == "Installation"
        && installation["apiVersion"] == "operator.tigera.io/v1";
    let spec = &installation["spec"];
    let network = &spec["calicoNetwork"];
    let is_editable = spec.is_object() && (network.is_object() || network.is_null());
    let is_open = is_installation
        && is_editable
        && detection_of(installation).is_null()
        && InstallationSpec::deserialize(spec).is_ok_and(suits_detection);
    if is_open {
        installation["spec"]["calicoNetwork"][DETECTION] = json!({"kubernetes": "NodeInternalIP"});
    }
    is_open
}

/// Whether a Calico runs that finds its address in another way, which may have been set by hand. The method could move it to another
/// network, one node after the other.
pub fn runs_without_method(daemon_sets: &[DaemonSet]) -> bool {
    let is_pinned = |container: &Container| {
        let mut methods = VARIABLES.iter().map(|(_, method)| value(container, method));
        methods.any(|method| method == Some(METHOD)) && open_methods(container).is_empty()
    };
    addon_edits::containers(daemon_sets)
        .any(|container| is_calico(container) && !is_pinned(container))
}

pub fn in_manifest(yaml: &str) -> String {
    let is_candidate = |text: &str| {
        !text.contains("CustomResourceDefinition")
            && (text.contains(CONTAINER) || text.contains("operator.tigera.io/v1"))
    };
    addon_edits::in_manifest(yaml, is_candidate, |object| {
        set_variables(object) || set_detection(object)
    })
}

/// `objects` are those of the release, as [`in_manifest`] has left them.
pub async fn in_release(client: &Client, objects: &[Value]) -> Result<(), Problem> {
    addon_edits::in_daemon_sets(client, &Workload::all_of(objects), set_variables).await?;
    let mut wanted = objects.iter().map(detection_of);
    let Some(wanted) = wanted.find(|detection| detection.is_object()) else {
        return Ok(());
    };
    // The operator refuses two methods. It may have written its default, and the chart may have got a method after quorate's.
    let patch = |live: &DynamicObject| {
        let mut detection = wanted.clone();
        for unasked in ["firstFound", "kubernetes"] {
            detection[unasked] = wanted[unasked].clone();
        }
        let patch = json!({"spec": {"calicoNetwork": {DETECTION: detection}}});
        Ok((detection_of(&live.data) != wanted).then_some(patch))
    };
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk(
        "operator.tigera.io",
        "v1",
        "Installation",
    ));
    Api::all_with(client.clone(), &kind)
        .update(INSTALLATION, patch)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::kubernetes::testing::FakeApi;

    const PATH: &str = "/apis/operator.tigera.io/v1/installations/default";
    const DETECTS: &str = "{name: IP, value: autodetect}";
    const USUAL: &str = "kubernetes-services-endpoint";

    fn daemon_set(variables: &str, source: &str) -> String {
        format!(
            "kind: DaemonSet\nspec: {{template: {{spec: {{containers: [{{name: calico-node, env: [{variables}], envFrom: [{{configMapRef: {{name: {source}}}}}]}}]}}}}}}\n"
        )
    }

    fn installation(spec: &str) -> String {
        format!(
            "apiVersion: operator.tigera.io/v1\nkind: Installation\nmetadata: {{name: default}}\nspec: {{{spec}}}\n"
        )
    }

    fn parsed(yaml: &str) -> Value {
        quorate_proto::yaml::from_str(yaml).unwrap()
    }

    #[test]
    fn a_calico_that_would_guess_gets_the_nodes_address() {
        let before = daemon_set(DETECTS, USUAL);
        let after = parsed(&in_manifest(&before));
        let variables = &after["spec"]["template"]["spec"]["containers"][0]["env"];
        assert_eq!(
            variables[1],
            json!({"name": VARIABLES[0].1, "value": METHOD})
        );
        assert!(runs_without_method(&[testing::object(parsed(&before))]));
        assert!(!runs_without_method(&[testing::object(after)]));
        for method in ["first-found", "interface=eth1"] {
            let live = format!("{DETECTS}, {{name: {}, value: {method}}}", VARIABLES[0].1);
            assert!(runs_without_method(&[testing::object(parsed(
                &daemon_set(&live, USUAL)
            ))]));
        }
    }

    #[test]
    fn the_method_for_ipv6_stays_beside_the_users_own_for_ipv4() {
        let variables = format!(
            "{DETECTS}, {{name: IP_AUTODETECTION_METHOD, value: interface=eth1}}, {{name: IP6, value: autodetect}}"
        );
        let applied = in_manifest(&daemon_set(&variables, USUAL));
        assert!(applied.contains(VARIABLES[1].1), "{applied}");
        assert!(!runs_without_method(&[testing::object(parsed(&applied))]));
    }

    #[test]
    fn the_users_choice_is_kept() {
        let method = format!("{DETECTS}, {{name: IP_AUTODETECTION_METHOD, value: interface=eth1}}");
        for yaml in [
            daemon_set(&method, USUAL),
            daemon_set(DETECTS, "settings"),
            daemon_set("{name: IP, value: ''}", USUAL),
            installation("calicoNetwork: {nodeAddressAutodetectionV4: {interface: eth1}}"),
            installation("calicoNetwork: {ipPools: [{cidr: 'fd00::/48'}]}"),
            installation("cni: {type: AmazonVPC}"),
        ] {
            assert_eq!(in_manifest(&yaml), yaml);
        }
    }

    #[tokio::test]
    async fn the_method_replaces_the_default_that_the_operator_has_written() {
        let fake = FakeApi::start().await;
        let with_default = "calicoNetwork: {nodeAddressAutodetectionV4: {firstFound: true}}";
        fake.put(PATH, parsed(&installation(with_default)));
        let of_chart = parsed(&in_manifest(&installation("kubernetesProvider: ''")));
        in_release(&fake.kube(), &[of_chart]).await.unwrap();
        let stored = fake.get(PATH);
        let detection = &stored["spec"]["calicoNetwork"][DETECTION];
        assert_eq!(*detection, json!({"kubernetes": "NodeInternalIP"}));

        let chosen = installation("calicoNetwork: {nodeAddressAutodetectionV4: {interface: eth1}}");
        in_release(&fake.kube(), &[parsed(&chosen)]).await.unwrap();
        assert_eq!(fake.get(PATH)["spec"], parsed(&chosen)["spec"]);
    }
}
