//! Reads a release's revisions from the Secrets in which Helm 3 and 4 store them.
//!
//! Each revision that quorate creates has two labels. The digest of the chart and values shows that a release is up to date. The
//! revision's own number shows that quorate created it, because Helm copies labels to the revisions of other commands too.

use crate::deployed::objects;
use crate::kubernetes::api::{Api, conflict};
use crate::kubernetes::types::{Object, Secret};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use quorate_proto::v1::{Code, Problem};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::io::{Read, Write};

const DIGEST_LABEL: &str = "quorate.dev/digest";
const REVISION_LABEL: &str = "quorate.dev/revision";
/// The most that a chart, or what Helm makes of it, may unpack to.
pub const MAX_UNPACKED_BYTES: usize = 64 * 1024 * 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Deployed,
    Superseded,
    Failed,
    PendingInstall,
    PendingUpgrade,
    PendingRollback,
    #[default]
    Other,
}

impl Status {
    pub fn is_pending(self) -> bool {
        matches!(
            self,
            Status::PendingInstall | Status::PendingUpgrade | Status::PendingRollback
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revision {
    pub number: u64,
    pub status: Status,
    /// The digest of the chart and values. A rollback has the digest of its target.
    pub digest: String,
    /// quorate has installed or upgraded to it.
    pub is_own: bool,
    pub created: Option<Timestamp>,
}

impl From<Value> for Revision {
    fn from(secret: Value) -> Self {
        let Object { metadata } = secret.into();
        let labels = metadata.labels;
        Revision {
            number: labels.text("version").parse().unwrap_or_default(),
            status: Status::deserialize(json!(labels.text("status"))).unwrap_or_default(),
            digest: labels.text(DIGEST_LABEL).to_owned(),
            is_own: labels.get(REVISION_LABEL) == labels.get("version"),
            created: metadata.creation_timestamp,
        }
    }
}

/// The flag that makes the revision quorate's own.
pub fn labels_flag(digest: &str, number: u64) -> String {
    format!("--labels={DIGEST_LABEL}={digest},{REVISION_LABEL}={number}")
}

/// A revision as Helm stores it, or prints it after a dry run.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Rendered {
    manifest: String,
    hooks: Option<Vec<RenderedHook>>,
    info: Info,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Info {
    #[serde(deserialize_with = "crate::json::or_default")]
    first_deployed: Option<Timestamp>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RenderedHook {
    manifest: String,
    last_run: LastRun,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LastRun {
    #[serde(deserialize_with = "crate::json::or_default")]
    phase: HookPhase,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
enum HookPhase {
    Running,
    Failed,
    #[default]
    Other,
}

/// The objects of a revision. Each has a namespace, even if its kind has none.
#[derive(Default)]
pub struct Content {
    pub manifest: String,
    pub objects: Vec<Value>,
    pub hooks: Vec<Value>,
    /// The hook at which Helm has stopped.
    pub unfinished_hook: Option<Value>,
    /// When the release was installed.
    pub first_deployed: Option<Timestamp>,
}

impl Content {
    pub fn of(rendered: Rendered, namespace: &str) -> Self {
        let mut content = Content {
            objects: objects::read_in(&rendered.manifest, namespace),
            manifest: rendered.manifest,
            first_deployed: rendered.info.first_deployed,
            ..Content::default()
        };
        for hook in rendered.hooks.into_iter().flatten() {
            let objects = objects::read_in(&hook.manifest, namespace);
            if hook.last_run.phase != HookPhase::Other {
                content.unfinished_hook = objects.first().cloned();
            }
            content.hooks.extend(objects);
        }
        content
    }
}

#[derive(Clone, Copy)]
pub struct Revisions<'a> {
    pub release: &'a str,
    pub namespace: &'a str,
}

impl Revisions<'_> {
    fn path(self, number: u64) -> String {
        let Revisions { release, namespace } = self;
        format!("/api/v1/namespaces/{namespace}/secrets/sh.helm.release.v1.{release}.v{number}")
    }

    /// Oldest first.
    pub async fn list(self, api: &mut Api) -> Result<Vec<Revision>, Problem> {
        let Revisions { release, namespace } = self;
        let path = format!(
            "/api/v1/namespaces/{namespace}/secrets?labelSelector=owner%3Dhelm%2Cname%3D{release}"
        );
        let mut history: Vec<Revision> = api.list(&path).await?;
        history.sort_by_key(|revision| revision.number);
        Ok(history)
    }

    /// `None` if the revision does not exist.
    pub async fn content(self, api: &mut Api, number: u64) -> Result<Option<Content>, Problem> {
        let rendered = self.read(api, number).await?;
        Ok(rendered.map(|rendered| Content::of(rendered, self.namespace)))
    }

    /// Empty if the release does not exist.
    pub async fn newest_content(self, api: &mut Api) -> Result<Content, Problem> {
        let Some(newest) = self.list(api).await?.pop() else {
            return Ok(Content::default());
        };
        Ok(self.content(api, newest.number).await?.unwrap_or_default())
    }

    async fn read<T: DeserializeOwned>(
        self,
        api: &mut Api,
        number: u64,
    ) -> Result<Option<T>, Problem> {
        let path = self.path(number);
        let secret: Option<Secret> = api.get(&path).await?;
        let read =
            |secret: Secret| decode(secret.data.text("release")).ok_or_else(|| damaged(&path));
        secret.map(read).transpose()
    }

    pub async fn delete(self, api: &mut Api, number: u64) -> Result<(), Problem> {
        api.delete(&self.path(number)).await.map(drop)
    }

    /// Changes what a rollback to this revision applies.
    pub async fn replace_manifest(
        self,
        api: &mut Api,
        number: u64,
        manifest: &str,
    ) -> Result<(), Problem> {
        let release = self.edited(api, number, "/manifest", manifest).await?;
        self.patch(api, number, &json!({"data": {"release": release}}))
            .await
    }

    /// Makes the next attempt create another revision, which Helm refuses after a pending one.
    pub async fn mark_newest_failed(self, api: &mut Api) -> Result<(), Problem> {
        let Some(Revision { number, .. }) = self.list(api).await?.pop() else {
            return Ok(());
        };
        let release = self.edited(api, number, "/info/status", "failed").await?;
        let patch =
            json!({"metadata": {"labels": {"status": "failed"}}, "data": {"release": release}});
        self.patch(api, number, &patch).await
    }

    /// The revision's data with another value in one field.
    async fn edited(
        self,
        api: &mut Api,
        number: u64,
        field: &str,
        value: &str,
    ) -> Result<String, Problem> {
        let path = self.path(number);
        let mut release: Value = self
            .read(api, number)
            .await?
            .ok_or_else(|| conflict(&path))?;
        *release.pointer_mut(field).ok_or_else(|| damaged(&path))? = json!(value);
        encode(&release).ok_or_else(|| damaged(&path))
    }

    /// Makes the next upgrade start from this revision.
    pub async fn mark_deployed(self, api: &mut Api, number: u64) -> Result<(), Problem> {
        let patch = json!({"metadata": {"labels": {"status": "deployed"}}});
        self.patch(api, number, &patch).await
    }

    async fn patch(self, api: &mut Api, number: u64, patch: &Value) -> Result<(), Problem> {
        let path = self.path(number);
        let patched = api.merge(&path, patch).await?;
        patched.map(drop).ok_or_else(|| conflict(&path))
    }
}

/// Helm compresses the JSON and encodes it in base64, and the API encodes that again.
fn decode<T: DeserializeOwned>(data: &str) -> Option<T> {
    let stored = BASE64_STANDARD.decode(data).ok()?;
    let compressed = BASE64_STANDARD.decode(stored).ok()?;
    let mut json = Vec::new();
    let mut unpacked = GzDecoder::new(&compressed[..]).take(MAX_UNPACKED_BYTES as u64);
    unpacked.read_to_end(&mut json).ok()?;
    serde_json::from_slice(&json).ok()
}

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
