//! The controls of the Pod Security Standards, for Linux pods. See `k8s.io/pod-security-admission/policy`.

use super::installation::Metadata;
use quorate_proto::kubeadm::security::PodSecurity;
use quorate_proto::releases::Minor;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

const BASELINE_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// Each with the first release that allows it.
const SAFE_SYSCTLS: [(&str, Minor); 14] = [
    ("kernel.shm_rmid_forced", Minor(1, 0)),
    ("net.ipv4.ip_local_port_range", Minor(1, 0)),
    ("net.ipv4.ip_unprivileged_port_start", Minor(1, 0)),
    ("net.ipv4.ping_group_range", Minor(1, 0)),
    ("net.ipv4.tcp_syncookies", Minor(1, 0)),
    ("net.ipv4.ip_local_reserved_ports", Minor(1, 27)),
    ("net.ipv4.tcp_fin_timeout", Minor(1, 29)),
    ("net.ipv4.tcp_keepalive_intvl", Minor(1, 29)),
    ("net.ipv4.tcp_keepalive_probes", Minor(1, 29)),
    ("net.ipv4.tcp_keepalive_time", Minor(1, 29)),
    ("net.ipv4.tcp_rmem", Minor(1, 32)),
    ("net.ipv4.tcp_wmem", Minor(1, 32)),
    ("net.ipv4.tcp_notsent_lowat", Minor(1, 37)),
    ("net.ipv4.tcp_slow_start_after_idle", Minor(1, 37)),
];
const SELINUX_TYPES: [&str; 5] = [
    "",
    "container_t",
    "container_init_t",
    "container_kvm_t",
    "container_engine_t",
];
const RESTRICTED_VOLUMES: [&str; 9] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];
const APPARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";
const REFUSES_PROBE_HOSTS: Minor = Minor(1, 34);
const RELAXES_USER_NAMESPACES: Minor = Minor(1, 35);

