//! The API servers' encryption configuration. Its providers are a [`bundle`] with one key each, and one for Secrets in clear.

use crate::host::{bundle, files};
use crate::paths::Paths;
use crate::state::snapshot_store::SnapshotStore;
use crate::yaml;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::kubeadm::security::ENCRYPTION_CONFIG;
use quorate_proto::v1::{Code, KeyStage, Problem};
use serde_json::{Value, json};
use std::path::Path;
use zeroize::Zeroizing;

/// The name of [`ENCRYPTION_CONFIG`] in the pki directory.
pub const FILE: &str = "quorate-encryption.json";

/// A provider with a new key.
pub fn provider(name: &str) -> Value {
    let secret = STANDARD.encode(rand::random::<[u8; 32]>());
    json!({"secretbox": {"keys": [{"name": name, "secret": secret}]}})
}

/// Without a provider, the configuration encrypts nothing. API servers that lack it can then read what the others write.
pub fn create(folder: &Path, provider: Option<Value>) -> Result<(), Problem> {
    write(
        folder,
        provider
            .into_iter()
            .chain([json!({"identity": {}})])
            .collect(),
    )
}

/// An old key is never retired, because snapshots need it.
pub fn advance(folder: &Path, new: &Value, stage: KeyStage) -> Result<(), Problem> {
    match stage == KeyStage::Retire {
        true => Ok(()),
        false => write(folder, bundle::at_stage(&providers(folder)?, new, stage)?),
    }
}

/// How the values in etcd begin that the key in use has encrypted. `None` if no key is in use.
pub fn prefix(folder: &Path) -> Result<Option<String>, Problem> {
    let providers = providers(folder)?;
    let name = providers
        .first()
        .and_then(|it| it["secretbox"]["keys"][0]["name"].as_str());
    Ok(name.map(|name| format!("k8s:enc:secretbox:v1:{name}:")))
}

/// Copies the keys to the directory of the cluster's snapshots, whose Secrets cannot be read without them.
pub fn keep_for_snapshots(paths: &Paths, cluster_id: &str) -> Result<(), Problem> {
    let Some(config) = files::read_optional(&paths.pki().join(FILE))?.map(Zeroizing::new) else {
        return Ok(());
    };
    let store = SnapshotStore::open(paths, cluster_id)?;
    files::write_atomic(&store.folder().join(FILE), &config, 0o600)
}

/// Whether this node's API server has the configuration.
pub fn is_used(paths: &Paths) -> bool {
    let manifest = paths.manifest("kube-apiserver.yaml");
    files::read_text(&manifest).is_ok_and(|it| it.contains(ENCRYPTION_CONFIG))
}

/// Whether this node's API server waits for its first key.
pub fn awaits_key(paths: &Paths) -> bool {
    matches!(prefix(&paths.pki()), Ok(None)) && is_used(paths)
}

fn providers(folder: &Path) -> Result<Vec<Value>, Problem> {
    let bytes = Zeroizing::new(files::read(&folder.join(FILE))?);
    // A file that is no JSON is refused like any other edit.
    let config: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let resources = yaml::list(&config["resources"]);
    match (resources, config["resources"][0]["providers"].as_array()) {
        (Ok([only]), Some(providers)) if only["resources"] == json!(["secrets"]) => {
            Ok(providers.clone())
        }
        _ => Err(Problem::new(
            Code::RefusedKeys,
            "the encryption configuration is not as quorate wrote it",
        )
        .at(ENCRYPTION_CONFIG)
        .next("undo the edit, or copy the file from another control plane")),
    }
}

fn write(folder: &Path, providers: Vec<Value>) -> Result<(), Problem> {
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": providers}],
    });
    files::write_json(&folder.join(FILE), &config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{mode, temp_paths, write_private};

    #[test]
    fn the_kept_keys_outlast_a_repeated_reset() {
        let (_root, paths) = temp_paths();
        write_private(&paths, ENCRYPTION_CONFIG, "keys");
        for _ in 0..2 {
            keep_for_snapshots(&paths, "id").unwrap();
            files::remove(&paths.at(ENCRYPTION_CONFIG)).unwrap();
        }
        let kept = paths.at(&quorate_proto::kubeadm::security::kept_keys("id"));
        assert_eq!(files::read_text(&kept).unwrap(), "keys");
        assert_eq!(mode(&kept), 0o600);
    }

    #[test]
    fn a_key_encrypts_only_once_it_signs_and_old_ones_stay() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        create(folder, None).unwrap();
        for (name, before) in [("a", None), ("b", Some("k8s:enc:secretbox:v1:a:"))] {
            let new = provider(name);
            advance(folder, &new, KeyStage::Trust).unwrap();
            assert_eq!(prefix(folder).unwrap().as_deref(), before);
            advance(folder, &new, KeyStage::Sign).unwrap();
            advance(folder, &new, KeyStage::Retire).unwrap();
            assert_eq!(providers(folder).unwrap()[0], new);
        }
        assert_eq!(providers(folder).unwrap().len(), 3);
        assert!(ENCRYPTION_CONFIG.ends_with(FILE));
    }
}
