//! Reaches the location at `--from`, and sends what a restore point holds to a node.

use crate::connect::{Api, Client};
use crate::failure::Outcome;
use crate::progress;
use indicatif::ProgressBar;
use quorate_planner::history::choice::Stored;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::import_snapshot_request::Part;
use quorate_proto::v1::*;
use quorate_setup::backup::blocking;
use quorate_setup::backup::source::{Source, Vault};
use quorate_spec::backups::{self, Location};
use quorate_spec::file::{S3, Secret};
use quorate_state::backups::snapshot_info;
use quorate_system::files::{self, problem};
use quorate_text::clean;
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

/// Where the backup of a volume goes.
pub struct VolumeImport<'a> {
    pub node: &'a str,
    pub cluster_id: &'a str,
    pub claim_uid: &'a str,
    /// The ID of the new directory.
    pub id: &'a str,
    /// In the restore of a cluster, its `storage.local.directory`.
    pub restored_into: Option<&'a str>,
}

pub async fn send_volume(
    api: &Api<'_>,
    vault: &Arc<Vault>,
    stored: Stored<'_>,
    import: VolumeImport<'_>,
) -> Outcome<()> {
    use import_volume_request::Part;
    let Stored { claim, data, .. } = stored;
    let label = format!("sending {} to {}", clean(&claim.name), clean(import.node));
    let bar = progress::bytes(api.streams, &label, Some(data.bytes));
    let header = Part::Header(ImportVolumeHeader {
        node: import.node.to_owned(),
        cluster_id: import.cluster_id.to_owned(),
        directory: import.restored_into.unwrap_or_default().to_owned(),
        claim: claim.name.clone(),
        claim_uid: import.claim_uid.to_owned(),
        id: import.id.to_owned(),
        bytes: data.bytes,
        for_cluster_restore: import.restored_into.is_some(),
    });
    let ((sender, receiver), vault, name) = (
        mpsc::channel(READ_AHEAD),
        Arc::clone(vault),
        data.archive.clone(),
    );
    let feeding = blocking(move || {
        let send = |part| {
            sender
                .blocking_send(ImportVolumeRequest { part: Some(part) })
                .is_ok()
        };
        vault.read_volume(&name, |archive| {
            feed(header, archive, Part::Data, send, &bar)
        })
    });
    let storing = api.within(
        VOLUME_TIMEOUT,
        Client::import_volume,
        ReceiverStream::new(receiver),
    );
    let (fed, stored) = tokio::join!(feeding, storing);
    fed?;
    stored.map(drop)
}

/// Sends the header and then the content in chunks, until `send` says that the call has ended. Its response then has the reason.
fn feed<P>(
    header: P,
    content: &mut dyn Read,
    chunk: impl Fn(Vec<u8>) -> P,
    send: impl Fn(P) -> bool,
    bar: &ProgressBar,
) -> std::io::Result<()> {
    let mut part = header;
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
        part = chunk(data);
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
            feed(
                Part::Header(header),
                &mut snapshot.take(bytes),
                Part::Data,
                send,
                &bar,
            )
        })
    });
    let parts = ReceiverStream::new(receiver);
    let storing = api.within(IMPORT_TIMEOUT, Client::import_snapshot, parts);
    let (fed, stored) = tokio::join!(feeding, storing);
    // A damaged backup is the cause of any error from the coordinator.
    fed?;
    stored.map(drop)
}
