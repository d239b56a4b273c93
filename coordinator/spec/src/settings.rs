//! The settings of a cluster file that only an update carries to running nodes, as flat maps that can be compared (pure).
//!
//! Their names and digests are stored with the cluster, so both have to stay the same from release to release.

use super::Spec;
use super::kubeadm::managed::is_managed;
use quorate_planner::model::Publishing;
use quorate_proto::kubeadm::documents::{Kind, parse};
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// The digest of each setting's value, by the setting's name.
pub type Settings = BTreeMap<String, String>;

/// Fields that only steer a join and leave nothing on the node.
const TRANSIENT: [&str; 6] = [
    "apiVersion",
    "kind",
    "timeouts",
    "nodeRegistration.ignorePreflightErrors",
    "nodeRegistration.imagePullPolicy",
    "nodeRegistration.imagePullSerial",
];

/// The version of the API servers, or of a standalone etcd.
pub const VERSION: &str = "version";
pub const KUBELET_VERSION: &str = "version.kubelet";
pub const PROXY: &str = "proxy";
const CONTAINERD_VERSION: &str = "kubernetes.containerd.version";
const PLUGINS: &str = "ClusterConfiguration.apiServer.extraArgs.enable-admission-plugins";
const ALWAYS_PULL: &str = "AlwaysPullImages";
/// These prefixes are followed by a file's path.
pub const MEMBER_FILES: &str = "files.members:";
pub const WORKER_FILES: &str = "files.workers:";
/// A longer value is cut off in a plan.
const MAX_SHOWN_CHARS: usize = 120;

/// The versions, which are kept as they are written, and the files.
pub fn of_release(spec: &Spec) -> Settings {
    let versions = [VERSION, KUBELET_VERSION];
    let mut settings =
        Settings::from(versions.map(|it| (it.to_owned(), spec.cluster.version.clone())));
    for file in &spec.files {
        let roles = [(MEMBER_FILES, file.members), (WORKER_FILES, file.workers)];
        for (prefix, _) in roles.iter().filter(|it| it.1) {
            settings.insert(
                format!("{prefix}{}", file.path),
                digest(&(file.mode, &file.content)),
            );
        }
    }
    settings
}

/// One line for each setting that differs. It leaves out the values that may be secret.
pub fn diff(old: &Spec, new: &Spec) -> Vec<String> {
    let values = |spec: &Spec| {
        let mut values = flattened(&spec.cluster.kubeadm_documents, shown);
        values.insert(VERSION.to_owned(), spec.cluster.version.clone());
        values.insert(
            CONTAINERD_VERSION.to_owned(),
            spec.cluster.containerd_version.clone(),
        );
        values.insert("install.hold".to_owned(), spec.hold.to_string());
        values.extend(of_containerd(spec, super::kubeadm::text));
        values.retain(|name, it| {
            !it.is_empty() && !name.contains("oken") && !name.contains("extraEnvs")
        });
        values
    };
    let digests = |spec: &Spec| {
        let mut all = of_documents(&spec.cluster.kubeadm_documents);
        all.extend(of_install(spec));
        all.insert(VERSION.to_owned(), spec.cluster.version.clone());
        all.extend(
            spec.backups
                .iter()
                .map(|it| ("backups".to_owned(), digest(it))),
        );
        let publishes = (spec.publishing == Publishing::All).then_some("loadBalancer.services");
        all.extend(publishes.map(|name| (name.to_owned(), String::new())));
        let ingress = spec.has_traefik.then_some(&spec.ingress);
        all.extend(ingress.map(|it| ("ingress".to_owned(), digest(it))));
        all.extend(spec.https.iter().map(|it| ("https".to_owned(), digest(it))));
        let local = spec.local_volumes.iter();
        all.extend(local.map(|it| ("storage.local".to_owned(), digest(it))));
        let volume_backups = spec.volume_backups.iter();
        all.extend(volume_backups.map(|it| ("backups.volumes".to_owned(), digest(it))));
        all.extend(
            spec.files
                .iter()
                .map(|it| (format!("file {}", it.path), digest(it))),
        );
        all
    };
    let before = digests(old);
    let after = digests(new);
    let old_values = values(old);
    let new_values = values(new);
    let line = |name: &str| match (old_values.get(name), new_values.get(name)) {
        (None, None) if !before.contains_key(name) => format!("{name}: added"),
        (None, None) if !after.contains_key(name) => format!("{name}: removed"),
        (None, None) => format!("{name}: changed"),
        (old, new) => {
            let [old, new] = [old, new].map(|it| it.map_or("(unset)", String::as_str));
            format!("{name}: {old} -> {new}")
        }
    };
    differences(&before, &after).into_iter().map(line).collect()
}

