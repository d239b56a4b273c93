//! Makes Flannel use the node's address. By itself it takes the interface of the default route, and there prefers a permanent address, such
//! as the virtual IP, to one from DHCP.
//!
//! An add-on's DaemonSet gets the address as a variable, so that no pod ever starts without it. [`node`] covers a Flannel that runs already.

pub mod node;

use super::addon_edits;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{Container, EnvVar};
use k8s_openapi::api::core::v1::{EnvVarSource, ObjectFieldSelector};
use quorate_proto::v1::Problem;
use serde_json::{Value, json};

/// The file in which flanneld names the node's pod subnet for its CNI plugin.
pub const LEASE: &str = "/run/flannel/subnet.env";
const PROGRAM: &str = "flanneld";
/// flanneld reads each flag also from a variable. `--iface` takes an interface's name or address.
const VARIABLE: &str = "FLANNELD_IFACE";

fn variable() -> EnvVar {
    let field = ObjectFieldSelector {
        api_version: Some("v1".to_owned()),
        field_path: "status.hostIP".to_owned(),
    };
    let source = EnvVarSource {
        field_ref: Some(field),
        ..EnvVarSource::default()
    };
    EnvVar {
        name: VARIABLE.to_owned(),
        value: None,
        value_from: Some(source),
    }
}

fn words(container: &Container) -> impl Iterator<Item = &str> {
    let all = items(&container.command)
        .iter()
        .chain(items(&container.args));
    all.flat_map(|it| it.split_whitespace())
}

fn runs_flannel(container: &Container) -> bool {
    words(container).any(|it| it.rsplit('/').next() == Some(PROGRAM))
}

/// Whether the user has told Flannel which interface or address to use, or may have.
fn has_own_choice(container: &Container) -> bool {
    let is_flag = |it: &str| {
        let name = it.trim_start_matches('-');
        name != it && (name.starts_with("iface") || name.starts_with("public-ip"))
    };
    let is_variable = |it: &EnvVar| {
        let name = &it.name;
        (name.starts_with(VARIABLE) || name.starts_with("FLANNELD_PUBLIC_IP")) && *it != variable()
    };
    words(container).any(is_flag)
        || items(&container.env).iter().any(is_variable)
        || !items(&container.env_from).is_empty()
}

/// Adds the variable to a DaemonSet, or takes it away if the user has made a choice since. Returns whether it changed.
fn set_variable(daemon_set: &mut Value) -> bool {
    let Some((container, json)) = addon_edits::container(daemon_set, runs_flannel) else {
        return false;
    };
    let own = json!(variable());
    match (
        items(&container.env).contains(&variable()),
        has_own_choice(&container),
    ) {
        (false, false) => addon_edits::add_variables(json, [own].into_iter()),
        (true, true) => {
            json["env"] = json["env"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|it| **it != own)
                .cloned()
                .collect()
        }
        (true, false) | (false, true) => return false,
    }
    true
}

/// Whether a Flannel runs that has chosen its interface by itself. The variable could move it to another network, one node after the other.
pub fn runs_without_variable(daemon_sets: &[DaemonSet]) -> bool {
    addon_edits::containers(daemon_sets)
        .any(|it| runs_flannel(it) && !has_own_choice(it) && !items(&it.env).contains(&variable()))
}

/// The manifest with the variable in Flannel's DaemonSet.
pub fn in_manifest(yaml: &str) -> String {
    let is_candidate = |text: &str| text.contains(PROGRAM) && !text.contains(VARIABLE);
    addon_edits::in_manifest(yaml, is_candidate, set_variable)
}

/// Changes the DaemonSet that a chart has just created, while its first pods are still being set up.
pub async fn in_release(client: &Client, workloads: &[Workload]) -> Result<(), Problem> {
    addon_edits::in_daemon_sets(client, workloads, set_variable).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::kubernetes::testing::FakeApi;

    const PATH: &str = "/apis/apps/v1/namespaces/default/daemonsets/flannel";
    const OTHER: &str = "---\nkind: ConfigMap # flanneld reads it\ndata: {a: 'yes'}\n";

    fn daemon_set(more: &str) -> String {
        format!(
            "kind: DaemonSet\nmetadata: {{name: flannel}}\nspec:\n  template:\n    spec:\n      volumes: [{{configMap: {{defaultMode: 0644}}}}]\n      \
             containers:\n      - command: [/opt/bin/flanneld]\n        {more}\n"
        )
    }

    /// The API server has the file mode as a decimal number.
    fn as_stored(yaml: &str) -> Value {
        quorate_proto::yaml::from_str(&yaml.replace("0644", "420")).unwrap()
    }

    #[test]
    fn a_manifest_gets_the_address_in_its_daemon_set_only() {
        let upstream = daemon_set(
            "args: [--ip-masq]\n        env: [{name: EVENT_QUEUE_DEPTH, value: '5000'}]",
        );
        let yaml = format!("{OTHER}---\n{upstream}{OTHER}");
        for yaml in [yaml.replace('\n', "\r\n"), yaml] {
            let changed = in_manifest(&yaml);
            assert_eq!(changed.matches("# flanneld reads it").count(), 2);
            let documents: Vec<Value> = quorate_proto::yaml::from_multiple(&changed).unwrap();
            let pod = &documents[1]["spec"]["template"]["spec"];
            assert_eq!(
                pod["containers"][0]["env"],
                json!([{"name": "EVENT_QUEUE_DEPTH", "value": "5000"}, variable()])
            );
            assert_eq!(pod["volumes"][0]["configMap"]["defaultMode"], 0o644);
            assert_eq!(documents.len(), 3);
        }
    }

    #[test]
    fn the_users_choice_is_kept() {
        for choice in [
            "args: [--iface=eth1]",
            "args: [-iface-regex, 'eth.']",
            "args: [--public-ip=$(POD_IP)]",
            "env: [{name: FLANNELD_IFACE, value: eth1}]",
            "envFrom: [{configMapRef: {name: settings}}]",
        ] {
            assert_eq!(in_manifest(&daemon_set(choice)), daemon_set(choice));
        }
    }

    #[test]
    fn a_flannel_that_runs_without_the_variable_is_noticed() {
        for (yaml, expected) in [
            (daemon_set(""), true),
            (in_manifest(&daemon_set("")), false),
        ] {
            let object = as_stored(&yaml);
            assert_eq!(runs_without_variable(&[testing::object(object)]), expected);
        }
    }

    #[tokio::test]
    async fn a_release_has_the_variable_until_the_user_chooses() {
        let fake = FakeApi::start().await;
        let mut object = as_stored(&daemon_set(""));
        let workloads = Vec::from_iter(Workload::from_object(&object));
        for (flag, expected) in [
            ("--ip-masq", json!([variable()])),
            ("--iface-regex=eth.", json!([])),
        ] {
            object["spec"]["template"]["spec"]["containers"][0]["args"] = json!([flag]);
            fake.put(PATH, object);
            in_release(&fake.kube(), &workloads).await.unwrap();
            object = fake.get(PATH);
            assert_eq!(
                object["spec"]["template"]["spec"]["containers"][0]["env"],
                expected
            );
        }
    }
}
