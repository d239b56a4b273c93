//! Decides which pods of a node restart in a key rotation: those that may have cached a CA or a token, if something brings them back.
//!
//! A storage plugin that serves FUSE mounts takes them with it. So the pods with a volume claim restart along with their node's plugin, and
//! the plugin stays if one of them does.

use super::evictions::{is_daemon, restarter};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Pod;

#[derive(Default)]
pub struct KeyUsers<'a> {
    pub workloads: Vec<&'a Pod>,
    pub daemons: Vec<&'a Pod>,
    /// The pods that have a token, and that nothing would recreate.
    pub kept: Vec<&'a Pod>,
    pub kept_plugins: Vec<&'a Pod>,
}

/// The pods whose volumes keep the node's storage plugins from restarting.
#[derive(Clone, Copy)]
pub enum Spare {
    /// Those that nothing would bring back.
    Unmanaged,
    /// Also those of DaemonSets, which no drain moves.
    Immovable,
    All,
}

/// Pods that were created after `before` have the current keys.
pub fn of_node(pods: &[Pod], before: i64, spare: Spare) -> KeyUsers<'_> {
    let running = || pods.iter().filter(|pod| !pod.has_finished());
    let is_spared = |pod: &Pod| match spare {
        Spare::Unmanaged => restarter(pod).is_none() && !pod.is_terminating(),
        Spare::Immovable => (restarter(pod).is_none() || is_daemon(pod)) && !pod.is_terminating(),
        Spare::All => true,
    };
    let keeps_plugins =
        running().any(|pod| has_claim(pod) && !is_storage_plugin(pod) && is_spared(pod));
    let plugins = Vec::from_iter(
        running().filter(|pod| !keeps_plugins && is_storage_plugin(pod) && has_token(pod)),
    );
    let mut users = KeyUsers::default();
    for pod in running() {
        // An interrupted order may have restarted the plugin already.
        let loses_mount = has_claim(pod)
            && plugins
                .iter()
                .any(|plugin| is_old(plugin, before) || is_old(pod, before));
        let is_due = loses_mount || (has_token(pod) && is_old(pod, before));
        let group = if restarter(pod).is_none() {
            &mut users.kept
        } else if keeps_plugins && is_storage_plugin(pod) {
            &mut users.kept_plugins
        } else if is_daemon(pod) && !loses_mount {
            &mut users.daemons
        } else {
            &mut users.workloads
        };
        group.extend(is_due.then_some(pod));
    }
    users
}

pub fn is_old(pod: &Pod, before: i64) -> bool {
    let created = pod.metadata.creation_timestamp.timestamp();
    created.is_none_or(|time| time.as_second() <= before)
}

fn has_token(pod: &Pod) -> bool {
    let projected = pod.volumes().iter().flat_map(|volume| &volume.projected);
    let mut sources = projected.flat_map(|volume| items(&volume.sources));
    sources.any(|source| source.service_account_token.is_some())
}

fn has_claim(pod: &Pod) -> bool {
    let mut volumes = pod.volumes().iter();
    volumes.any(|volume| {
        volume.persistent_volume_claim.is_some()
            || volume.ephemeral.is_some()
            || volume.csi.is_some()
    })
}

