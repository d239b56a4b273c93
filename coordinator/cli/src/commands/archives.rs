//! Opens the backups at `--from`, and sends one to a node.

use crate::args::SourceArgs;
use crate::connect::{Api, Client};
use crate::failure::Outcome;
use crate::progress;
use crate::streams::Streams;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::import_snapshot_request::Part;
use quorate_proto::v1::*;
use quorate_setup::backup::blocking;
use quorate_setup::backup::catalog::Catalog;
use quorate_setup::backup::source::Source;
use quorate_setup::backup::storage::Storage;
use quorate_spec::backups::{self, Location};
use quorate_spec::file::{S3, Secret};
use quorate_system::files::{self, problem};
use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Slightly longer than the coordinator's own timeout.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(3_660);
const READ_AHEAD: usize = 4;

/// A bucket is reached with the variables that AWS's own tools read.
fn location(text: &str) -> Result<Location, Problem> {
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
    let mut location = backups::location(text, Some(&s3).filter(|_| text.starts_with("s3://")), &ca).map_err(|(field, what)| {
        let problem = Problem::new(Code::BackupLocation, "cannot use the location of the backups");
        match field {
            "backups.location" => problem.at("--from").next("write s3://BUCKET/PREFIX, or the path of a directory"),
            "backups.s3" => problem.because("there are no credentials").next(
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL unless the bucket is at AWS; sudo keeps them with -E",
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

/// `None` without `--from`.
pub async fn open(
    args: &SourceArgs,
    cluster: Option<String>,
    id: Option<String>,
) -> Outcome<Option<Arc<Source>>> {
    let Some((from, identity)) = args.from.as_ref().zip(args.identity.clone()) else {
        return Ok(None);
    };
    let location = location(from)?;
    let source =
        blocking(move || Source::open(&location, &identity, cluster.as_deref(), id.as_deref()))
            .await?;
    Ok(Some(Arc::new(source)))
}

pub async fn list(
    streams: &Streams,
    from: &str,
    cluster: Option<String>,
) -> Outcome<ListSnapshotsResponse> {
    let location = location(from)?;
    let (catalog, storage) = blocking(move || {
        let storage = Storage::open(&location)?;
        Ok((Catalog::read(&storage, cluster.as_deref())?, storage))
    })
    .await?;
    for url in &catalog.unreadable {
        streams.note(format!(
            "warning: {} is damaged, or from a later release",
            quorate_text::clean(url)
        ));
    }
    let lines = catalog.entries.into_iter().rev().map(|it| SnapshotLine {
        snapshot: Some(SnapshotInfo {
            location: storage.url(&it.archive()),
            ..it.snapshot
        }),
        cluster: it.cluster,
        node: String::new(),
        connected: true,
    });
    Ok(ListSnapshotsResponse {
        snapshots: lines.collect(),
    })
}

/// What a node gets of a backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Parts {
    Snapshot,
    Keys,
    Both,
}

pub async fn send(api: &Api<'_>, source: &Arc<Source>, node: &str, parts: Parts) -> Outcome<()> {
    let snapshot = Some(source.entry.snapshot.clone()).filter(|_| parts != Parts::Keys);
    let bytes = snapshot.as_ref().map_or(0, |it| it.bytes);
    let bar = progress::bytes(
        api.streams,
        &format!("sending the backup to {node}"),
        Some(bytes),
    );
    let mut header = ImportSnapshotHeader {
        cluster_id: source.entry.cluster_id.clone(),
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
            let (mut part, mut snapshot) = (Part::Header(header), snapshot.take(bytes));
            // If the call has ended, its response has the reason.
            while sender
                .blocking_send(ImportSnapshotRequest { part: Some(part) })
                .is_ok()
            {
                let mut data = Vec::new();
                if (&mut snapshot)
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
        })
    });
    let parts = ReceiverStream::new(receiver);
    let storing = api.within(IMPORT_TIMEOUT, Client::import_snapshot, parts);
    let (fed, stored) = tokio::join!(feeding, storing);
    // A damaged backup is the cause of any error from the coordinator.
    fed?;
    stored.map(drop)
}
