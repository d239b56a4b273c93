//! Reads and patches kube-proxy's ConfigMap and DaemonSet, and finds the endpoint that each of its pods was started with.

use super::pods::BriefPod;
use super::{config_value, required, unusable};
use crate::kubernetes::kubeconfig::{current_server, split_url, with_endpoint};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The name of the ConfigMap and of the DaemonSet in kube-system.
pub const NAME: &str = "kube-proxy";
#[cfg(test)]
pub const PATH: &str = "/api/v1/namespaces/kube-system/configmaps/kube-proxy";
#[cfg(test)]
pub const DAEMON_SET: &str = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy";
#[cfg(test)]
pub const PODS: &str = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-proxy";
/// An annotation on the pod template, and so on each pod, that holds the endpoint that the pod was started with.
pub const ANNOTATION: &str = "quorate.dev/endpoint";
/// The request that kOps, EKS and GKE set for kube-proxy.
const CPU_REQUEST: &str = "100m";
const SETTINGS: &str = "config.conf";
const KEY: &str = "kubeconfig.conf";
/// kubeadm sets this annotation on a configuration that it generated and may regenerate during an upgrade.
const HASH: &str = "kubeadm.kubernetes.io/component-config.hash";

/// Selects its pods in kube-system.
pub fn pods() -> ListParams {
    ListParams::default().labels("k8s-app=kube-proxy")
}

pub fn endpoint(object: &ConfigMap) -> Option<(String, u16)> {
    split_url(&current_server(config_value(object, KEY)?).ok()?)
}

/// A patch that sets the server.
pub fn server_patch(object: &ConfigMap, wanted: &str) -> Result<Option<Value>, Problem> {
    let text = required(object, KEY)?;
    let changed = with_endpoint(text, wanted).map_err(|reason| unusable(object, reason))?;
    Ok(changed.map(|it| data_patch(object, KEY, &it)))
}

/// A patch that sets the mode to iptables, if it is left to kube-proxy's default.
pub fn mode_patch(object: &ConfigMap) -> Option<Value> {
    let text = config_value(object, SETTINGS)?;
    let settings: Value = quorate_proto::yaml::from_str(text).ok()?;
    if settings["mode"].as_str().is_some_and(|it| !it.is_empty()) {
        return None;
    }
    let others = text.lines().filter(|it| !it.starts_with("mode:"));
    let mut changed = Vec::from_iter(others.chain(["mode: iptables\n"])).join("\n");
    let mut wanted = settings.as_object()?.clone();
    wanted.insert("mode".to_owned(), json!("iptables"));
    // Replacing the line keeps an administrator's comments, but works only for YAML in block style.
    if quorate_proto::yaml::from_str::<Value>(&changed).ok() != Some(json!(wanted)) {
        changed = json!(wanted).to_string();
    }
    Some(data_patch(object, SETTINGS, &changed))
}

/// A patch that takes from `generated` the settings in which the cluster file's documents `before` and `after` differ. All others stay,
/// because an administrator may have edited them.
pub fn settings_patch(
    object: &ConfigMap,
    generated: &ConfigMap,
    [before, after]: [&Value; 2],
) -> Result<Option<Value>, Problem> {
    let settings = |object| {
        let parsed = quorate_proto::yaml::from_str(required(object, SETTINGS)?).ok();
        parsed
            .filter(Value::is_object)
            .ok_or_else(|| unusable(object, format!("{SETTINGS} is not valid YAML")))
    };
    let current = settings(object)?;
    let mut wanted = current.clone();
    take_changes(&mut wanted, &settings(generated)?, before, after);
    let text = crate::yaml::to_yaml(&wanted).map_err(|reason| unusable(object, reason))?;
    Ok((wanted != current).then(|| data_patch(object, SETTINGS, &text)))
}

fn take_changes(current: &mut Value, generated: &Value, before: &Value, after: &Value) {
    let is_map = |it: &Value| it.is_object() || it.is_null();
    if before == after {
        return;
    }
    let Some(fields) = current
        .as_object_mut()
        .filter(|_| is_map(before) && is_map(after))
    else {
        return current.clone_from(generated);
    };
    for key in [before, after]
        .into_iter()
        .filter_map(Value::as_object)
        .flat_map(|it| it.keys())
    {
        let field = fields.entry(key).or_insert(Value::Null);
        take_changes(field, &generated[key], &before[key], &after[key]);
        if field.is_null() {
            fields.remove(key);
        }
    }
}