/// An argument is shown as its value alone.
fn shown(value: &Value) -> String {
    let value = match value.as_array().map(Vec::as_slice) {
        Some([only]) => only.get("value").unwrap_or(value),
        Some(_) | None => value,
    };
    let text = super::kubeadm::text(value);
    match text.char_indices().nth(MAX_SHOWN_CHARS) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text,
    }
}

/// What the install step applies.
pub fn of_install(spec: &Spec) -> Settings {
    let mut settings = Settings::from([
        ("install.apt".to_owned(), digest(&spec.apt)),
        ("install.hold".to_owned(), digest(&spec.hold)),
    ]);
    settings.extend(
        spec.access
            .proxy
            .iter()
            .map(|it| (PROXY.to_owned(), digest(it))),
    );
    let registries = spec.access.registries.iter();
    settings.extend(registries.map(|(host, it)| (format!("registries.{host}"), digest(it))));
    // With this plugin, containerd does without the agent's fallback, so the workers change too.
    let documents = &spec.cluster.kubeadm_documents;
    if documents.iter().any(|text| text.contains(ALWAYS_PULL))
        && flattened(documents, Value::to_string)
            .get(PLUGINS)
            .is_some_and(|plugins| plugins.contains(ALWAYS_PULL))
    {
        settings.insert(
            format!("kubernetes.containerd.{ALWAYS_PULL}"),
            digest(&true),
        );
    }
    let version = &spec.cluster.containerd_version;
    if !version.is_empty() {
        settings.insert(CONTAINERD_VERSION.to_owned(), digest(version));
    }
    if let Some(it) = &spec.containerd {
        for (name, text) in &it.drop_ins {
            let name = format!("kubernetes.containerd.dropIns.{name}");
            settings.insert(name, digest(text));
        }
    }
    settings.extend(of_containerd(spec, digest));
    settings
}

fn of_containerd(spec: &Spec, render: fn(&Value) -> String) -> Settings {
    let fields = spec.containerd.iter().flat_map(|own| {
        [
            ("sandboxImage", Value::from(own.sandbox_image.as_str())),
            ("systemdCgroup", own.systemd_cgroup.into()),
            ("restrictOomScoreAdj", own.restrict_oom_score_adj.into()),
        ]
    });
    fields
        .map(|(name, value)| (format!("kubernetes.containerd.{name}"), render(&value)))
        .collect()
}

/// What kubeadm applies, under names such as `ClusterConfiguration.apiServer.extraArgs.v`. Comments, the order of fields and the
/// split into files make no difference.
pub fn of_documents(texts: &[String]) -> Settings {
    flattened(texts, digest)
}

fn flattened(texts: &[String], render: fn(&Value) -> String) -> Settings {
    let mut settings = Settings::new();
    // Documents are checked before they are stored.
    for (kind, document) in parse(texts).unwrap_or_default() {
        flatten(kind, "", &document, render, &mut settings);
    }
    settings
}

/// Later documents override earlier ones as they do when the agent merges them.
fn flatten(
    kind: Kind,
    field: &str,
    value: &Value,
    render: fn(&Value) -> String,
    settings: &mut Settings,
) {
    if TRANSIENT.contains(&field) || is_managed(kind, field) {
        return;
    }
    let below = |name: &str| format!("{field}.{name}").trim_start_matches('.').to_owned();
    let mut set = |field: &str, value: String| {
        if !is_managed(kind, field) {
            settings.insert(format!("{}.{field}", kind.name()), value);
        }
    };
    let last = field.rsplit('.').next().unwrap_or_default();
    match (value, last) {
        (Value::Null, _) => {}
        (Value::Object(map), _) => {
            for (name, value) in map {
                flatten(kind, &below(name), value, render, settings);
            }
        }
        (Value::Array(list), "extraArgs" | "kubeletExtraArgs" | "extraEnvs" | "certSANs") => {
            let mut by_name: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
            for item in list {
                let name = item.as_str().or(item["name"].as_str()).unwrap_or_default();
                by_name.entry(name).or_default().push(item);
            }
            for (name, items) in by_name {
                set(&below(name), render(&items.into_iter().cloned().collect()));
            }
        }
        _ => set(field, render(value)),
    }
}

/// The names of the settings that were added, changed or removed.
pub fn differences<'a>(old: &'a Settings, new: &'a Settings) -> BTreeSet<&'a str> {
    let names = old.keys().chain(new.keys());
    let changed = names.filter(|name| old.get(*name) != new.get(*name));
    changed.map(String::as_str).collect()
}

pub fn is_true(settings: &Settings, name: &str) -> bool {
    settings.get(name) == Some(&digest(&true))
}

pub fn digest<T: Serialize>(value: &T) -> String {
    let bytes = serde_json::to_vec(value).unwrap_or_default();
    hex::encode(&Sha256::digest(bytes)[..8])
}
