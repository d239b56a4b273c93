//! Command-line arguments and kube-proxy modes that kubeadm accepts and that keep a component from running.

use super::{API_SERVER, CONTROLLERS, Findings, KUBELET, SCHEDULER};
use super::{argument_lists, arguments_in, dotted, text};
use quorate_proto::kubeadm::documents::Kind;
use serde_json::Value;

const ANONYMOUS_PATHS: &str = "remove it, and limit anonymous requests to the paths that need them: pass authentication-config with an \
    AuthenticationConfiguration whose anonymous.conditions list /livez, /readyz, /healthz and \
    /api/v1/namespaces/kube-public/configmaps/cluster-info (Kubernetes 1.32 or later; see `man quorate-cluster-file`)";

/// `driver` is containerd's cgroup driver, if it is known.
pub fn check(kind: Kind, document: &Value, driver: Option<&str>, findings: &mut Findings) {
    let mode = &document["mode"];
    if kind == Kind::KubeProxy && (mode == "userspace" || mode == "kernelspace") {
        let what =
            format!("is {mode}, which kube-proxy does not support on Linux: it would not start");
        findings.mistake(kind, "mode", &what, "use iptables, ipvs or nftables");
    }
    for list in argument_lists(kind) {
        for argument in arguments_in(document, list) {
            if let Some(name) = argument["name"].as_str()
                && let Some((what, next)) = mistake(list, name, &text(&argument["value"]), driver)
            {
                findings.mistake(kind, &format!("{}.{name}", dotted(list)), &what, next);
            }
        }
    }
}

/// Returns the error in one argument, if any, and the next step.
fn mistake(list: &str, name: &str, value: &str, driver: Option<&str>) -> Option<(String, String)> {
    if name.starts_with('-') || name.contains(['=', ' ']) {
        let bare = name.trim_start_matches('-');
        let (bare, value) = bare.split_once(['=', ' ']).unwrap_or((bare, value));
        return Some((
            "is not a bare argument name: kubeadm adds the dashes and the = itself".to_owned(),
            format!("write it as {{name: {bare}, value: {value:?}}}"),
        ));
    }
    match (list, name) {
        (API_SERVER, "anonymous-auth") if is_false(value) => Some((
            "cannot be false: the API server's probes, load balancer health checks and joining workers all send anonymous requests, so the kubelet would keep restarting the API server"
                .to_owned(),
            ANONYMOUS_PATHS.to_owned(),
        )),
        (API_SERVER, "authorization-mode") => {
            let has = |mode: &str| value.split(',').any(|it| it == mode);
            let works = has("AlwaysAllow") || (has("Node") && has("RBAC"));
            (!works).then(|| {
                (
                    format!("is {value:?}, but kubelets need the Node authorizer and the other components need RBAC"),
                    "begin the value with Node,RBAC, because it replaces kubeadm's default".to_owned(),
                )
            })
        }
        (API_SERVER, "enable-bootstrap-token-auth") if is_false(value) => Some((
            "cannot be false: workers authenticate with a bootstrap token when they join".to_owned(),
            "remove it from the document".to_owned(),
        )),
        (KUBELET, "node-labels") => {
            let keys = value.split(',').filter_map(|it| it.split('=').next());
            let refused: Vec<&str> = keys.map(str::trim).filter(|it| !may_set(it)).collect();
            (!refused.is_empty()).then(|| {
                let refused = refused.join(", ");
                (
                    format!("has {refused}, which a kubelet may not set on its own node: it would not start"),
                    "move the label to nodes[].labels in the cluster file".to_owned(),
                )
            })
        }
        (KUBELET, "cgroup-driver") => driver.filter(|it| *it != value).map(|driver| {
            (
                format!("is {value:?}, but containerd uses {driver}: pods would not start"),
                "remove it from the document; kubernetes.containerd.systemdCgroup and the KubeletConfiguration's cgroupDriver choose the driver"
                    .to_owned(),
            )
        }),
        (KUBELET, "container-runtime" | "network-plugin" | "cni-bin-dir" | "cni-conf-dir")
        | (API_SERVER, "insecure-port" | "insecure-bind-address")
        | (CONTROLLERS, "pod-eviction-timeout" | "experimental-cluster-signing-duration")
        | (API_SERVER | CONTROLLERS | SCHEDULER, "port" | "address") => Some((
            "was removed before Kubernetes 1.31, and a component does not start with an unknown argument".to_owned(),
            "remove it from the document".to_owned(),
        )),
        _ => None,
    }
}

/// The spellings that Go's flags accept.
fn is_false(value: &str) -> bool {
    matches!(value.to_lowercase().as_str(), "false" | "f" | "0")
}

/// Under kubernetes.io and k8s.io a kubelet may set only a few labels.
fn may_set(key: &str) -> bool {
    const ALLOWED: [&str; 10] = [
        "kubernetes.io/hostname",
        "kubernetes.io/os",
        "kubernetes.io/arch",
        "topology.kubernetes.io/zone",
        "topology.kubernetes.io/region",
        "beta.kubernetes.io/os",
        "beta.kubernetes.io/arch",
        "beta.kubernetes.io/instance-type",
        "failure-domain.beta.kubernetes.io/zone",
        "failure-domain.beta.kubernetes.io/region",
    ];
    let prefix = key.split_once('/').map_or("", |(prefix, _)| prefix);
    let under = |domain: &str| {
        let rest = prefix.strip_suffix(domain);
        rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    !(under("kubernetes.io") || under("k8s.io"))
        || under("kubelet.kubernetes.io")
        || under("node.kubernetes.io")
        || ALLOWED.contains(&key)
}
