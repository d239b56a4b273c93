//! The kubelet's flags that keep pods from taking the memory of the system and of the control plane.
//!
//! They are flags because the amounts depend on the machine, while all nodes share one KubeletConfiguration. A flag overrides that
//! configuration, so it is left out where the user has a setting of the same kind.

use crate::host::{files, machine};
use crate::paths::Paths;
use serde_json::{Value, json};

/// The kubelet's defaults evict pods at the same 15% at which it deletes unused images. These leave room between the two for the floor at
/// which volumes stop, so that a full volume gets no pod evicted.
const DISK_THRESHOLDS: &str =
    "nodefs.available<5%,nodefs.inodesFree<5%,imagefs.available<5%,imagefs.inodesFree<5%";
/// The kubelet's default.
const MIN_THRESHOLD_MIB: u64 = 100;
/// Together they are less than the smallest control plane has, so the kubelet still starts after a machine has been made smaller.
const MAX_SYSTEM_MIB: u64 = 1024;
const MAX_THRESHOLD_MIB: u64 = 512;
/// The amounts are rounded, because each kernel leaves a machine a slightly different total.
const STEP_MIB: u64 = 32;

/// Settings of the kubelet, each as a field and as a flag.
const RESERVATIONS: [(&str, &str); 3] = [
    ("systemReserved", "system-reserved"),
    ("kubeReserved", "kube-reserved"),
    ("reservedMemory", "reserved-memory"),
];
const EVICTION: (&str, &str) = ("evictionHard", "eviction-hard");

