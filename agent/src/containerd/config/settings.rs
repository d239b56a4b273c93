//! The settings that quorate needs on every node.

use super::generation::Generation;
use crate::containerd::config_versions::{CRI_V1, IMAGES_V2, RUNTIME_V2, names_below};
use crate::containerd::toml_tables::{set, strings, take};
use toml_edit::{Array, Table};

pub const CNI_ADDONS_DIR: &str = "/opt/cni/bin";
pub const CNI_DEBIAN_DIR: &str = "/usr/lib/cni";
/// The kubelet and `ctr` connect to this socket, which has two names.
pub(super) const SOCKETS: [&str; 2] = [
    "/run/containerd/containerd.sock",
    "/var/run/containerd/containerd.sock",
];
/// Where the socket is set up to version 3, and from version 4.
pub(super) const SOCKET_SETTINGS: [&[&str]; 2] = [
    &["grpc", "address"],
    &["plugins", "io.containerd.server.v1.grpc", "address"],
];
const RUNC: &str = "io.containerd.runc.v2";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub generation: Generation,
    pub systemd_cgroup: bool,
    /// If empty, containerd's default is used.
    pub sandbox_image: String,
    pub restrict_oom_score_adj: bool,
    /// Adds `FALLBACK_HOSTS`, unless that would override a setting. It holds the `default_hosts`.
    pub fallback: Option<&'static str>,
}

/// Applies quorate's settings on top of the host's.
pub(super) fn apply_settings(file: &mut Table, settings: &Settings) {
    let generation = settings.generation;
    let cri = generation.runtime_plugin();
    // Docker's package disables the CRI plugin.
    let mut disabled = strings(file, &["disabled_plugins"]);
    disabled.retain(|name| ![CRI_V1, RUNTIME_V2, IMAGES_V2].contains(&name.as_str()));
    if file.remove("disabled_plugins").is_some() && !disabled.is_empty() {
        set(file, &["disabled_plugins"], Array::from_iter(disabled));
    }
    for setting in SOCKET_SETTINGS {
        if !strings(file, setting).is_empty() {
            set(file, setting, SOCKETS[0]);
        }
    }
    // A setting of the legacy runtime. With runc v2 it keeps the CRI plugin from starting.
    take(file, &["plugins", cri, "systemd_cgroup"]);
    if !settings.sandbox_image.is_empty() {
        let path: &[&str] = match generation {
            Generation::One => &["plugins", CRI_V1, "sandbox_image"],
            Generation::Two { .. } => &["plugins", IMAGES_V2, "pinned_images", "sandbox"],
        };
        set(file, path, settings.sandbox_image.as_str());
    }
    if settings.restrict_oom_score_adj {
        set(file, &["plugins", cri, "restrict_oom_score_adj"], true);
    }
    let cni = |key| ["plugins", cri, "cni", key];
    if generation.is_2_1_or_later() {
        let mut hosts = [cni("bin_dir"), cni("bin_dirs")]
            .map(|path| strings(file, &path))
            .concat();
        hosts.retain(|folder| folder != CNI_ADDONS_DIR && folder != CNI_DEBIAN_DIR);
        let folders = [CNI_ADDONS_DIR, CNI_DEBIAN_DIR]
            .map(str::to_owned)
            .into_iter();
        take(file, &cni("bin_dir"));
        set(
            file,
            &cni("bin_dirs"),
            Array::from_iter(folders.chain(hosts)),
        );
    } else {
        set(file, &cni("bin_dir"), CNI_ADDONS_DIR);
    }
    set(file, &cni("conf_dir"), "/etc/cni/net.d");
    let runtimes = ["plugins", cri, "containerd", "runtimes"];
    set(
        file,
        &[&runtimes[..], &["runc", "runtime_type"]].concat(),
        RUNC,
    );
    // Wrappers of runc, such as NVIDIA's, need the kubelet's cgroup driver too.
    for name in names_below(file, &runtimes) {
        let below = |rest: &[&'static str]| [&runtimes[..], &[&name], rest].concat();
        if strings(file, &below(&["runtime_type"])) == [RUNC] {
            let driver = below(&["options", "SystemdCgroup"]);
            set(file, &driver, settings.systemd_cgroup);
        }
    }
}
