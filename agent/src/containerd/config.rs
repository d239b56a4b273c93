//! Generates containerd's configuration from three layers: the host's own settings, quorate's, and the drop-ins of the cluster file.
//! They are merged here and not by containerd's `imports`, since containerd 1.x replaces whole plugin tables instead of merging them.

use super::config_versions::{
    CRI_V1, IMAGES_V2, PLUGIN_LISTS, RUNTIME_V2, convert, names_below, version,
};
use super::toml_tables::{get, leaves, merge, merge_at, set, strings, take};
use crate::host::version::parse_version;
use quorate_proto::v1::{Code, Problem};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use toml_edit::{Array, DocumentMut, Item, Table};

pub const HEADER_PREFIX: &str = "# Written by quorate";
/// Followed by the digest of the rest of the file.
const HEADER: &str = "# Written by quorate from the newest config.toml.quorate-backup and the cluster file. Content: ";
pub const CNI_ADDONS_DIR: &str = "/opt/cni/bin";
pub const CNI_DEBIAN_DIR: &str = "/usr/lib/cni";
/// The kubelet and `ctr` connect to this socket, which has two names.
const SOCKETS: [&str; 2] = [
    "/run/containerd/containerd.sock",
    "/var/run/containerd/containerd.sock",
];
/// Where the socket is set up to version 3, and from version 4.
const SOCKET_SETTINGS: [&[&str]; 2] = [
    &["grpc", "address"],
    &["plugins", "io.containerd.server.v1.grpc", "address"],
];
const RUNC: &str = "io.containerd.runc.v2";
const MIRRORS: [&str; 4] = ["plugins", CRI_V1, "registry", "mirrors"];
const CONFIG_PATH: [&str; 4] = ["plugins", CRI_V1, "registry", "config_path"];
/// The agent's copies of the settings of the registries that imported images name.
pub const FALLBACK_HOSTS: &str = "/run/quorate-agent/certs.d";
/// What containerd 2.2 reads without a `config_path`.
const DEFAULT_HOSTS: &str = "/etc/containerd/certs.d:/etc/docker/certs.d";
const TRANSFER: &str = "io.containerd.transfer.v1.local";

/// Which tables a containerd reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Generation {
    /// 1.x: configuration version 2.
    One,
    /// 2.x: configuration version 3. From 2.1 on, CNI plugins may be in several directories.
    Two { many_cni_folders: bool },
}

impl Generation {
    /// Parses the output of `containerd --version`, whose third word is the version.
    pub fn parse(text: &str) -> Option<Self> {
        Self::of(parse_version(text.split_whitespace().nth(2)?)?)
    }

    pub fn of((major, minor, _): (u32, u32, u32)) -> Option<Self> {
        match major {
            0 => None,
            1 if minor < 6 => None,
            1 => Some(Generation::One),
            2.. => Some(Generation::Two {
                many_cni_folders: major > 2 || minor >= 1,
            }),
        }
    }

    fn config_version(self) -> i64 {
        match self {
            Generation::One => 2,
            Generation::Two { .. } => 3,
        }
    }

