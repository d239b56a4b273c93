//! Generates containerd's configuration from three layers: the host's own settings, quorate's, and the drop-ins of the cluster file.
//! They are merged here and not by containerd's `imports`, since containerd 1.x replaces whole plugin tables instead of merging them.

mod fallback;
mod generation;
mod header;
mod host;
mod settings;

use super::config_versions::{CRI_V1, IMAGES_V2, RUNTIME_V2, convert, names_below, version};
use super::toml_tables::{get, leaves, merge, merge_at, set, strings, take};
use fallback::{DEFAULT_HOSTS, fallback_settings};
use header::with_header;
use host::{CONFIG_PATH, MIRRORS};
use quorate_proto::v1::{Code, Problem};
use settings::apply_settings;
use std::collections::BTreeMap;
use toml_edit::{Array, DocumentMut, Item, Table};

pub use fallback::{FALLBACK_HOSTS, default_hosts};
pub use generation::Generation;
pub use header::{HEADER_PREFIX, is_generated};
pub use host::{HostConfig, Import};
pub use settings::{CNI_ADDONS_DIR, CNI_DEBIAN_DIR, Settings};

impl HostConfig {
    /// Whether this generated configuration has settings that come neither from `host` nor from quorate itself.
    pub fn has_drop_ins(&self, host: &HostConfig, generation: Generation) -> bool {
        let with = |(systemd_cgroup, fallback)| Settings {
            fallback,
            generation,
            systemd_cgroup,
            sandbox_image: self.sandbox_image().unwrap_or_default(),
            restrict_oom_score_adj: self.restricts_oom_score_adj(),
        };
        let plain = [
            (true, None),
            (true, Some("")),
            (true, Some(DEFAULT_HOSTS)),
            (false, None),
            (false, Some("")),
            (false, Some(DEFAULT_HOSTS)),
        ]
        .map(|choice| {
            render(&with(choice), host, &BTreeMap::new())
                .ok()?
                .parse::<DocumentMut>()
                .ok()
        });
        plain
            .iter()
            .flatten()
            .all(|file| leaves(file.as_table()) != leaves(&self.main))
    }

    /// Names a setting of the host or of a drop-in that works today, and would be ignored by containerd 2.
    pub fn lost_with_version_2(&self, drop_ins: &BTreeMap<String, String>) -> Option<Problem> {
        let mut all = self.flatten(&self.imports, Generation::One.config_version());
        for drop_in in drop_ins
            .values()
            .flat_map(|text| text.parse::<DocumentMut>())
        {
            merge(&mut all, drop_in.as_table());
        }
        Some(tls_is_ignored(&registries_with_tls(&all, CRI_V1).pop()?))
    }

    /// The host's settings that quorate's override, as `key = value`, apart from those that every default file has.
    pub fn overridden_settings(&self, generation: Generation) -> Vec<String> {
        let mut file = self.flatten(&self.imports, generation.config_version());
        let before = leaves(&file);
        let settings = Settings {
            generation,
            systemd_cgroup: true,
            sandbox_image: String::new(),
            restrict_oom_score_adj: false,
            fallback: None,
        };
        apply_settings(&mut file, &settings);
        let after = leaves(&file);
        let folders = strings(&file, &["plugins", RUNTIME_V2, "cni", "bin_dirs"]);
        let lost = before.iter().filter_map(|(path, value)| {
            let key = path.last()?.as_str();
            let watched = ["bin_dir", "conf_dir", "runtime_type"].contains(&key);
            let usual = ["", CNI_DEBIAN_DIR].contains(&value.as_str()) || folders.contains(value);
            (watched && !usual && after.get(path) != Some(value))
                .then(|| format!("{key} = {value:?}"))
        });
        lost.collect()
    }
}

/// The whole file. An import of the host stays an import unless containerd would let it undo the result; then it is merged in.
pub fn render(
    settings: &Settings,
    host: &HostConfig,
    drop_ins: &BTreeMap<String, String>,
) -> Result<String, Problem> {
    let generation = settings.generation;
    let mut above = Table::new();
    for (name, text) in drop_ins {
        let drop_in = text
            .parse::<DocumentMut>()
            .map_err(|error| refused(name, format!("it is not valid TOML: {}", error.message())))?;
        if generation != Generation::One
            && let Some(registry) = registries_with_tls(drop_in.as_table(), CRI_V1).pop()
        {
            return Err(tls_is_ignored(&registry).at(name));
        }
        let drop_in = for_generation(drop_in.into_table(), generation);
        validate_drop_in(generation, name, &drop_in)?;
        merge(&mut above, &drop_in);
    }
    // Version 4 has the same CRI tables as version 3.
    let file_version = match generation {
        Generation::One => generation.config_version(),
        Generation::Two { .. } => generation.config_version().max(version(&host.main)),
    };
    let mut all = host.flatten(&host.imports, file_version);
    merge(&mut all, &above);
    let fallback = fallback_settings(&all, settings);
    let layered = |imports: Vec<&Import>| {
        let mut file = host.flatten(imports, file_version);
        apply_settings(&mut file, settings);
        let cni = |key| ["plugins", RUNTIME_V2, "cni", key];
        // containerd refuses to have both.
        if !strings(&above, &cni("bin_dir")).is_empty() {
            take(&mut file, &cni("bin_dirs"));
        }
        merge(&mut file, &above);
        merge(&mut file, &fallback);
        // containerd 2.2.0 and 2.2.1 have a default for config_path, and then refuse mirrors.
        let registry = |key| ["plugins", IMAGES_V2, "registry", key];
        if !names_below(&file, &registry("mirrors")).is_empty()
            && strings(&file, &registry("config_path")).is_empty()
        {
            set(&mut file, &registry("config_path"), "");
        }
        set(&mut file, &["version"], file_version);
        file
    };
    let complete = layered(host.imports.iter().collect());
    validate_mirrors(&complete)?;
    let stays = |import: &&Import| import.files.iter().all(|file| can_import(file, &complete));
    let (kept, merged): (Vec<_>, Vec<_>) = host.imports.iter().partition(stays);
    let mut file = layered(merged);
    if !kept.is_empty() {
        let patterns = kept.iter().map(|import| import.pattern.clone());
        let patterns: Array = patterns.chain(strings(&above, &["imports"])).collect();
        set(&mut file, &["imports"], patterns);
    }
    Ok(with_header(file))
}

