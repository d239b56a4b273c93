//! The settings of a cluster file that are applied only once, as flat maps that can be compared (pure).
//!
//! Their names and digests are stored with the cluster, so both have to stay the same from release to release.

use super::Spec;
use super::kubeadm::managed::is_managed;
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

/// What the install step applies.
pub fn of_install(spec: &Spec) -> Settings {
    let mut settings = Settings::from([
        ("install.apt".to_owned(), digest(&spec.apt)),
        ("install.hold".to_owned(), digest(&spec.hold)),
    ]);
    if let Some(it) = &spec.containerd {
        let drop_ins = it.drop_ins.iter();
        let drop_ins = drop_ins.map(|(name, text)| (format!("dropIns.{name}"), digest(text)));
        let fields = [
            ("sandboxImage", digest(&it.sandbox_image)),
            ("systemdCgroup", digest(&it.systemd_cgroup)),
            ("restrictOomScoreAdj", digest(&it.restrict_oom_score_adj)),
        ];
        let fields = fields.map(|(name, value)| (name.to_owned(), value));
        let all = drop_ins.chain(fields);
        settings.extend(all.map(|(name, value)| (format!("kubernetes.containerd.{name}"), value)));
    }
    settings
}

/// What kubeadm applies, under names such as `ClusterConfiguration.apiServer.extraArgs.v`. Comments, the order of fields and the
/// split into files make no difference.
pub fn of_documents(texts: &[String]) -> Settings {
    let mut settings = Settings::new();
    // Documents are checked before they are stored.
    for (kind, document) in parse(texts).unwrap_or_default() {
        flatten(kind, "", &document, &mut settings);
    }
    settings
}

/// Later documents override earlier ones as they do when the agent merges them.
fn flatten(kind: Kind, field: &str, value: &Value, settings: &mut Settings) {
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
                flatten(kind, &below(name), value, settings);
            }
        }
        (Value::Array(list), "extraArgs" | "kubeletExtraArgs" | "extraEnvs" | "certSANs") => {
            let mut by_name: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
            for item in list {
                let name = item.as_str().or(item["name"].as_str()).unwrap_or_default();
                by_name.entry(name).or_default().push(item);
            }
            for (name, items) in by_name {
                set(&below(name), digest(&items));
            }
        }
        _ => set(field, digest(value)),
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

fn digest(value: &impl Serialize) -> String {
    let bytes = serde_json::to_vec(value).unwrap_or_default();
    hex::encode(&Sha256::digest(bytes)[..8])
}