    /// The plugin that has the runtime and CNI settings.
    fn runtime_plugin(self) -> &'static str {
        match self {
            Generation::One => CRI_V1,
            Generation::Two { .. } => RUNTIME_V2,
        }
    }

    /// Tables that this generation does not read.
    fn foreign_tables(self) -> &'static [&'static str] {
        match self {
            Generation::One => &[RUNTIME_V2, IMAGES_V2],
            Generation::Two { .. } => &[CRI_V1],
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub generation: Generation,
    pub systemd_cgroup: bool,
    /// If empty, containerd's default is used.
    pub sandbox_image: String,
    pub restrict_oom_score_adj: bool,
    /// Adds [`FALLBACK_HOSTS`], unless that would override a setting. It holds the [`default_hosts`].
    pub fallback: Option<&'static str>,
}

/// A configuration file of the host, with the files that it imports.
#[derive(Debug, Default)]
pub struct HostConfig {
    pub main: Table,
    pub imports: Vec<Import>,
    /// One of the files is not readable by everyone. It may hold registry credentials.
    pub private: bool,
}

#[derive(Debug)]
pub struct Import {
    pub pattern: String,
    pub files: Vec<Table>,
}

impl HostConfig {
    /// The main file with these imports merged in, in the given configuration version.
    fn flatten<'a>(&'a self, imports: impl IntoIterator<Item = &'a Import>, to: i64) -> Table {
        let mut merged = Table::new();
        let imported = imports.into_iter().flat_map(|import| &import.files);
        for file in std::iter::once(&self.main).chain(imported) {
            let mut file = convert(file, to);
            // containerd concatenates these lists.
            for list in PLUGIN_LISTS {
                let all = [strings(&merged, &[list]), strings(&file, &[list])].concat();
                if !all.is_empty() {
                    set(&mut file, &[list], Array::from_iter(all));
                }
            }
            merge(&mut merged, &file);
        }
        merged.remove("imports");
        merged
    }

    /// A setting by its path in version 2, whatever version the files have.
    pub fn setting(&self, path: &[&str]) -> Option<String> {
        strings(&self.flatten(&self.imports, 2), path).pop()
    }

    /// Where containerd stores images.
    pub fn root(&self) -> String {
        let root = self.setting(&["root"]);
        root.unwrap_or_else(|| "/var/lib/containerd".to_owned())
    }

    pub fn sandbox_image(&self) -> Option<String> {
        self.setting(&["plugins", CRI_V1, "sandbox_image"])
    }

    pub fn snapshotter(&self) -> Option<String> {
        self.setting(&["plugins", CRI_V1, "containerd", "snapshotter"])
    }

    /// The folders that describe mirrors, separated by colons, without [`FALLBACK_HOSTS`].
    pub fn config_path(&self) -> Option<String> {
        without_fallback(&self.setting(&CONFIG_PATH)?)
    }

    /// The folder of the programs that approve each pull of the transfer service.
    pub fn verifiers(&self) -> String {
        let folder = self.setting(&[
            "plugins",
            "io.containerd.image-verifier.v1.bindir",
            "bin_dir",
        ]);
        folder.unwrap_or_else(|| "/opt/containerd/image-verifier/bin".to_owned())
    }

    /// The registries that have mirrors in the file itself.
    pub fn mirrored_registries(&self) -> Vec<String> {
        names_below(&self.flatten(&self.imports, 2), &MIRRORS)
    }

    /// The socket, if it is not the one that the kubelet connects to.
    pub fn other_socket(&self) -> Option<String> {
        let mut sockets = SOCKET_SETTINGS.iter().filter_map(|it| self.setting(it));
        sockets.find(|socket| !SOCKETS.contains(&socket.as_str()))
    }

    pub fn restricts_oom_score_adj(&self) -> bool {
        let file = self.flatten(&self.imports, 2);
        get(&file, &["plugins", CRI_V1, "restrict_oom_score_adj"]).and_then(Item::as_bool)
            == Some(true)
    }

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
            .all(|it| leaves(it.as_table()) != leaves(&self.main))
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

/// Whether quorate generated this file and it has not been edited since. Earlier releases wrote no digest.
pub fn is_generated(content: &[u8]) -> bool {
    let text = String::from_utf8_lossy(content);
    match text.strip_prefix(HEADER).and_then(|it| it.split_once('\n')) {
        Some((recorded, body)) => recorded == digest(body),
        None => text.starts_with(HEADER_PREFIX),
    }
}

fn digest(body: &str) -> String {
    hex::encode(&Sha256::digest(body)[..8])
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
        validate_drop_in(generation, name, drop_in.as_table())?;
        merge(&mut above, drop_in.as_table());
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
    let stays = |import: &&Import| import.files.iter().all(|it| can_import(it, &complete));
    let (kept, merged): (Vec<_>, Vec<_>) = host.imports.iter().partition(stays);
    let mut file = layered(merged);
    if !kept.is_empty() {
        let patterns = kept.iter().map(|import| import.pattern.clone());
        let patterns: Array = patterns.chain(strings(&above, &["imports"])).collect();
        set(&mut file, &["imports"], patterns);
    }
    Ok(with_header(file))
}

/// What puts [`FALLBACK_HOSTS`] first in the `config_path` of this file, or takes it out.
fn fallback_settings(file: &Table, settings: &Settings) -> Table {
    let plugin = if settings.generation == Generation::One {
        CRI_V1
    } else {
        IMAGES_V2
    };
    let registry = |key| ["plugins", plugin, "registry", key];
    let local_pull = ["plugins", plugin, "use_local_image_pull"];
    let has_transfer = settings.generation
        == Generation::Two {
            many_cni_folders: true,
        };
    // containerd refuses these beside a config_path.
    let has_tls = |name: &String| {
        get(
            file,
            &[
                "plugins",
                plugin,
                "registry",
                "configs",
                name.as_str(),
                "tls",
            ],
        )
        .is_some()
    };
    let is_inline = !names_below(file, &registry("mirrors")).is_empty()
        || names_below(file, &registry("configs")).iter().any(has_tls);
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
    let (own, mut changes) = (without_fallback(&listed), Table::new());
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

fn without_fallback(folders: &str) -> Option<String> {
    let others = folders
        .split(':')
        .filter(|folder| !["", FALLBACK_HOSTS].contains(folder));
    Some(Vec::from_iter(others).join(":")).filter(|list| !list.is_empty())
}

fn with_header(file: Table) -> String {
    let body = DocumentMut::from(file).to_string();
    format!("{HEADER}{}\n{body}", digest(&body))
}

/// A generated file with only the host's own registry credentials. `None` if it has no others, or is not quorate's.
pub fn without_passwords(content: &[u8], host: &HostConfig) -> Option<String> {
    let text = std::str::from_utf8(content).ok();
    let (_, body) = text.filter(|_| is_generated(content))?.split_once('\n')?;
    let mut file = body.parse::<DocumentMut>().ok()?.into_table();
    let (before, own) = (leaves(&file), host.flatten(&host.imports, version(&file)));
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

/// Applies quorate's settings on top of the host's.
fn apply_settings(file: &mut Table, settings: &Settings) {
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
    let several = Generation::Two {
        many_cni_folders: true,
    };
    if generation == several {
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

#[cfg(test)]
mod tests;
