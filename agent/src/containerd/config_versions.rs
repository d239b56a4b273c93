//! Converts containerd settings between configuration versions. Version 1 has short plugin names, version 2 has full ones, and
//! version 3 splits the CRI plugin into three. `containerd config migrate` cannot do this job: 1.x does not have it, and it writes out
//! every default.

use super::toml_tables::{get, merge, merge_at, set, strings, take};
use toml_edit::{Array, Item, Table};

pub const CRI_V1: &str = "io.containerd.grpc.v1.cri";
pub const RUNTIME_V2: &str = "io.containerd.cri.v1.runtime";
pub const IMAGES_V2: &str = "io.containerd.cri.v1.images";
pub const PLUGIN_LISTS: [&str; 2] = ["disabled_plugins", "required_plugins"];

/// Settings of the CRI plugin in version 2 that belong to the image service in version 3.
const IMAGE_SETTINGS: [&[&str]; 9] = [
    &["registry"],
    &["image_decryption"],
    &["max_concurrent_downloads"],
    &["image_pull_progress_timeout"],
    &["image_pull_with_sync_fs"],
    &["stats_collect_period"],
    &["containerd", "snapshotter"],
    &["containerd", "disable_snapshot_annotations"],
    &["containerd", "discard_unpacked_layers"],
];
/// Settings that stay where they are. All others belong to the runtime service in version 3.
const SERVER_SETTINGS: [&str; 6] = [
    "disable_tcp_service",
    "stream_server_address",
    "stream_server_port",
    "stream_idle_timeout",
    "enable_tls_streaming",
    "x509_key_pair_streaming",
];
/// Other plugins that have a new name in version 3.
const RENAMED: [(&str, &str); 2] = [
    (
        "io.containerd.internal.v1.restart",
        "io.containerd.monitor.container.v1.restart",
    ),
    (
        "io.containerd.monitor.v1.cgroups",
        "io.containerd.monitor.task.v1.cgroups",
    ),
];

/// A file without a version has version 1.
pub fn version(file: &Table) -> i64 {
    file.get("version").and_then(Item::as_integer).unwrap_or(1)
}

/// Converts a configuration to version 2 or 3, with the same settings.
pub fn convert(file: &Table, to: i64) -> Table {
    let mut result = Table::new();
    merge(&mut result, file);
    let names = names_below(&result, &["plugins"]);
    for name in names.iter().filter(|name| !name.contains('.')) {
        relocate(
            &mut result,
            &["plugins", name],
            &["plugins", &full_name(name)],
        );
    }
    for list in PLUGIN_LISTS {
        let names = strings(&result, &[list]);
        if !names.is_empty() {
            let names: Array = names.iter().map(|name| full_name(name)).collect();
            set(&mut result, &[list], names);
        }
    }
    match (version(file), to) {
        (..=2, 3..) => split_cri(&mut result),
        (3.., ..=2) => join_cri(&mut result),
        _ => {}
    }
    result
}

pub fn names_below(file: &Table, path: &[&str]) -> Vec<String> {
    let table = get(file, path).and_then(Item::as_table_like);
    let entries = table.into_iter().flat_map(|table| table.iter());
    entries.map(|(name, _)| name.to_owned()).collect()
}

fn full_name(plugin: &str) -> String {
    let kind = match plugin {
        _ if plugin.contains('.') => return plugin.to_owned(),
        "aufs" | "btrfs" | "devmapper" | "native" | "overlayfs" | "zfs" => "snapshotter.v1",
        "opt" | "restart" | "tracing" => "internal.v1",
        "bolt" => "metadata.v1",
        "cgroups" => "monitor.v1",
        "linux" => "runtime.v1",
        "otlp" => "tracing.processor.v1",
        "scheduler" => "gc.v1",
        "task" => "runtime.v2",
        _ if plugin.ends_with("-service") => "service.v1",
        _ => "grpc.v1",
    };
    format!("io.containerd.{kind}.{plugin}")
}

/// Paths in version 2 and in version 3, apart from those of the runtime service.
fn moved_paths() -> Vec<(Vec<&'static str>, Vec<&'static str>)> {
    let images = IMAGE_SETTINGS.iter().map(|path| {
        let new = [&["plugins", IMAGES_V2], &path[path.len() - 1..]].concat();
        ([&["plugins", CRI_V1], *path].concat(), new)
    });
    let sandbox = (
        vec!["plugins", CRI_V1, "sandbox_image"],
        vec!["plugins", IMAGES_V2, "pinned_images", "sandbox"],
    );
    let renamed = RENAMED.map(|(old, new)| (vec!["plugins", old], vec!["plugins", new]));
    images.chain([sandbox]).chain(renamed).collect()
}

fn split_cri(file: &mut Table) {
    for (old, new) in moved_paths() {
        relocate(file, &old, &new);
    }
    for name in names_below(file, &["plugins", CRI_V1]) {
        if !SERVER_SETTINGS.contains(&name.as_str()) {
            let to = ["plugins", RUNTIME_V2, &name];
            relocate(file, &["plugins", CRI_V1, &name], &to);
        }
    }
    let runtimes = ["plugins", RUNTIME_V2, "containerd", "runtimes"];
    for name in names_below(file, &runtimes) {
        let setting = |key| [&runtimes[..], &[&name, key]].concat();
        relocate(file, &setting("sandbox_mode"), &setting("sandboxer"));
    }
}

fn join_cri(file: &mut Table) {
    relocate(file, &["plugins", RUNTIME_V2], &["plugins", CRI_V1]);
    for (old, new) in moved_paths() {
        relocate(file, &new, &old);
    }
    take(file, &["plugins", IMAGES_V2]);
}

fn relocate(file: &mut Table, from: &[&str], to: &[&str]) {
    if let Some(item) = take(file, from) {
        merge_at(file, to, item);
    }
}