/// Whether it can mount into the kubelet's directories. Network plugins propagate mounts too, but elsewhere.
fn is_storage_plugin(pod: &Pod) -> bool {
    let mut mounts = pod
        .spec()
        .containers
        .iter()
        .flat_map(|container| items(&container.volume_mounts));
    is_daemon(pod)
        && pod
            .host_paths()
            .any(|path| path.contains("/plugins_registry"))
        && mounts.any(|mount| text(&mount.mount_propagation) == "Bidirectional")
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde_json::{Value, json};

    /// A ready pod on w1, whose controller's UID is its name up to the first dash. The other words of its name say what it has.
    pub fn pod(name: &str, controller: &str) -> Value {
        let has = |word| name.split('-').any(|part| part == word);
        let volumes = [
            ("ephemeral", json!({"ephemeral": {}})),
            ("inline", json!({"csi": {}})),
            (
                "token",
                json!({"projected": {"sources": [{"serviceAccountToken": {}}]}}),
            ),
            (
                "claim",
                json!({"persistentVolumeClaim": {"claimName": "data"}}),
            ),
            (
                "csi",
                json!({"hostPath": {"path": "/var/lib/kubelet/plugins_registry/"}}),
            ),
        ];
        let volumes = volumes
            .into_iter()
            .filter_map(|(word, volume)| has(word).then_some(volume));
        json!({
            "metadata": {
                "namespace": "n", "name": name, "uid": name,
                "creationTimestamp": has("new").then_some("1970-01-01T00:00:09Z"),
                "ownerReferences": [{"kind": controller, "uid": name.split('-').next(), "controller": !controller.is_empty()}],
            },
            "spec": {
                "nodeName": if has("elsewhere") { "w2" } else { "w1" },
                "restartPolicy": if has("never") { "Never" } else { "Always" },
                "volumes": Vec::from_iter(volumes),
                "containers": [{"volumeMounts": [{"mountPropagation": "Bidirectional"}]}],
            },
            "status": {"conditions": [{"type": "Ready", "status": if has("starting") { "False" } else { "True" }}]},
        })
    }

    fn sorted(pods: &[(&str, &str)]) -> [String; 4] {
        sparing(Spare::Unmanaged, pods)
    }

    fn sparing(spare: Spare, pods: &[(&str, &str)]) -> [String; 4] {
        let pods = Vec::from_iter(
            pods.iter()
                .map(|(name, kind)| testing::object::<Pod>(pod(name, kind))),
        );
        let users = of_node(&pods, 5, spare);
        [
            users.workloads,
            users.daemons,
            users.kept,
            users.kept_plugins,
        ]
        .map(|pods| Vec::from_iter(pods.iter().map(|pod| pod.name())).join(" "))
    }

    #[test]
    fn a_storage_plugin_stays_under_the_pods_that_no_drain_has_moved() {
        let plugin = ("csi-token", "DaemonSet");
        let kept = ["", "", "", "csi-token"];
        for name in ["db-claim", "db-ephemeral", "db-inline"] {
            let pods = [plugin, (name, "StatefulSet")];
            assert_eq!(sparing(Spare::All, &pods), kept);
            assert_eq!(
                sparing(Spare::Immovable, &pods),
                [name, "csi-token", "", ""]
            );
            assert_eq!(
                sparing(Spare::Immovable, &[plugin, (name, "DaemonSet")]),
                kept
            );
        }
        assert_eq!(sparing(Spare::All, &[plugin]), ["", "csi-token", "", ""]);
    }

    #[test]
    fn pods_that_nothing_brings_back_are_kept() {
        let pods = [
            ("web-token", "ReplicaSet"),
            ("web-token-new", "ReplicaSet"),
            ("db-claim", "StatefulSet"),
            ("proxy-token", "DaemonSet"),
            ("step-token-never", "Workflow"),
            ("bare-token", ""),
        ];
        assert_eq!(
            sorted(&pods),
            [
                "web-token",
                "proxy-token",
                "step-token-never bare-token",
                ""
            ]
        );
    }

    #[test]
    fn a_storage_plugin_never_restarts_under_a_pod_that_stays() {
        let pods = [
            ("csi-token", "DaemonSet"),
            ("cni-token", "DaemonSet"),
            ("db-claim-new", "StatefulSet"),
            ("step-claim-never", "Workflow"),
        ];
        assert_eq!(
            sorted(&pods[..3]),
            ["db-claim-new", "csi-token cni-token", "", ""]
        );
        assert_eq!(sorted(&pods), ["", "cni-token", "", "csi-token"]);
    }
}
