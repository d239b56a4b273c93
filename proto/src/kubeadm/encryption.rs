//! Reads the keys of an API server's `EncryptionConfiguration`.

use super::documents;
use serde::Deserialize;

/// The flag that names the configuration.
pub const FLAG: &str = "encryption-provider-config";
/// How each encrypted value in etcd begins. The provider, its version and the key's name follow.
pub const ENCRYPTED: &str = "k8s:enc:";

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum_macros::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Provider {
    AesCbc,
    AesGcm,
    Secretbox,
    Kms,
}

#[derive(Clone, PartialEq, Eq)]
pub struct Key {
    pub provider: Provider,
    pub name: String,
    /// In base64. It is empty for a KMS, which keeps its key to itself.
    pub secret: String,
}

#[derive(Deserialize)]
struct Configuration {
    resources: Vec<Resources>,
}

#[derive(Deserialize)]
struct Resources {
    providers: Vec<Providers>,
}

#[derive(Deserialize)]
struct Providers {
    aescbc: Option<Keys>,
    aesgcm: Option<Keys>,
    secretbox: Option<Keys>,
    kms: Option<Named>,
}

#[derive(Deserialize)]
struct Keys {
    keys: Vec<Named>,
}

#[derive(Deserialize)]
struct Named {
    name: String,
    #[serde(default)]
    secret: String,
}

/// The keys in the order of the file. `None` if it is no such configuration; the parser's error could quote a key.
pub fn keys(content: &[u8]) -> Option<Vec<Key>> {
    let documents = documents::read(std::str::from_utf8(content).ok()?).ok()?;
    let config = Configuration::deserialize(documents.first()?).ok()?;
    let listed = |keys: Option<Keys>| keys.map(|list| list.keys).unwrap_or_default();
    let mut found = Vec::new();
    for entry in config
        .resources
        .into_iter()
        .flat_map(|group| group.providers)
    {
        for (provider, keys) in [
            (Provider::AesCbc, listed(entry.aescbc)),
            (Provider::AesGcm, listed(entry.aesgcm)),
            (Provider::Secretbox, listed(entry.secretbox)),
            (Provider::Kms, Vec::from_iter(entry.kms)),
        ] {
            found.extend(keys.into_iter().map(|key| Key {
                provider,
                name: key.name,
                secret: key.secret.split_whitespace().collect(),
            }));
        }
    }
    found
        .iter()
        .all(|key| key.provider == Provider::Kms || !key.secret.is_empty())
        .then_some(found)
}
