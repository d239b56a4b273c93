//! What Helm 3 and 4 record of a release's revisions. Pure.
//!
//! Each revision that quorate creates has two labels. The digest of the chart and values shows that a release is up to date. The
//! revision's own number shows that quorate created it, because Helm copies labels to the revisions of other commands too.

use jiff::Timestamp;
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const DIGEST_LABEL: &str = "quorate.dev/digest";
const REVISION_LABEL: &str = "quorate.dev/revision";
/// The most that a chart, or what Helm makes of it, may unpack to.
pub const MAX_UNPACKED_BYTES: usize = 64 * 1024 * 1024;

pub type Labels = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Deployed,
    Superseded,
    Failed,
    PendingInstall,
    PendingUpgrade,
    PendingRollback,
    Uninstalling,
    Uninstalled,
    Unknown,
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

impl Revision {
    /// `None` if the labels of its Secret lack Helm's number or status.
    pub fn read(labels: &Labels, created: Option<Timestamp>) -> Option<Self> {
        let number = labels.get("version")?;
        Some(Revision {
            number: number.parse().ok()?,
            status: Status::deserialize(json!(labels.get("status")?)).ok()?,
            digest: labels.get(DIGEST_LABEL).cloned().unwrap_or_default(),
            is_own: labels.get(REVISION_LABEL) == Some(number),
            created,
        })
    }
}

/// The labels that make a revision quorate's own.
pub fn own_labels(digest: &str, number: u64) -> Labels {
    Labels::from([
        (DIGEST_LABEL.to_owned(), digest.to_owned()),
        (REVISION_LABEL.to_owned(), number.to_string()),
    ])
}

/// A revision as Helm stores it, or prints it after a dry run. Helm leaves out a manifest or a list of hooks that is empty.
#[derive(Deserialize)]
pub struct Rendered {
    #[serde(default)]
    pub manifest: String,
    pub hooks: Option<Vec<RenderedHook>>,
    pub info: Info,
}

#[derive(Deserialize)]
pub struct Info {
    #[serde(default, deserialize_with = "time_unless_empty")]
    pub first_deployed: Option<Timestamp>,
}

/// Helm 3 writes a time that is not set as an empty string.
fn time_unless_empty<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Timestamp>, D::Error> {
    let text = Option::<String>::deserialize(from)?.filter(|text| !text.is_empty());
    let time = text.map(|text| text.parse().map_err(serde::de::Error::custom));
    time.transpose()
}

#[derive(Deserialize)]
pub struct RenderedHook {
    pub manifest: String,
    #[serde(default)]
    pub last_run: LastRun,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct LastRun {
    pub phase: HookPhase,
}

#[derive(Clone, Copy, Default, Deserialize)]
pub enum HookPhase {
    #[default]
    #[serde(rename = "")]
    NotRun,
    Running,
    Succeeded,
    Failed,
    Unknown,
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

/// Names a release, whose revisions are stored in its namespace.
#[derive(Clone, Copy)]
pub struct Revisions<'a> {
    pub release: &'a str,
    pub namespace: &'a str,
}

impl Revisions<'_> {
    /// The problem of a revision that another command has deleted since it was listed.
    pub fn deleted(self, number: u64) -> Problem {
        let what = format!(
            "the release {} no longer has revision {number}",
            self.release
        );
        Problem::new(Code::ApiRefused, what)
    }
}

/// A change to Helm's record of a revision.
#[derive(Clone, Copy, Debug)]
pub enum Edit<'a> {
    Delete,
    /// Makes the next attempt create another revision, which Helm refuses after a pending one.
    MarkFailed,
    /// Makes the next upgrade start from this revision.
    MarkDeployed,
    /// Changes what a rollback to this revision applies.
    ReplaceManifest(&'a str),
}
