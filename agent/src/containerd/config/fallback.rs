//! The settings that make containerd ask the agent for an image that no registry provides.

use super::settings::Settings;
use crate::containerd::config_versions::names_below;
use crate::containerd::toml_tables::{get, leaves, set, strings};
use crate::host::version::parse_version;
use toml_edit::{Item, Table};

/// The agent's copies of the settings of the registries that imported images name.
pub const FALLBACK_HOSTS: &str = "/run/quorate-agent/certs.d";
/// What containerd 2.2 reads without a `config_path`.
pub(super) const DEFAULT_HOSTS: &str = "/etc/containerd/certs.d:/etc/docker/certs.d";
pub(super) const TRANSFER: &str = "io.containerd.transfer.v1.local";

/// What puts [`FALLBACK_HOSTS`] first in the `config_path` of this file, or takes it out.
pub(super) fn fallback_settings(file: &Table, settings: &Settings) -> Table {
    let plugin = settings.generation.images_plugin();
    let registry = |key| ["plugins", plugin, "registry", key];
    let local_pull = ["plugins", plugin, "use_local_image_pull"];
    let has_transfer = settings.generation.is_2_1_or_later();
    // containerd refuses these beside a config_path.
    let is_inline = !names_below(file, &registry("mirrors")).is_empty()
        || !super::registries_with_tls(file, plugin).is_empty();
    // The transfer service reads only one folder, and local pulls ignore its settings.
    let transfer = get(file, &["plugins", TRANSFER])
        .and_then(Item::as_table_like)
        .map(leaves);
    let is_tuned =
        transfer
            .unwrap_or_default()
            .iter()
            .any(|(key, value)| match key.concat().as_str() {
                "max_concurrent_downloads" | "max_concurrent_uploaded_layers" => value != "3",
                "max_concurrent_unpacks" => value != "1",
                _ => !["", "0", "false"].contains(&value.as_str()),
            });
    let needs_transfer =
        has_transfer && is_tuned && get(file, &local_pull).and_then(Item::as_bool) != Some(true);
    let listed = strings(file, &registry("config_path")).concat();
    let own = without_fallback(&listed);
    let mut changes = Table::new();
    if settings.fallback.is_some() && !is_inline && !needs_transfer {
        let own = own
            .as_deref()
            .or(settings.fallback.filter(|folders| !folders.is_empty()));
        let folders = Vec::from_iter([FALLBACK_HOSTS].into_iter().chain(own));
        set(&mut changes, &registry("config_path"), folders.join(":"));
        if has_transfer {
            set(&mut changes, &local_pull, true);
        }
    } else if listed.contains(FALLBACK_HOSTS) {
        set(
            &mut changes,
            &registry("config_path"),
            own.unwrap_or_default(),
        );
    }
    changes
}

/// The folders that containerd reads without a `config_path`, by the output of `containerd --version`.
pub fn default_hosts(text: &str) -> &'static str {
    let version = text.split_whitespace().nth(2).and_then(parse_version);
    if version >= Some((2, 2, 0)) {
        DEFAULT_HOSTS
    } else {
        ""
    }
}

pub(super) fn without_fallback(folders: &str) -> Option<String> {
    let others = folders
        .split(':')
        .filter(|folder| !["", FALLBACK_HOSTS].contains(folder));
    Some(Vec::from_iter(others).join(":")).filter(|list| !list.is_empty())
}