/// kubeadm's hash is updated only if it matched, because a mismatch records a manual edit.
fn data_patch(object: &ConfigMap, key: &str, changed: &str) -> Value {
    let mut patch = json!({"data": {key: changed}});
    if object.annotation(HASH) == Some(&hash(object)) {
        let mut after = object.clone();
        after
            .data
            .get_or_insert_default()
            .insert(key.to_owned(), changed.to_owned());
        patch["metadata"] = json!({"annotations": {HASH: hash(&after)}});
    }
    object.unless_changed(patch)
}

/// Hashes all values in key order, as kubeadm does.
fn hash(object: &ConfigMap) -> String {
    let mut sum = Sha256::new();
    object
        .data
        .iter()
        .flatten()
        .for_each(|(_, it)| sum.update(it));
    format!("sha256:{}", hex::encode(sum.finalize()))
}

/// The endpoint that a pod was started with.
pub fn endpoint_of(pod: &BriefPod) -> &str {
    pod.annotation(ANNOTATION).unwrap_or_default()
}

/// The endpoint that the template gives its pods.
pub fn template_endpoint(daemon_set: &DaemonSet) -> Option<&str> {
    let template = daemon_set.spec().template.metadata.as_ref()?;
    template
        .annotations
        .as_ref()?
        .get(ANNOTATION)
        .map(String::as_str)
}

/// Whether the controller has seen the newest spec.
pub fn is_observed(daemon_set: &DaemonSet) -> bool {
    daemon_set.status().observed_generation >= daemon_set.metadata.generation
}

pub fn template_patch(endpoint: &str) -> Value {
    json!({"spec": {"template": {"metadata": {"annotations": {ANNOTATION: endpoint}}}}})
}

/// A patch that sets a CPU request, or `None` if resources are already set. kubeadm sets no request, so on a busy node kube-proxy takes
/// seconds to start and to notice that an API server is gone.
pub fn request_patch(daemon_set: &Value) -> Option<Value> {
    let mut containers = daemon_set["spec"]["template"]["spec"]["containers"].clone();
    let container = containers.get_mut(0)?.as_object_mut()?;
    if container
        .get("resources")
        .is_some_and(|it| *it != json!({}))
    {
        return None;
    }
    container.insert(
        "resources".into(),
        json!({"requests": {"cpu": CPU_REQUEST}}),
    );
    Some(json!({"spec": {"template": {"spec": {"containers": containers}}}}))
}

