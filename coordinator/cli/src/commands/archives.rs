//! Reaches the location at `--from`, and sends what a restore point holds to a node.

use crate::connect::{Api, Client};
use crate::failure::{Failure, Outcome};
use crate::progress;
use crate::streams::Streams;
use indicatif::ProgressBar;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::import_snapshot_request::Part;
use quorate_proto::v1::*;
use quorate_setup::backup::blocking;
use quorate_setup::backup::import::{self, Damage, Gaps, Importer, Meter, Step, Volume};
use quorate_setup::backup::source::Source;
use quorate_spec::backups::{self, Location};
use quorate_spec::file::{S3, Secret};
use quorate_state::backups::snapshot_info;
use quorate_system::files::{self, problem};
use quorate_text::{clean, clean_lines};
use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Slightly longer than the coordinator's own timeout.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(3_660);
const VOLUME_TIMEOUT: Duration = Duration::from_secs(13 * 3_600);
const READ_AHEAD: usize = 4;

/// A bucket is reached with the variables that AWS's own tools read.
pub fn location(text: &str) -> Result<Location, Problem> {
    if !text.contains("://") {
        return Ok(Location::Folder(
            std::path::absolute(text).map_err(|error| problem("find", Path::new(text), &error))?,
        ));
    }
    let variable = |names: &[&str]| {
        names
            .iter()
            .find_map(|it| std::env::var(it).ok().filter(|it| !it.is_empty()))
    };
    let s3 = S3 {
        endpoint: variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
        region: variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]),
        access_key_id: variable(&["AWS_ACCESS_KEY_ID"]),
        secret_access_key: variable(&["AWS_SECRET_ACCESS_KEY"]).map(Secret),
        secret_access_key_file: None,
        ca: variable(&["AWS_CA_BUNDLE"]),
    };
    let ca = s3
        .ca
        .iter()
        .map(|path| Ok((path.clone(), files::read_text(Path::new(path))?)));
    let ca: BTreeMap<_, _> = ca.collect::<Result<_, Problem>>()?;
    let mut location = backups::location(text, text.starts_with("s3://").then_some(&s3), &ca).map_err(|(field, what)| {
        let problem = Problem::new(Code::BackupLocation, "cannot use the location of the backups");
        match field {
            "backups.location" => problem.at("--from").next("write s3://BUCKET/PREFIX, or the path of a directory"),
            "backups.s3" => problem.because("there are no credentials").next(
                "in root's shell, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL unless the bucket is at AWS; or pass them from your own shell with sudo --preserve-env=AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY,AWS_SESSION_TOKEN,AWS_ENDPOINT_URL,AWS_ENDPOINT_URL_S3,AWS_REGION,AWS_DEFAULT_REGION,AWS_CA_BUNDLE",
            ),
            "backups.s3.endpoint" => problem.at("AWS_ENDPOINT_URL").because(what),
            "backups.s3.region" => problem.at("AWS_REGION").because(what),
            _ => problem.at("AWS_CA_BUNDLE").because(what),
        }
    })?;
    if let Location::Bucket(bucket) = &mut location {
        bucket.session_token = variable(&["AWS_SESSION_TOKEN"]).map(Secret);
    }
    Ok(location)
}

impl Importer for Api<'_> {
    type Error = Failure;

    async fn import_volume(&self, parts: import::Parts) -> Outcome<ImportVolumeResponse> {
        (self.within(VOLUME_TIMEOUT, Client::import_volume, parts)).await
    }

    fn begin(&self, volume: &Volume, step: Step) -> Meter {
        let label = match step {
            Step::Send | Step::Check => volume.describe(step),
            Step::Continue(_) | Step::Skip => {
                self.streams.note(clean(&volume.describe(step)));
                volume.describe(Step::Send)
            }
        };
        let bar = progress::bytes(self.streams, &label, Some(volume.data.bytes));
        Box::new(move |bytes| bar.inc(bytes))
    }
}

/// Names the files that the damage has cost.
pub fn name_lost_files(streams: &Streams, damage: &[Damage], gaps: Gaps) {
    for of_claim in damage {
        let headline = format!("warning: {}", of_claim.headline(gaps));
        let files = of_claim.lines().into_iter().map(|it| format!("  {it}"));
        streams.alert(clean_lines([headline].into_iter().chain(files)).trim_end());
    }
}

/// Sends the header and then the content in chunks, until `send` says that the call has ended. Its response then has the reason.
fn feed(
    header: ImportSnapshotHeader,
    content: &mut dyn Read,
    send: impl Fn(Part) -> bool,
    bar: &ProgressBar,
) -> std::io::Result<()> {
    let mut part = Part::Header(header);
    while send(part) {
        let mut data = Vec::with_capacity(ARTIFACT_CHUNK_BYTES);
        if content
            .take(ARTIFACT_CHUNK_BYTES as u64)
            .read_to_end(&mut data)?
            == 0
        {
            break;
        }
        bar.inc(data.len() as u64);
        part = Part::Data(data);
    }
    Ok(())
}

/// What a node gets of a backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Parts {
    Snapshot,
    Keys,
    Both,
}

pub async fn send(api: &Api<'_>, source: &Arc<Source>, node: &str, parts: Parts) -> Outcome<()> {
    let snapshot = (parts != Parts::Keys).then(|| snapshot_info(&source.point.snapshot));
    let bytes = snapshot.as_ref().map_or(0, |it| it.bytes);
    let bar = progress::bytes(
        api.streams,
        &format!("sending the backup to {node}"),
        Some(bytes),
    );
    let mut header = ImportSnapshotHeader {
        cluster_id: source.point.cluster_id.clone(),
        node: node.to_owned(),
        snapshot,
        keys: None,
    };
    let ((sender, receiver), source) = (mpsc::channel(READ_AHEAD), Arc::clone(source));
    let feeding = blocking(move || {
        source.read(|mut contents, snapshot| {
            let files = std::mem::take(&mut contents.keys);
            header.keys = (parts != Parts::Snapshot).then(|| JoinMaterial {
                files,
                flag_files: std::mem::take(&mut contents.flag_files),
                ..JoinMaterial::default()
            });
            let send = |part| {
                sender
                    .blocking_send(ImportSnapshotRequest { part: Some(part) })
                    .is_ok()
            };
            feed(header, &mut snapshot.take(bytes), send, &bar)
        })
    });
    let parts = ReceiverStream::new(receiver);
    let storing = api.within(IMPORT_TIMEOUT, Client::import_snapshot, parts);
    let (fed, stored) = tokio::join!(feeding, storing);
    // A damaged backup is the cause of any error from the coordinator.
    fed?;
    stored.map(drop)
}
