//! Reads and patches kube-public/cluster-info. A joining worker verifies it by a signature that the controller manager adds.

use super::{config_value, required, unusable};
use crate::kubernetes::kubeconfig::{split_url, with_ca, with_server};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};

pub const NAME: &str = "cluster-info";
#[cfg(test)]
pub const PATH: &str = "/api/v1/namespaces/kube-public/configmaps/cluster-info";
const KEY: &str = "kubeconfig";
const SIGNATURE: &str = "jws-kubeconfig-";

pub fn api(client: &Client) -> Api<ConfigMap> {
    Api::namespaced(client.clone(), "kube-public")
}

pub fn kubeconfig(object: &ConfigMap) -> Result<&str, Problem> {
    required(object, KEY)
}

/// The server, as `https://host:port`.
pub fn server(object: &ConfigMap) -> Result<String, Problem> {
    match servers(kubeconfig(object)?).as_slice() {
        [one] => Ok(one.clone()),
        several => Err(unusable(
            object,
            format!("its kubeconfig has {} clusters", several.len()),
        )),
    }
}

pub fn endpoint(object: &ConfigMap) -> Option<(String, u16)> {
    split_url(&server(object).ok()?)
}

/// A patch that sets the server and removes all signatures. A stale signature would make a join fail permanently, while a missing one
/// only makes it wait.
pub fn server_patch(object: &ConfigMap, wanted: &str) -> Result<Option<Value>, Problem> {
    if server(object)? == wanted {
        return Ok(None);
    }
    let changed = with_server(kubeconfig(object)?, wanted);
    if servers(&changed) != [wanted] {
        return Err(unusable(
            object,
            "the server field is not on a line of its own",
        ));
    }
    let patch = kubeconfig_patch(object, &changed);
    Ok(Some(object.unless_changed(patch)))
}

/// A patch that sets the CAs, unless they are set.
pub fn ca_patch(object: &ConfigMap, ca_pem: &str) -> Option<Value> {
    let present = config_value(object, KEY)?;
    let changed = with_ca(present, ca_pem);
    (changed != present).then(|| object.unless_changed(kubeconfig_patch(object, &changed)))
}

/// A patch that replaces the kubeconfig and removes the signatures of the old one, so that the controller manager signs the new one.
pub fn kubeconfig_patch(object: &ConfigMap, text: &str) -> Value {
    let mut data = json!({KEY: text});
    for id in signer_ids(object) {
        data[format!("{SIGNATURE}{id}")] = Value::Null;
    }
    json!({"data": data})
}

/// The IDs of the tokens that have signed the ConfigMap.
pub fn signer_ids(object: &ConfigMap) -> Vec<String> {
    let keys = object.data.iter().flat_map(|data| data.keys());
    keys.filter_map(|key| key.strip_prefix(SIGNATURE))
        .map(str::to_owned)
        .collect()
}

fn servers(text: &str) -> Vec<String> {
    let value: Value = quorate_proto::yaml::from_str(text).unwrap_or_default();
    let clusters = value["clusters"].as_array().into_iter().flatten();
    clusters
        .filter_map(|it| it["cluster"]["server"].as_str())
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;

    const TEXT: &str = "apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: Y2E=
    server: https://10.77.0.50:6443
  name: \"\"
contexts: null
current-context: \"\"
kind: Config
users: null
";

    #[test]
    fn changing_the_server_removes_the_signatures() {
        let object: ConfigMap =
            testing::object(json!({"metadata": {"resourceVersion": "9"}, "data": {
                KEY: TEXT, "jws-kubeconfig-aaaaaa": "x", "jws-kubeconfig-bbbbbb": "y", "other": "z",
            }}));
        assert_eq!(endpoint(&object), Some(("10.77.0.50".to_owned(), 6443)));
        assert_eq!(signer_ids(&object), ["aaaaaa", "bbbbbb"]);
        assert_eq!(
            server_patch(&object, "https://10.77.0.50:6443").unwrap(),
            None
        );
        let six = server_patch(&object, "https://[fd00::50]:6443")
            .unwrap()
            .unwrap();
        let mut patched = json!(object);
        testing::merge(&mut patched, &six);
        assert_eq!(
            endpoint(&testing::object(patched)),
            Some(("fd00::50".to_owned(), 6443))
        );
        let patch = server_patch(&object, "https://lb:6443").unwrap().unwrap();
        assert_eq!(patch["metadata"]["resourceVersion"], "9");
        let data = patch["data"].as_object().unwrap();
        assert_eq!(data["jws-kubeconfig-aaaaaa"], Value::Null);
        assert_eq!(data["jws-kubeconfig-bbbbbb"], Value::Null);
        assert_eq!(data.len(), 3);
        let moved = TEXT.replace("10.77.0.50", "lb");
        assert_eq!(data[KEY], moved.as_str());
    }

    #[test]
    fn a_malformed_config_map_is_rejected() {
        let two = TEXT.replace(
            "contexts: null",
            "- cluster: {server: \"https://b:1\"}\n  name: b\ncontexts: null",
        );
        for text in ["clusters: []", "a: [", &two] {
            let object = testing::object(json!({"data": {KEY: text}}));
            assert_eq!(server(&object).unwrap_err().code, "cluster-object");
        }
        assert!(server(&ConfigMap::default()).is_err());
    }
}