/// A generated file with only the host's own registry credentials. `None` if it has no others, or is not quorate's.
pub fn without_passwords(content: &[u8], host: &HostConfig) -> Option<String> {
    let text = std::str::from_utf8(content).ok();
    let (_, body) = text.filter(|_| is_generated(content))?.split_once('\n')?;
    let mut file = body.parse::<DocumentMut>().ok()?.into_table();
    let before = leaves(&file);
    let own = host.flatten(&host.imports, version(&file));
    for plugin in [CRI_V1, IMAGES_V2] {
        let configs = ["plugins", plugin, "registry", "configs"];
        take(&mut file, &configs);
        if let Some(own) = get(&own, &configs) {
            merge_at(&mut file, &configs, own.clone());
        }
    }
    (leaves(&file) != before).then(|| with_header(file))
}

/// Whether containerd can import this file over the complete configuration without changing it.
fn can_import(import: &Table, complete: &Table) -> bool {
    let ours = version(complete);
    let replaces_tables = ours == 2 && import.contains_key("plugins");
    let complete = leaves(complete);
    let same = |(path, value): (&Vec<String>, &String)| {
        value.is_empty() || complete.get(path) == Some(value)
    };
    !replaces_tables && leaves(import).iter().all(same)
}

fn validate_mirrors(file: &Table) -> Result<(), Problem> {
    let file = convert(file, 2);
    if strings(&file, &CONFIG_PATH).is_empty() || names_below(&file, &MIRRORS).is_empty() {
        return Ok(());
    }
    Err(Problem::new(
        Code::ContainerdConfig,
        "containerd does not accept registry.mirrors together with registry.config_path",
    )
    .because("the host's configuration and the drop-ins of the cluster file together set both")
    .next("remove one of them, or set config_path = \"\" in the drop-in that has the mirrors"))
}

fn refused(name: &str, reason: String) -> Problem {
    Problem::new(
        Code::ContainerdDropIn,
        format!("a containerd drop-in cannot be used: {reason}"),
    )
    .at(name)
    .next("correct it in the cluster file and apply again")
}

/// The registries that have a `tls` table under this plugin.
fn registries_with_tls(file: &Table, plugin: &str) -> Vec<String> {
    let configs = ["plugins", plugin, "registry", "configs"];
    let mut names = names_below(file, &configs);
    names.retain(|name| get(file, &[&configs[..], &[name, "tls"]].concat()).is_some());
    names
}

fn tls_is_ignored(registry: &str) -> Problem {
    Problem::new(
        Code::ContainerdConfig,
        format!("containerd 2 ignores registry.configs.{registry:?}.tls, so pulls from that registry would fail"),
    )
    .next("remove that table, and give the registry's CA under registries in the cluster file, or put the settings into its hosts.toml")
}

/// Converts a drop-in for containerd 1, because a cluster's newer nodes may have containerd 2.
fn for_generation(drop_in: Table, generation: Generation) -> Table {
    let declared = drop_in.get("version").map(Item::as_integer);
    if generation == Generation::One || declared.is_some_and(|version| version != Some(2)) {
        return drop_in;
    }
    let mut converted = convert(&drop_in, generation.config_version());
    converted.remove("version");
    if names_below(&converted, &["plugins", CRI_V1]).is_empty() {
        take(&mut converted, &["plugins", CRI_V1]);
    }
    converted
}

fn validate_drop_in(generation: Generation, name: &str, drop_in: &Table) -> Result<(), Problem> {
    let ours = generation.config_version();
    if let Some(version) = drop_in.get("version")
        && version.as_integer() != Some(ours)
    {
        let version = version.to_string();
        return Err(refused(
            name,
            format!(
                "it has version {}, but this containerd reads version {ours}",
                version.trim()
            ),
        ));
    }
    let plugins = drop_in.get("plugins").and_then(Item::as_table_like);
    let foreign = generation
        .foreign_tables()
        .iter()
        .find(|table| plugins.is_some_and(|plugins| plugins.contains_key(table)));
    match foreign {
        Some(table) => Err(refused(
            name,
            format!("this containerd does not read the table plugins.{table:?}"),
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
