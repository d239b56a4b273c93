//! Makes Flannel use the node's address. By itself it takes the interface of the default route, and there prefers a permanent address, such
//! as the virtual IP, to one from DHCP.
//!
//! An add-on's DaemonSet gets the address as a variable, so that no pod ever starts without it. [`node`] covers a Flannel that runs already.

pub mod node;

use super::addon_edits;
use crate::json::Verbatim;
use crate::kubernetes::api::Api;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::types::{Container, EnvVar, WorkloadObject};
use quorate_proto::v1::Problem;
use serde_json::{Value, json};

/// The file in which flanneld names the node's pod subnet for its CNI plugin.
pub const LEASE: &str = "/run/flannel/subnet.env";
const PROGRAM: &str = "flanneld";
/// flanneld reads each flag also from a variable. `--iface` takes an interface's name or address.
const VARIABLE: &str = "FLANNELD_IFACE";

fn variable() -> Verbatim<EnvVar> {
    json!({"name": VARIABLE, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "status.hostIP"}}}).into()
}

fn words(container: &Container) -> impl Iterator<Item = &str> {
    let all = container.command.iter().chain(&container.args);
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
    let is_variable = |it: &Verbatim<EnvVar>| {
        let name = &it.name;
        (name.starts_with(VARIABLE) || name.starts_with("FLANNELD_PUBLIC_IP")) && *it != variable()
    };
    words(container).any(is_flag)
        || container.env.iter().any(is_variable)
        || !container.env_from.is_empty()
}

/// Adds the variable to a DaemonSet, or takes it away if the user has made a choice since. Returns whether it changed.
fn set_variable(daemon_set: &mut Value) -> bool {
    let Some((container, json)) = addon_edits::container(daemon_set, runs_flannel) else {
        return false;
    };
    let mut variables = container.env.clone();
    match (variables.contains(&variable()), has_own_choice(&container)) {
        (false, false) => variables.push(variable()),
        (true, true) => variables.retain(|it| *it != variable()),
        (true, false) | (false, true) => return false,
    }
    json["env"] = json!(variables);
    true
}

/// Whether a Flannel runs that has chosen its interface by itself. The variable could move it to another network, one node after the other.
pub fn runs_without_variable(daemon_sets: &[WorkloadObject]) -> bool {
    let mut containers = daemon_sets
        .iter()
        .flat_map(|it| &it.spec.template.spec.containers);
    containers.any(|it| runs_flannel(it) && !has_own_choice(it) && !it.env.contains(&variable()))
}

/// The manifest with the variable in Flannel's DaemonSet.
pub fn in_manifest(yaml: &str) -> String {
    let is_candidate = |text: &str| text.contains(PROGRAM) && !text.contains(VARIABLE);
    addon_edits::in_manifest(yaml, is_candidate, set_variable)
}

/// Changes the DaemonSet that a chart has just created, while its first pods are still being set up.
pub async fn in_release(api: &mut Api, workloads: &[Workload]) -> Result<(), Problem> {
    addon_edits::in_daemon_sets(api, workloads, set_variable).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;

    const OTHER: &str = "---\nkind: ConfigMap # flanneld reads it\ndata: {a: 'yes'}\n";

    fn daemon_set(more: &str) -> String {
        format!(
            "kind: DaemonSet\nmetadata: {{name: flannel}}\nspec:\n  template:\n    spec:\n      volumes: [{{configMap: {{defaultMode: 0644}}}}]\n      \
             containers:\n      - command: [/opt/bin/flanneld]\n        {more}\n"
        )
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
            let object: Value = quorate_proto::yaml::from_str(&yaml).unwrap();
            assert_eq!(runs_without_variable(&[object.into()]), expected);
        }
    }

    #[tokio::test]
    async fn a_release_has_the_variable_until_the_user_chooses() {
        let fake = FakeApi::start().await;
        let mut api = fake.client();
        let mut object: Value = quorate_proto::yaml::from_str(&daemon_set("")).unwrap();
        let workloads = Vec::from_iter(Workload::from_object(&object));
        for (flag, expected) in [
            ("--ip-masq", json!([variable()])),
            ("--iface-regex=eth.", json!([])),
        ] {
            object["spec"]["template"]["spec"]["containers"][0]["args"] = json!([flag]);
            fake.put(&workloads[0].path(), object);
            in_release(&mut api, &workloads).await.unwrap();
            object = fake.get(&workloads[0].path());
            assert_eq!(
                object["spec"]["template"]["spec"]["containers"][0]["env"],
                expected
            );
        }
    }
}
