//! Guards the fields of kubeadm documents that the cluster file or the coordinator determines. The user's document may repeat such a value
//! but not change it.

use super::documents::{Kind, refused};
use crate::v1::{Code, Problem};
use serde_json::Value;

/// Fields that the generated document sets. The user's document may only repeat the value.
#[rustfmt::skip]
const GENERATED: &[(Kind, &str, &str)] = &[
    (Kind::Cluster, "/controlPlaneEndpoint", "it comes from the cluster's endpoint"),
    (Kind::Cluster, "/kubernetesVersion", "it comes from the cluster's version"),
    (Kind::Cluster, "/certificatesDir", "upgrades and renewals expect kubeadm's default directory"),
    (Kind::Init, "/nodeRegistration/name", "it comes from the node's name"),
    (Kind::Init, "/nodeRegistration/criSocket", "it must be the socket of the installed containerd"),
    (Kind::Init, "/localAPIEndpoint/advertiseAddress", "it comes from the node's address"),
    (Kind::Init, "/localAPIEndpoint/bindPort", "the load balancer is configured for the default port"),
    (Kind::Join, "/nodeRegistration/name", "it comes from the node's name"),
    (Kind::Join, "/nodeRegistration/criSocket", "it must be the socket of the installed containerd"),
];

/// Fields that are left at kubeadm's default, on which quorate depends.
const REQUIRED_DEFAULTS: &[(Kind, &str, &str, &str)] = &[(
    Kind::Kubelet,
    "/staticPodPath",
    "/etc/kubernetes/manifests",
    "the control plane's static pods are written to the default directory",
)];

/// Fields that only the coordinator may set.
#[rustfmt::skip]
const RESERVED: &[(Kind, &str, &str)] = &[
    (Kind::Cluster, "/etcd/external", "etcd runs on the control planes"),
    (Kind::Init, "/certificateKey", "the coordinator distributes the keys over its own connections"),
    (Kind::Init, "/skipPhases", "the coordinator chooses the phases for each node"),
    (Kind::Init, "/dryRun", "a dry run would not set up the node"),
    (Kind::Join, "/discovery", "it contains a token that is created for each node"),
    (Kind::Join, "/controlPlane", "control planes are joined by the coordinator"),
    (Kind::Join, "/skipPhases", "the coordinator chooses the phases for each node"),
    (Kind::Join, "/dryRun", "a dry run would not set up the node"),
];

/// Reserved argument names in lists that are otherwise merged.
const RESERVED_ARGUMENTS: &[(Kind, &str, &[&str], &str)] = &[
    (
        Kind::Cluster,
        "/etcd/local/extraArgs",
        &[
            "initial-cluster",
            "initial-cluster-state",
            "initial-cluster-token",
            "initial-advertise-peer-urls",
            "force-new-cluster",
            "name",
            "data-dir",
            "discovery",
            "discovery-srv",
        ],
        "it affects etcd membership, which the coordinator manages",
    ),
    (
        Kind::Init,
        "/nodeRegistration/kubeletExtraArgs",
        KUBELET_ARGUMENTS,
        "it differs from node to node",
    ),
    (
        Kind::Join,
        "/nodeRegistration/kubeletExtraArgs",
        KUBELET_ARGUMENTS,
        "it differs from node to node",
    ),
];

const KUBELET_ARGUMENTS: &[&str] = &[
    "node-ip",
    "hostname-override",
    "cert-dir",
    "kubeconfig",
    "bootstrap-kubeconfig",
];

/// Returns a problem for every field of `user` that conflicts with `ours`.
pub fn check(kind: Kind, ours: &Value, user: &Value) -> Vec<Problem> {
    let mut conflicts = Vec::new();
    let differs = |field: &str, decided: &Value, why: &str| {
        let theirs = set(user, field).filter(|theirs| *theirs != decided)?;
        Some(conflict(kind, field, why).because(format!(
            "the value must be {decided}, but the document has {theirs}"
        )))
    };
    for (_, field, why) in GENERATED.iter().filter(|(of, ..)| *of == kind) {
        let decided = ours.pointer(field);
        conflicts.extend(decided.and_then(|decided| differs(field, decided, why)));
    }
    for (_, field, value, why) in REQUIRED_DEFAULTS.iter().filter(|(of, ..)| *of == kind) {
        conflicts.extend(differs(field, &Value::from(*value), why));
    }
    for (_, field, why) in RESERVED.iter().filter(|(of, ..)| *of == kind) {
        conflicts.extend(set(user, field).map(|_| conflict(kind, field, why)));
    }
    for (_, field, names, why) in RESERVED_ARGUMENTS.iter().filter(|(of, ..)| *of == kind) {
        let arguments = user.pointer(field).and_then(Value::as_array);
        for argument in arguments.into_iter().flatten() {
            let name = argument["name"].as_str().unwrap_or_default();
            if names.contains(&name) {
                conflicts.push(conflict(kind, &format!("{field}/{name}"), why));
            }
        }
    }
    conflicts
}