/// Maps each node to the endpoint of its ready pod. Terminating pods are ignored.
pub fn ready_by_node<'a>(pods: impl IntoIterator<Item = &'a BriefPod>) -> BTreeMap<String, String> {
    pods.into_iter()
        .filter(|pod| pod.is_ready() && !pod.is_terminating() && !pod.node_name().is_empty())
        .map(|pod| (pod.node_name().to_owned(), endpoint_of(pod).to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;

    #[test]
    fn a_changed_setting_keeps_the_edits_of_the_others() {
        let map = |settings: Value| {
            testing::object::<ConfigMap>(json!({"data": {SETTINGS: settings.to_string()}}))
        };
        let live = map(
            json!({"mode": "ipvs", "ipvs": {"scheduler": "lc", "strictARP": true}, "featureGates": {"A": true, "Own": true}}),
        );
        let before = json!({"ipvs": {"scheduler": "lc"}, "featureGates": {"A": true}});
        let after = json!({"iptables": {"syncPeriod": "47s"}});
        let generated = map(
            json!({"mode": "", "ipvs": {"scheduler": "", "strictARP": false}, "iptables": {"syncPeriod": "47s"}}),
        );
        let patch = settings_patch(&live, &generated, [&before, &after])
            .unwrap()
            .unwrap();
        let text = patch["data"][SETTINGS].as_str().unwrap();
        let expected = json!({"mode": "ipvs", "ipvs": {"scheduler": "", "strictARP": true}, "featureGates": {"Own": true}, "iptables": {"syncPeriod": "47s"}});
        assert_eq!(
            quorate_proto::yaml::from_str::<Value>(text).unwrap(),
            expected
        );
        assert_eq!(
            settings_patch(&map(expected), &generated, [&before, &after]),
            Ok(None)
        );
    }

    const CONF: &str = "apiVersion: v1
kind: Config
clusters:
- cluster:
    certificate-authority: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
    server: https://10.77.0.50:6443
  name: default
contexts:
- context:
    cluster: default
    namespace: default
    user: default
  name: default
current-context: default
users:
- name: default
  user:
    tokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
";

    fn object(value: &str) -> ConfigMap {
        testing::object::<ConfigMap>(json!({
            "metadata": {"resourceVersion": "3", "annotations": {HASH: value}},
            "data": {"kubeconfig.conf": CONF, "config.conf": "mode: nftables\n"},
        }))
    }

    #[test]
    fn a_cpu_request_is_added_unless_resources_are_set() {
        let with = |resources: Value| {
            let container = json!({"name": "kube-proxy", "image": "i", "resources": resources});
            json!({"spec": {"template": {"spec": {"containers": [container]}}}})
        };
        let given = with(json!({"requests": {"cpu": "100m"}}));
        assert_eq!(request_patch(&with(json!({}))), Some(given.clone()));
        assert_eq!(request_patch(&given), None);
        assert_eq!(
            request_patch(&with(json!({"limits": {"cpu": "50m"}}))),
            None
        );
        assert_eq!(request_patch(&Value::Null), None);
    }

    #[test]
    fn only_the_server_and_kubeadms_hash_change() {
        let right = hash(&object(""));
        let by_hand = Sha256::digest(format!("mode: nftables\n{CONF}"));
        assert_eq!(right, format!("sha256:{}", hex::encode(by_hand)));
        let patch = server_patch(&object(&right), "https://lb:6443")
            .unwrap()
            .unwrap();
        let moved = CONF.replace("10.77.0.50", "lb");
        assert_eq!(patch["data"], json!({KEY: moved}));
        let mut after = object("");
        after
            .data
            .get_or_insert_default()
            .insert(KEY.to_owned(), moved);
        assert_eq!(patch["metadata"]["annotations"][HASH], hash(&after));
        assert_eq!(endpoint(&after), Some(("lb".to_owned(), 6443)));

        let six = server_patch(&object(&right), "https://[fd00::50]:6443").unwrap();
        let six = endpoint(&testing::object(six.unwrap()));
        assert_eq!(six, Some(("fd00::50".to_owned(), 6443)));

        let edited = server_patch(&object("sha256:0"), "https://lb:6443").unwrap();
        assert!(edited.unwrap()["metadata"]["annotations"].is_null());
        let same = server_patch(&object(&right), "https://10.77.0.50:6443");
        assert_eq!(same.unwrap(), None);
    }

    #[test]
    fn lists_ready_pods_by_node() {
        let pod = |name: &str, node: &str, value: Option<&str>, ready: &str, ending: bool| {
            json!({
                "metadata": {"name": name, "annotations": value.map(|it| json!({ANNOTATION: it})),
                    "deletionTimestamp": ending.then_some("2026-11-21T00:00:00Z")},
                "spec": {"nodeName": node},
                "status": {"conditions": [{"type": "Ready", "status": ready}]},
            })
        };
        let pods = [
            pod("a", "n1", Some("lb:1"), "True", false),
            pod("b", "n2", None, "True", false),
            pod("c", "n3", Some("lb:1"), "False", false),
            pod("d", "n4", Some("lb:1"), "True", true),
            pod("e", "n4", None, "False", false),
        ]
        .map(testing::object::<BriefPod>);
        let ready = ready_by_node(&pods);
        let expected = [("n1", "lb:1"), ("n2", "")];
        assert_eq!(
            ready,
            expected.map(|(a, b)| (a.to_owned(), b.to_owned())).into()
        );
        let patched = testing::object(template_patch("lb:1"));
        assert_eq!(template_endpoint(&patched), Some("lb:1"));
    }

    #[test]
    fn only_an_unset_mode_is_pinned() {
        for (before, after) in [
            (
                "kind: K\nmode: \"\"\nipvs:\n  mode: x",
                Some("kind: K\nipvs:\n  mode: x\nmode: iptables\n"),
            ),
            (
                "# mine\nkind: K\n",
                Some("# mine\nkind: K\nmode: iptables\n"),
            ),
            (r#"{"mode": ""}"#, Some(r#"{"mode":"iptables"}"#)),
            ("mode: nftables\n", None),
        ] {
            let patch = mode_patch(&testing::object(json!({"data": {SETTINGS: before}})))
                .unwrap_or_default();
            assert_eq!(patch["data"][SETTINGS].as_str(), after);
        }
    }
}
