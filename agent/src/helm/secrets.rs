//! Reads and edits the Secrets in which Helm 3 and 4 store the revisions of a release.

use super::rendered;
use super::revisions::{Content, Edit, MAX_UNPACKED_BYTES, Revision, Revisions};
use crate::kubernetes::calls::conflict;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use k8s_openapi::api::core::v1::Secret;
use quorate_proto::v1::{Code, Problem};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::io::{Read, Write};

/// The key of a Secret's data that holds the revision.
const KEY: &str = "release";

/// Oldest first.
pub async fn history(client: &Client, of: Revisions<'_>) -> Result<Vec<Revision>, Problem> {
    let secrets = Api::<Slim<Secret>>::namespaced(client.clone(), of.namespace);
    let selected = everything().labels(&format!("owner=helm,name={}", of.release));
    let mut history = Vec::new();
    for secret in secrets.list_all(&selected).await? {
        let revision = Revision::read(
            secret.labels(),
            secret.metadata.creation_timestamp.timestamp(),
        );
        history.push(revision.ok_or_else(|| damaged(&secrets.path(secret.name())))?);
    }
    history.sort_by_key(|revision| revision.number);
    Ok(history)
}

/// `None` if the revision does not exist.
pub async fn content(
    paths: &Paths,
    client: &Client,
    of: Revisions<'_>,
    number: u64,
) -> Result<Option<Content>, Problem> {
    match Record::new(client, of, number).read().await? {
        Some(stored) => rendered::content(paths, stored, of.namespace)
            .await
            .map(Some),
        None => Ok(None),
    }
}

pub async fn edit(
    client: &Client,
    of: Revisions<'_>,
    number: u64,
    edit: Edit<'_>,
) -> Result<(), Problem> {
    let record = Record::new(client, of, number);
    let Record { secrets, name } = &record;
    let patch = match edit {
        Edit::Delete => {
            let deleted = secrets
                .delete_if_present(name, &DeleteParams::default())
                .await;
            return deleted.map(drop);
        }
        Edit::MarkDeployed => json!({"metadata": {"labels": {"status": "deployed"}}}),
        Edit::MarkFailed => {
            let data = record.data_with("/info/status", "failed").await?;
            json!({"metadata": {"labels": {"status": "failed"}}, "data": {KEY: data}})
        }
        Edit::ReplaceManifest(manifest) => {
            let data = record.data_with("/manifest", manifest).await?;
            json!({"data": {KEY: data}})
        }
    };
    let patched = secrets.merge(name, &patch).await?;
    patched.map(drop).ok_or_else(|| conflict(&record.path()))
}

/// Does nothing if the release does not exist.
pub async fn mark_newest_failed(client: &Client, of: Revisions<'_>) -> Result<(), Problem> {
    match history(client, of).await?.pop() {
        Some(newest) => edit(client, of, newest.number, Edit::MarkFailed).await,
        None => Ok(()),
    }
}

/// The Secret of one revision.
struct Record {
    secrets: Api<Secret>,
    name: String,
}

impl Record {
    fn new(client: &Client, of: Revisions<'_>, number: u64) -> Self {
        Record {
            secrets: Api::namespaced(client.clone(), of.namespace),
            name: format!("sh.helm.release.v1.{}.v{number}", of.release),
        }
    }

    fn path(&self) -> String {
        self.secrets.path(&self.name)
    }

    async fn read<T: DeserializeOwned>(&self) -> Result<Option<T>, Problem> {
        let secret = self.secrets.find(&self.name).await?;
        let read = |secret| decode(secret).ok_or_else(|| damaged(&self.path()));
        secret.map(read).transpose()
    }

    /// The revision's data with another value in one field.
    async fn data_with(&self, field: &str, value: &str) -> Result<String, Problem> {
        let path = self.path();
        let mut release: Value = self.read().await?.ok_or_else(|| conflict(&path))?;
        *release.pointer_mut(field).ok_or_else(|| damaged(&path))? = json!(value);
        encode(&release).ok_or_else(|| damaged(&path))
    }
}

/// Helm compresses the JSON and encodes it in base64.
fn decode<T: DeserializeOwned>(secret: Secret) -> Option<T> {
    let stored = secret.data?.remove(KEY)?;
    let compressed = BASE64_STANDARD.decode(stored.0).ok()?;
    let mut json = Vec::new();
    let mut unpacked = GzDecoder::new(&compressed[..]).take(MAX_UNPACKED_BYTES as u64);
    unpacked.read_to_end(&mut json).ok()?;
    serde_json::from_slice(&json).ok()
}

/// A patch has the data in base64 once more.
fn encode(release: &Value) -> Option<String> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(release.to_string().as_bytes()).ok()?;
    let stored = BASE64_STANDARD.encode(encoder.finish().ok()?);
    Some(BASE64_STANDARD.encode(stored))
}

fn damaged(path: &str) -> Problem {
    Problem::new(
        Code::ManifestsRefused,
        "Helm's record of the release cannot be read",
    )
    .at(path)
    .next("delete that Secret, and apply again")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;

    const APP: Revisions<'_> = Revisions {
        release: "app",
        namespace: "a",
    };
    const PATH: &str = "/api/v1/namespaces/a/secrets/sh.helm.release.v1.app.v1";

    fn put(api: &FakeApi, version: &str, status: &str, release: &Value) {
        let labels = json!({"owner": "helm", "name": "app", "version": version, "status": status});
        let data = json!({KEY: encode(release)});
        api.put(PATH, json!({"metadata": {"labels": labels}, "data": data}));
    }

    #[tokio::test]
    async fn a_revision_whose_labels_do_not_parse_is_an_error() {
        let api = FakeApi::start().await;
        for (version, status, expected) in [
            ("1", "deployed", Ok(1)),
            ("1", "uninstalling", Ok(1)),
            ("one", "deployed", Err(damaged(PATH))),
            ("1", "", Err(damaged(PATH))),
        ] {
            put(&api, version, status, &json!({}));
            let count = history(&api.kube(), APP).await.map(|it| it.len());
            assert_eq!(count, expected, "{version} {status}");
        }
    }

    #[tokio::test]
    async fn a_record_that_does_not_parse_is_no_empty_release() {
        let api = FakeApi::start().await;
        let claim = "{kind: PersistentVolumeClaim, metadata: {name: data}}";
        for (release, expected) in [
            (json!({"info": {"first_deployed": ""}}), Some(0)),
            (json!({"info": {}, "manifest": claim}), Some(1)),
            (json!({}), None),
            (json!({"info": {"first_deployed": "yesterday"}}), None),
            (json!({"info": {}, "hooks": [{}]}), None),
        ] {
            put(&api, "1", "deployed", &release);
            let read = content(&api.paths, &api.kube(), APP, 1).await;
            let count = read.ok().map(|it| it.unwrap().objects.len());
            assert_eq!(count, expected, "{release}");
        }
    }
}
