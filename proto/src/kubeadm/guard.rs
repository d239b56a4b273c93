//! Fields of kubeadm's documents that are decided by the cluster file's own fields, or by the coordinator as it goes.
//! The user's document may repeat such a value but not change it (pure).

use super::documents::{Kind, refused};
use crate::v1::Problem;
use serde_json::Value;

/// A field that our document sets and the user's may only repeat.
const DECIDED: &[(Kind, &str, &str)] = &[
    (
        Kind::Cluster,
        "/controlPlaneEndpoint",
        "the cluster's endpoint",
    ),
    (Kind::Cluster, "/kubernetesVersion", "the cluster's version"),
    (
        Kind::Cluster,
        "/certificatesDir",
        "kubeadm's own folder, which upgrades and renewals expect",
    ),
    (Kind::Init, "/nodeRegistration/name", "the node's name"),
    (
        Kind::Init,
        "/nodeRegistration/criSocket",
        "the runtime that is installed",
    ),
    (
        Kind::Init,
        "/localAPIEndpoint/advertiseAddress",
        "the node's address",
    ),
    (
        Kind::Init,
        "/localAPIEndpoint/bindPort",
        "the port that the load balancer is set to",
    ),
    (Kind::Join, "/nodeRegistration/name", "the node's name"),
    (
        Kind::Join,
        "/nodeRegistration/criSocket",
        "the runtime that is installed",
    ),
];

/// A field that our document leaves to kubeadm, and whose value is counted on.
const COUNTED_ON: &[(Kind, &str, &str, &str)] = &[(
    Kind::Kubelet,
    "/staticPodPath",
    "/etc/kubernetes/manifests",
    "the control plane's pods are put there",
)];

/// A field that only the coordinator may set, when it is time.
const RESERVED: &[(Kind, &str, &str)] = &[
    (
        Kind::Cluster,
        "/etcd/external",
        "the control planes carry etcd themselves",
    ),
    (
        Kind::Init,
        "/certificateKey",
        "keys travel over the coordinator's own connections",
    ),
    (Kind::Init, "/skipPhases", "phases are chosen node by node"),
    (Kind::Init, "/dryRun", "nothing would be made"),
    (
        Kind::Join,
        "/discovery",
        "it holds a token that is made for each node",
    ),
    (
        Kind::Join,
        "/controlPlane",
        "control planes are joined by the coordinator",
    ),
    (Kind::Join, "/skipPhases", "phases are chosen node by node"),
    (Kind::Join, "/dryRun", "nothing would be made"),
];

/// Arguments by name, of lists that are merged otherwise.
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
        "it decides who is a member of etcd",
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

/// Every field of `user` that contradicts `ours`.
pub fn check(kind: Kind, ours: &Value, user: &Value) -> Vec<Problem> {
    let mut conflicts = Vec::new();
    let differs = |field: &str, decided: &Value, why: &str| {
        let theirs = set(user, field).filter(|theirs| *theirs != decided)?;
        Some(conflict(kind, field, why).because(format!("it is {decided}, not {theirs}")))
    };
    for (_, field, why) in DECIDED.iter().filter(|(of, ..)| *of == kind) {
        let decided = ours.pointer(field);
        conflicts.extend(decided.and_then(|decided| differs(field, decided, why)));
    }
    for (_, field, value, why) in COUNTED_ON.iter().filter(|(of, ..)| *of == kind) {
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
    problem.code = "kubeadm-guarded-field".to_owned();
    problem
        .at(format!("{} {field}", kind.name()))
        .next("remove it from the document")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn names_the_field_that_contradicts() {
        let ours = json!({
            "controlPlaneEndpoint": "lb:6443",
            "kubernetesVersion": "v1.33.13",
            "certificatesDir": "/etc/kubernetes/pki",
        });
        for (user, field) in [
            (
                json!({"controlPlaneEndpoint": "other:6443"}),
                "controlPlaneEndpoint",
            ),
            (json!({"kubernetesVersion": "v1.34.0"}), "kubernetesVersion"),
            (json!({"certificatesDir": "/srv/pki"}), "certificatesDir"),
            (
                json!({"etcd": {"external": {"endpoints": []}}}),
                "etcd.external",
            ),
            (
                json!({"etcd": {"local": {"extraArgs": [{"name": "initial-cluster", "value": "x"}]}}}),
                "etcd.local.extraArgs.initial-cluster",
            ),
        ] {
            let problems = check(Kind::Cluster, &ours, &user);
            assert_eq!(problems.len(), 1, "{user}");
            assert_eq!(problems[0].code, "kubeadm-guarded-field");
            assert_eq!(
                problems[0].r#where,
                format!("ClusterConfiguration {field}"),
                "{user}"
            );
        }
    }

    #[test]
    fn lets_pass_what_is_equal_or_free() {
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
    fn keeps_the_node_its_name_and_address() {
        let ours = json!({
            "nodeRegistration": {"name": "cp1"},
            "localAPIEndpoint": {"advertiseAddress": "10.0.0.1", "bindPort": 6443},
        });
        for (user, field) in [
            (
                json!({"nodeRegistration": {"name": "x"}}),
                "nodeRegistration.name",
            ),
            (
                json!({"localAPIEndpoint": {"advertiseAddress": "::1"}}),
                "localAPIEndpoint.advertiseAddress",
            ),
            (
                json!({"localAPIEndpoint": {"bindPort": 443}}),
                "localAPIEndpoint.bindPort",
            ),
            (json!({"certificateKey": "0"}), "certificateKey"),
            (
                json!({"nodeRegistration": {"kubeletExtraArgs": [{"name": "node-ip", "value": "::1"}]}}),
                "nodeRegistration.kubeletExtraArgs.node-ip",
            ),
        ] {
            assert_eq!(
                places(Kind::Init, &ours, &user),
                [format!("InitConfiguration {field}")]
            );
        }
        let joins = places(Kind::Join, &json!({}), &json!({"discovery": {}}));
        assert_eq!(joins, ["JoinConfiguration discovery"]);
    }

    fn places(kind: Kind, ours: &Value, user: &Value) -> Vec<String> {
        let problems = check(kind, ours, user);
        problems
            .into_iter()
            .map(|problem| problem.r#where)
            .collect()
    }

    #[test]
    fn names_all_fields_at_once() {
        let user =
            json!({"certificateKey": "0", "dryRun": true, "localAPIEndpoint": {"bindPort": 1}});
        let ours = json!({"localAPIEndpoint": {"bindPort": 6443}});
        let fields = ["localAPIEndpoint.bindPort", "certificateKey", "dryRun"];
        let expected = fields.map(|field| format!("InitConfiguration {field}"));
        assert_eq!(places(Kind::Init, &ours, &user), expected);
    }

    /// As kubeadm writes it into the kubelet's own file, which people copy.
    #[test]
    fn what_is_counted_on_may_be_repeated() {
        for (path, conflicts) in [("/etc/kubernetes/manifests", 0), ("/srv/pods", 1)] {
            let user = json!({"staticPodPath": path});
            let found = check(Kind::Kubelet, &Kind::Kubelet.document(), &user);
            assert_eq!(found.len(), conflicts, "{path}");
        }
    }
}