fn set<'a>(user: &'a Value, field: &str) -> Option<&'a Value> {
    user.pointer(field).filter(|value| !value.is_null())
}

fn conflict(kind: Kind, field: &str, why: &str) -> Problem {
    let field = field.trim_start_matches('/').replace('/', ".");
    let mut problem = refused(format!(
        "{}: {field} cannot be set here: {why}",
        kind.name()
    ));
    problem.code = Code::KubeadmGuardedField.into();
    problem
        .at(format!("{} {field}", kind.name()))
        .next("remove it from the document")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn all_conflicts_are_reported_by_their_fields() {
        let ours = json!({
            "controlPlaneEndpoint": "lb:6443",
            "kubernetesVersion": "v1.33.13",
            "certificatesDir": "/etc/kubernetes/pki",
        });
        let etcd = json!({"external": {"endpoints": []}, "local": {"extraArgs": [{"name": "initial-cluster", "value": "x"}]}});
        let user = json!({"controlPlaneEndpoint": "other:6443", "kubernetesVersion": "v1.34.0", "certificatesDir": "/srv/pki", "etcd": etcd});
        let fields = [
            "controlPlaneEndpoint",
            "kubernetesVersion",
            "certificatesDir",
            "etcd.external",
            "etcd.local.extraArgs.initial-cluster",
        ];
        let expected = fields.map(|field| format!("ClusterConfiguration {field}"));
        assert_eq!(locations(Kind::Cluster, &ours, &user), expected);
    }

    #[test]
    fn equal_values_and_unguarded_fields_are_accepted() {
        let ours = json!({"controlPlaneEndpoint": "lb:6443"});
        for user in [
            json!({"controlPlaneEndpoint": "lb:6443"}),
            json!({"controlPlaneEndpoint": null}),
            json!({"networking": {"dnsDomain": "x"}, "etcd": {"local": {"dataDir": "/srv/etcd"}}}),
            json!({"etcd": {"local": {"extraArgs": [{"name": "quota-backend-bytes", "value": "1"}]}}}),
        ] {
            assert_eq!(check(Kind::Cluster, &ours, &user), [], "{user}");
        }
    }

    #[test]
    fn the_node_name_and_address_cannot_be_overridden() {
        let ours = json!({
            "nodeRegistration": {"name": "cp1"},
            "localAPIEndpoint": {"advertiseAddress": "10.0.0.1", "bindPort": 6443},
        });
        let user = json!({
            "nodeRegistration": {"name": "x", "kubeletExtraArgs": [{"name": "node-ip", "value": "::1"}]},
            "localAPIEndpoint": {"advertiseAddress": "::1", "bindPort": 443},
            "certificateKey": "0",
            "dryRun": true,
        });
        let fields = [
            "nodeRegistration.name",
            "localAPIEndpoint.advertiseAddress",
            "localAPIEndpoint.bindPort",
            "certificateKey",
            "dryRun",
            "nodeRegistration.kubeletExtraArgs.node-ip",
        ];
        let expected = fields.map(|field| format!("InitConfiguration {field}"));
        assert_eq!(locations(Kind::Init, &ours, &user), expected);
        let joins = locations(Kind::Join, &json!({}), &json!({"discovery": {}}));
        assert_eq!(joins, ["JoinConfiguration discovery"]);
    }

    fn locations(kind: Kind, ours: &Value, user: &Value) -> Vec<String> {
        let problems = check(kind, ours, user);
        problems
            .into_iter()
            .inspect(|problem| assert_eq!(problem.code, "kubeadm-guarded-field"))
            .map(|problem| problem.r#where)
            .collect()
    }

    /// kubeadm writes this value into the kubelet's configuration file, which users often copy.
    #[test]
    fn a_required_default_may_be_repeated() {
        for (path, conflicts) in [("/etc/kubernetes/manifests", 0), ("/srv/pods", 1)] {
            let user = json!({"staticPodPath": path});
            let found = check(Kind::Kubelet, &Kind::Kubelet.document(), &user);
            assert_eq!(found.len(), conflicts, "{path}");
        }
    }
}