/// The flags for a machine, each with its name.
struct Flags {
    /// Limits the cgroup of all pods, so that the kernel kills in it while the kubelet, containerd and quorate still have memory.
    system: (&'static str, String),
    /// The static pods are in that cgroup too, so a reservation would not help them. They are never evicted, so they get what a higher
    /// threshold keeps free.
    control_plane: (&'static str, String),
    /// Only its thresholds for disks differ from the kubelet's.
    worker: (&'static str, String),
}

impl Flags {
    /// `None` if the machine's memory is unknown.
    fn of(paths: &Paths) -> Option<Self> {
        let total = Some(machine::memory_bytes(paths) >> 20).filter(|mib| *mib > 0)?;
        let percent = |share: u64| total * share / 100 / STEP_MIB * STEP_MIB;
        let system = percent(20).min(MAX_SYSTEM_MIB);
        let threshold = percent(10).clamp(MIN_THRESHOLD_MIB, MAX_THRESHOLD_MIB);
        let eviction = |mib: u64| {
            (
                EVICTION.1,
                format!("memory.available<{mib}Mi,{DISK_THRESHOLDS}"),
            )
        };
        Some(Flags {
            system: ("system-reserved", format!("memory={system}Mi")),
            control_plane: eviction(threshold),
            worker: eviction(MIN_THRESHOLD_MIB),
        })
    }
}

/// The `kubeletExtraArgs` to add to `node`, which is an InitConfiguration or a JoinConfiguration.
pub fn arguments(
    paths: &Paths,
    node: &Value,
    kubelet: &Value,
    is_control_plane: bool,
) -> Vec<Value> {
    let own_flags = node["nodeRegistration"]["kubeletExtraArgs"].as_array();
    let patches = kubelet_patches(paths, node);
    let is_set = |(field, flag): (&str, &str)| {
        !kubelet[field].is_null()
            || own_flags
                .into_iter()
                .flatten()
                .any(|own| own["name"] == flag)
            || patches.contains(field)
    };
    let Some(flags) = Flags::of(paths).filter(|_| !RESERVATIONS.into_iter().any(is_set)) else {
        return Vec::new();
    };
    let eviction = match is_control_plane {
        true => flags.control_plane,
        false => flags.worker,
    };
    let threshold = (!is_set(EVICTION)).then_some(eviction);
    let all = [flags.system].into_iter().chain(threshold);
    Vec::from_iter(all.map(|(name, value)| json!({"name": name, "value": value})))
}

/// The text of the user's kubeadm patches for the KubeletConfiguration.
fn kubelet_patches(paths: &Paths, node: &Value) -> String {
    let Some(folder) = node["patches"]["directory"].as_str().map(|it| paths.at(it)) else {
        return String::new();
    };
    let mut names = files::entries(&folder).unwrap_or_default();
    names.retain(|name| name.starts_with("kubeletconfiguration"));
    String::from_iter(
        names
            .iter()
            .map(|name| files::text_or_empty(&folder.join(name))),
    )
}

/// Whether a local edit only adds one of these flags. A cluster that quorate has created still has them after an adoption.
pub fn explains(paths: &Paths, edit: &str) -> bool {
    let mut flags = Flags::of(paths)
        .into_iter()
        .flat_map(|it| [it.system, it.control_plane, it.worker]);
    flags.any(|(name, value)| edit == format!("adds --{name}={value}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{temp_paths, write_private};

    fn set_memory(paths: &Paths, mib: u64) {
        let text = format!("MemTotal:   {} kB\nMemFree: 1 kB\n", mib * 1024);
        write_private(paths, "/proc/meminfo", &text);
    }

    /// The first part of each flag's value.
    fn amounts(paths: &Paths, node: &Value, kubelet: &Value, is_control_plane: bool) -> String {
        let all = arguments(paths, node, kubelet, is_control_plane);
        let values = all
            .iter()
            .filter_map(|it| it["value"].as_str()?.split(',').next());
        Vec::from_iter(values).join(" ")
    }

    #[test]
    fn the_amounts_follow_the_machine() {
        let (_root, paths) = temp_paths();
        for (mib, is_control_plane, expected) in [
            (0, true, ""),
            (460, false, "memory=64Mi memory.available<100Mi"),
            (950, true, "memory=160Mi memory.available<100Mi"),
            (1_950, true, "memory=384Mi memory.available<192Mi"),
            (3_900, true, "memory=768Mi memory.available<384Mi"),
            (256_000, true, "memory=1024Mi memory.available<512Mi"),
        ] {
            set_memory(&paths, mib);
            let found = amounts(&paths, &Value::Null, &Value::Null, is_control_plane);
            assert_eq!(found, expected, "{mib}");
        }
        assert!(explains(&paths, "adds --system-reserved=memory=1024Mi"));
        assert!(!explains(&paths, "adds --system-reserved=memory=2Gi"));
    }

    #[test]
    fn every_node_deletes_unused_images_long_before_it_evicts_pods() {
        let (_root, paths) = temp_paths();
        set_memory(&paths, 8_000);
        for is_control_plane in [false, true] {
            let all = arguments(&paths, &Value::Null, &Value::Null, is_control_plane);
            let text = Value::from(all).to_string();
            assert!(text.contains("nodefs.available<5%") && text.contains("imagefs.available<5%"));
        }
    }

    #[test]
    fn no_flag_overrides_a_setting_of_the_user() {
        let (_root, paths) = temp_paths();
        set_memory(&paths, 8_000);
        write_private(
            &paths,
            "/patches/kubeletconfiguration0.yaml",
            "kubeReserved: {cpu: '1'}",
        );
        let flag = |name| json!({"nodeRegistration": {"kubeletExtraArgs": [{"name": name}]}});
        for (node, kubelet, expected) in [
            (json!({}), json!({"systemReserved": {}}), ""),
            (flag("kube-reserved"), json!({}), ""),
            (json!({"patches": {"directory": "/patches"}}), json!({}), ""),
            (json!({}), json!({"evictionHard": {}}), "memory=1024Mi"),
            (flag("eviction-hard"), json!({}), "memory=1024Mi"),
        ] {
            assert_eq!(
                amounts(&paths, &node, &kubelet, true),
                expected,
                "{node} {kubelet}"
            );
        }
    }
}