/// A Pod, or the template of one.
#[derive(Deserialize)]
pub struct Pod {
    #[serde(default)]
    metadata: Metadata,
    spec: PodSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodSpec {
    host_network: bool,
    #[serde(rename = "hostPID")]
    host_pid: bool,
    #[serde(rename = "hostIPC")]
    host_ipc: bool,
    host_users: Option<bool>,
    security_context: SecurityContext,
    containers: Vec<Container>,
    init_containers: Vec<Container>,
    /// Each has its name, and its source under the key of its type.
    volumes: Vec<BTreeMap<String, IgnoredAny>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    image: String,
    security_context: SecurityContext,
    ports: Vec<Port>,
    liveness_probe: Handler,
    readiness_probe: Handler,
    startup_probe: Handler,
    lifecycle: Lifecycle,
}

/// The fields of a pod's and of a container's.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SecurityContext {
    privileged: bool,
    allow_privilege_escalation: Option<bool>,
    run_as_non_root: Option<bool>,
    run_as_user: Option<i64>,
    proc_mount: Option<String>,
    capabilities: Capabilities,
    seccomp_profile: Option<Profile>,
    app_armor_profile: Option<Profile>,
    se_linux_options: SeLinuxOptions,
    windows_options: WindowsOptions,
    sysctls: Vec<Sysctl>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Capabilities {
    add: Vec<String>,
    drop: Vec<String>,
}

#[derive(Deserialize, PartialEq)]
#[serde(tag = "type")]
enum Profile {
    RuntimeDefault,
    Localhost,
    Unconfined,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SeLinuxOptions {
    r#type: String,
    user: String,
    role: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct WindowsOptions {
    host_process: bool,
}

#[derive(Deserialize)]
struct Sysctl {
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Port {
    host_port: u32,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Lifecycle {
    post_start: Handler,
    pre_stop: Handler,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Handler {
    http_get: Target,
    tcp_socket: Target,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    host: String,
}

/// A control's name, and whether the pod breaks it.
type Control = (&'static str, bool);

impl Pod {
    /// The strictest level that admits the pod, and why the next one does not.
    pub fn strictest_level(&self, kubernetes: Minor) -> (PodSecurity, Vec<&'static str>) {
        let baseline = broken(&self.baseline(kubernetes));
        let restricted = broken(&self.restricted(kubernetes));
        if !baseline.is_empty() {
            (PodSecurity::Privileged, baseline)
        } else if !restricted.is_empty() {
            (PodSecurity::Baseline, restricted)
        } else {
            (PodSecurity::Restricted, Vec::new())
        }
    }

    pub fn images(&self) -> impl Iterator<Item = &str> {
        self.containers().map(|container| container.image.as_str())
    }

    fn baseline(&self, kubernetes: Minor) -> Vec<Control> {
        let spec = &self.spec;
        let is_safe = |sysctl: &Sysctl| {
            SAFE_SYSCTLS
                .iter()
                .any(|(name, since)| sysctl.name == *name && kubernetes >= *since)
        };
        let mut ports = self.containers().flat_map(|container| &container.ports);
        vec![
            ("hostNetwork", spec.host_network),
            ("hostPID", spec.host_pid),
            ("hostIPC", spec.host_ipc),
            (
                "a hostPath volume",
                self.volume_types().any(|name| name == "hostPath"),
            ),
            ("a hostPort", ports.any(|port| port.host_port != 0)),
            (
                "a privileged container",
                self.contexts().any(|context| context.privileged),
            ),
            (
                "a host process",
                self.contexts()
                    .any(|context| context.windows_options.host_process),
            ),
            (
                "added capabilities",
                self.added_capabilities()
                    .any(|name| !BASELINE_CAPABILITIES.contains(&name)),
            ),
            (
                "a host in a probe or a lifecycle hook",
                kubernetes >= REFUSES_PROBE_HOSTS && self.containers().any(Container::names_a_host),
            ),
            ("an unconfined AppArmor profile", self.lacks_apparmor()),
            (
                "an unconfined seccomp profile",
                self.contexts()
                    .any(|context| context.seccomp_profile == Some(Profile::Unconfined)),
            ),
            (
                "seLinuxOptions",
                self.contexts()
                    .any(|context| !context.se_linux_options.is_allowed()),
            ),
            (
                "procMount",
                self.unmasks_proc() && !self.is_relaxed(kubernetes),
            ),
            (
                "an unsafe sysctl",
                !spec.security_context.sysctls.iter().all(is_safe),
            ),
        ]
    }

    fn restricted(&self, kubernetes: Minor) -> Vec<Control> {
        let of_pod = &self.spec.security_context;
        let of_containers = || {
            self.containers()
                .map(|container| &container.security_context)
        };
        let may_be_root = of_pod.run_as_non_root == Some(false)
            || of_containers()
                .any(|context| context.run_as_non_root.or(of_pod.run_as_non_root) != Some(true));
        let is_root = self
            .contexts()
            .any(|context| context.run_as_user == Some(0));
        let drops_all =
            |context: &SecurityContext| context.capabilities.drop.iter().any(|name| name == "ALL");
        vec![
            (
                "a restricted type of volume",
                self.volume_types()
                    .any(|name| !RESTRICTED_VOLUMES.contains(&name)),
            ),
            (
                "allowPrivilegeEscalation is not false",
                of_containers().any(|context| context.allow_privilege_escalation != Some(false)),
            ),
            (
                "runAsNonRoot is not true",
                may_be_root && !self.is_relaxed(kubernetes),
            ),
            ("runAsUser is 0", is_root && !self.is_relaxed(kubernetes)),
            (
                "no seccompProfile",
                of_pod.seccomp_profile.is_none()
                    && of_containers().any(|context| context.seccomp_profile.is_none()),
            ),
            (
                "capabilities.drop lacks ALL",
                !of_containers().all(drops_all),
            ),
            (
                "added capabilities",
                self.added_capabilities()
                    .any(|name| name != "NET_BIND_SERVICE"),
            ),
            ("procMount", self.unmasks_proc()),
        ]
    }

    fn containers(&self) -> impl Iterator<Item = &Container> {
        self.spec
            .containers
            .iter()
            .chain(&self.spec.init_containers)
    }

    fn contexts(&self) -> impl Iterator<Item = &SecurityContext> {
        let of_containers = self
            .containers()
            .map(|container| &container.security_context);
        of_containers.chain([&self.spec.security_context])
    }

    fn added_capabilities(&self) -> impl Iterator<Item = &str> {
        self.contexts()
            .flat_map(|context| &context.capabilities.add)
            .map(String::as_str)
    }

    fn volume_types(&self) -> impl Iterator<Item = &str> {
        let keys = self.spec.volumes.iter().flat_map(BTreeMap::keys);
        keys.map(String::as_str).filter(|key| *key != "name")
    }

    fn unmasks_proc(&self) -> bool {
        self.contexts()
            .filter_map(|context| context.proc_mount.as_ref())
            .any(|mount| mount != "Default")
    }

    fn lacks_apparmor(&self) -> bool {
        let mut annotations = self.metadata.annotations.iter();
        annotations
            .any(|(key, profile)| key.starts_with(APPARMOR_ANNOTATION) && profile == "unconfined")
            || self
                .contexts()
                .any(|context| context.app_armor_profile == Some(Profile::Unconfined))
    }

    /// Root in a user namespace is not root on the host.
    fn is_relaxed(&self, kubernetes: Minor) -> bool {
        kubernetes >= RELAXES_USER_NAMESPACES && self.spec.host_users == Some(false)
    }
}

impl Container {
    fn names_a_host(&self) -> bool {
        let handlers = [
            &self.liveness_probe,
            &self.readiness_probe,
            &self.startup_probe,
            &self.lifecycle.post_start,
            &self.lifecycle.pre_stop,
        ];
        handlers
            .iter()
            .any(|handler| !handler.http_get.host.is_empty() || !handler.tcp_socket.host.is_empty())
    }
}

impl SeLinuxOptions {
    fn is_allowed(&self) -> bool {
        SELINUX_TYPES.contains(&self.r#type.as_str())
            && self.user.is_empty()
            && self.role.is_empty()
    }
}

fn broken(controls: &[Control]) -> Vec<&'static str> {
    controls
        .iter()
        .filter(|(_, is_broken)| *is_broken)
        .map(|(name, _)| *name)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use PodSecurity::{Baseline, Privileged, Restricted};
    use quorate_spec::charts;
    use serde_json::{Value, json};

    /// The level of a restricted pod after these changes of its spec and of its container.
    fn level(minor: u32, of_pod: &str, of_container: &str) -> PodSecurity {
        let changed = |mut value: Value, fields: &str| {
            charts::merge(
                &mut value,
                &charts::documents(&format!("{{{fields}}}")).unwrap()[0],
            );
            value
        };
        let context = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
        let container = changed(json!({"securityContext": context}), of_container);
        let context = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
        let spec = changed(
            json!({"securityContext": context, "initContainers": [container]}),
            of_pod,
        );
        Pod::deserialize(json!({"spec": spec}))
            .unwrap()
            .strictest_level(Minor(1, minor))
            .0
    }

    #[test]
    fn each_control_lowers_the_level() {
        for (of_pod, expected) in [
            ("", Restricted),
            ("hostPID: true", Privileged),
            ("hostNetwork: false", Restricted),
            ("volumes: [{name: a, hostPath: {path: /}}]", Privileged),
            ("volumes: [{name: a, nfs: {}}]", Baseline),
            ("volumes: [{name: a, csi: {}}, {name: b}]", Restricted),
            (
                "securityContext: {sysctls: [{name: net.core.somaxconn}]}",
                Privileged,
            ),
            (
                "securityContext: {seLinuxOptions: {type: spc_t}}",
                Privileged,
            ),
            ("securityContext: {seLinuxOptions: {level: s0}}", Restricted),
            ("securityContext: {seccompProfile: null}", Baseline),
            ("securityContext: {runAsUser: 0}", Baseline),
        ] {
            assert_eq!(level(34, of_pod, ""), expected, "{of_pod}");
        }
        for (of_container, expected) in [
            ("ports: [{hostPort: 80}]", Privileged),
            ("ports: [{containerPort: 80, hostPort: 0}]", Restricted),
            ("securityContext: {privileged: true}", Privileged),
            (
                "securityContext: {capabilities: {add: [NET_RAW]}}",
                Privileged,
            ),
            ("securityContext: {capabilities: {add: [CHOWN]}}", Baseline),
            (
                "securityContext: {capabilities: {add: [NET_BIND_SERVICE]}}",
                Restricted,
            ),
            ("securityContext: {capabilities: {drop: [all]}}", Baseline),
            (
                "securityContext: {seccompProfile: {type: Unconfined}}",
                Privileged,
            ),
            (
                "securityContext: {seccompProfile: {type: Localhost, localhostProfile: a}}",
                Restricted,
            ),
            (
                "securityContext: {appArmorProfile: {type: Unconfined}}",
                Privileged,
            ),
            (
                "securityContext: {allowPrivilegeEscalation: null}",
                Baseline,
            ),
            ("securityContext: {runAsNonRoot: false}", Baseline),
        ] {
            assert_eq!(level(34, "", of_container), expected, "{of_container}");
        }
    }

    #[test]
    fn some_controls_depend_on_the_release() {
        let sysctl = "securityContext: {sysctls: [{name: net.ipv4.tcp_rmem}]}";
        assert_eq!(
            [31, 32].map(|minor| level(minor, sysctl, "")),
            [Privileged, Restricted]
        );
        let probe = "livenessProbe: {httpGet: {host: 127.0.0.1}}";
        assert_eq!(
            [33, 34].map(|minor| level(minor, "", probe)),
            [Restricted, Privileged]
        );
        let root = "securityContext: {runAsUser: 0}";
        assert_eq!(
            [34, 35].map(|minor| level(minor, "hostUsers: false", root)),
            [Baseline, Restricted]
        );
    }
}
