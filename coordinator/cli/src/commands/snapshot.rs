//! `quorate snapshot` and `quorate backups`.

mod examine;

use super::archives::{self, Parts};
use super::restore_points::{self, Wanted};
use super::{Session, backup_files, download, resolve_cluster};
use crate::args::{BackupsCommand, SnapshotCommand, SourceArgs};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::files::PrivateFile;
use crate::output::show;
use crate::progress;
use crate::render::restore_points::RestorePoints;
use quorate_proto::kubeadm::security::ENCRYPTION_CONFIG;
use quorate_proto::v1::{
    Code, CreateSnapshotRequest, ExportSnapshotRequest, ListSnapshotsRequest,
    ListSnapshotsResponse, Problem, SnapshotInfo, SnapshotLine, VerifySnapshotResponse,
};
use quorate_setup::backup::{blocking, inventory};
use quorate_state::backups::snapshot_info;
use quorate_text::units::bytes;
use quorate_text::{clean, clean_path};
use sha2::{Digest, Sha256};
use std::path::Path;
use std::time::Duration;

/// Slightly longer than the coordinator's own timeout for a database of 8 GiB.
pub(super) const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(450);
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
const VERIFY_TIMEOUT: Duration = Duration::from_secs(870);

pub async fn backups(session: &Session<'_>, command: BackupsCommand) -> Outcome<Exit> {
    match command {
        BackupsCommand::List(args) if args.from.is_none() => {
            let api = &session.open().await?;
            let cluster = resolve_cluster(api, args.cluster.name()).await?;
            let known = restore_points::of_coordinator(api, &cluster).await?;
            if !known.known {
                let what =
                    "the cluster has no backups, or the coordinator cannot read their location";
                let next =
                    format!("quorate status {cluster}\nquorate backups list --from LOCATION");
                return Err(Problem::new(Code::MissingBackup, what).next(next).into());
            }
            let points = RestorePoints {
                points: known.points,
                snapshots: Vec::new(),
                stored_bytes: known.stored_bytes,
            };
            show(session.streams, args.output.output, &points)
        }
        BackupsCommand::List(args) => run(session, SnapshotCommand::List(args)).await,
        BackupsCommand::Verify(args) => run(session, SnapshotCommand::Verify(args)).await,
        BackupsCommand::Files(args) => backup_files::list(session.streams, args).await,
        BackupsCommand::Extract(args) => backup_files::extract(session.streams, args).await,
    }
}

pub async fn run(session: &Session<'_>, command: SnapshotCommand) -> Outcome<Exit> {
    match command {
        SnapshotCommand::Export { id, file, force } => {
            export(&session.open().await?, &id, &file, force).await
        }
        SnapshotCommand::Verify(args) => {
            let response = verify(session, args.cluster.cluster, args.id, &args.source).await?;
            show(session.streams, args.output.output, &response)?;
            let problems = response.backup.unwrap_or_default().problems;
            match problems.is_empty() {
                true => Ok(Exit::Ok),
                false => Err(Failure::all(Exit::Failure, problems)),
            }
        }
        SnapshotCommand::List(args) => {
            let cluster = args.cluster.name();
            let (streams, format) = (session.streams, args.output.output);
            match &args.from {
                Some(from) => show(
                    streams,
                    format,
                    &restore_points::list(streams, from, cluster).await?,
                ),
                None => {
                    let api = &session.open().await?;
                    show(
                        streams,
                        format,
                        &list(api, cluster.unwrap_or_default()).await?,
                    )
                }
            }
        }
        SnapshotCommand::Create(args) => {
            let api = &session.open().await?;
            let cluster = resolve_cluster(api, args.name()).await?;
            let request = CreateSnapshotRequest { cluster };
            let response = api
                .within(SNAPSHOT_TIMEOUT, Client::create_snapshot, request)
                .await?;
            for line in &response.snapshots {
                session.streams.note(describe(line));
            }
            // The snapshot exists, even if a report is late.
            let _ = tokio::time::timeout(REPORT_TIMEOUT, listed(api, &response.snapshots)).await;
            // At least one copy exists. Report a missing second copy with exit code 3.
            match response.problems.is_empty() {
                true => Ok(Exit::Ok),
                false => Err(Failure::all(Exit::Pending, response.problems)),
            }
        }
    }
}

async fn list(api: &Api<'_>, cluster: String) -> Outcome<ListSnapshotsResponse> {
    let request = ListSnapshotsRequest { cluster };
    api.call(Client::list_snapshots, request).await
}

/// Waits for the members' next reports, before which a following command would take an older snapshot for the newest.
async fn listed(api: &Api<'_>, created: &[SnapshotLine]) {
    let key = |line: &SnapshotLine| {
        (
            line.node.clone(),
            line.snapshot.as_ref().map(|info| info.id.clone()),
        )
    };
    while let Ok(list) = list(api, String::new()).await {
        let known = Vec::from_iter(list.snapshots.iter().map(key));
        if created.iter().all(|line| known.contains(&key(line))) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn verify(
    session: &Session<'_>,
    cluster: Option<String>,
    id: Option<String>,
    source: &SourceArgs,
) -> Outcome<VerifySnapshotResponse> {
    let api = &session.open().await?;
    let cluster = resolve_cluster(api, cluster).await?;
    let list = list(api, cluster.clone()).await?;
    let wanted = Wanted {
        cluster: Some(cluster.clone()),
        id: id.clone(),
        site: Some(restore_points::identity(api, &cluster).await?.site),
        is_unattended: false,
    };
    let (node, snapshot, mut backup, keys) =
        match restore_points::choose(session.streams, source, wanted).await? {
            Some((source, _)) => {
                let node = receiver(&list, &snapshot_info(&source.point.snapshot))?;
                archives::send(api, &source, &node, Parts::Snapshot).await?;
                let snapshot = source.point.snapshot.id.clone();
                let unknown = match id {
                    Some(_) => Vec::new(),
                    None => examine::later_claims(api, &cluster, &source.point).await?,
                };
                let bar = progress::percent(session.streams, "reading the artifacts");
                let (mut report, keys) = blocking(move || examine::backup(&source, &bar)).await?;
                report.problems.extend(unknown);
                (node, snapshot, Some(report), keys)
            }
            None => {
                let newest = list
                    .snapshots
                    .iter()
                    .find_map(|it| it.snapshot.clone())
                    .map(|it| it.id);
                let (line, info) = holder(&list, &id.or(newest).unwrap_or_default())?;
                (line.node.clone(), info.id.clone(), None, None)
            }
        };
    let decrypts = keys.is_some();
    let request = ExportSnapshotRequest {
        cluster,
        node,
        snapshot,
        keys,
    };
    let response = api
        .within(VERIFY_TIMEOUT, Client::verify_snapshot, request)
        .await?;
    if let Some(report) = backup.as_mut().filter(|_| decrypts) {
        let decryption = response.decryption.iter();
        report
            .problems
            .extend(decryption.flat_map(inventory::unreadable));
    }
    Ok(VerifySnapshotResponse { backup, ..response })
}

/// A member on which the backup's snapshot replaces no other. Two members' snapshots share an ID, but not their content.
fn receiver(list: &ListSnapshotsResponse, wanted: &SnapshotInfo) -> Result<String, Problem> {
    let present = |node: &str| {
        list.snapshots
            .iter()
            .filter(|it| it.node == node)
            .flat_map(|it| &it.snapshot)
            .find(|it| it.id == wanted.id)
            .cloned()
    };
    let nodes = list
        .snapshots
        .iter()
        .filter(|it| it.connected)
        .map(|it| &it.node);
    let node = nodes
        .filter(|it| present(it).is_none_or(|it| it.sha256 == wanted.sha256))
        .min_by_key(|it| present(it).is_none());
    let next = "check `quorate node list`, or verify another backup";
    node.cloned().ok_or(
        Problem::new(
            Code::AgentAway,
            "no connected member can take the snapshot of this backup",
        )
        .next(next),
    )
}

async fn export(api: &Api<'_>, id: &str, file: &Path, force: bool) -> Outcome<Exit> {
    let mut file = PrivateFile::create(file, force)?;
    let list = list(api, String::new()).await?;
    let (line, info) = holder(&list, id)?;
    let request = ExportSnapshotRequest {
        cluster: line.cluster.clone(),
        node: line.node.clone(),
        snapshot: id.to_owned(),
        keys: None,
    };
    let chunks = api.call(Client::export_snapshot, request).await?;
    let mut hash = Sha256::new();
    download(chunks, &mut file, |data| hash.update(data)).await?;
    if hex::encode(hash.finalize()) != info.sha256 {
        let what = "the download does not match the checksum that the node reported";
        return Err(Problem::new(Code::SnapshotDamaged, what)
            .at(&line.node)
            .because("the transfer was cut short, or the file on the node is damaged")
            .next("export it again, or use the copy on another node: quorate snapshot list")
            .into());
    }
    let path = clean_path(file.path());
    file.commit()?;
    api.streams.note(format!(
        "Wrote and verified {path} ({} from {}, revision {}).\n\
         Warning: it contains every secret of the cluster.\n\
         If the control planes have {ENCRYPTION_CONFIG}, keep a copy of that too: the Secrets cannot be read without it.",
        bytes(info.bytes),
        clean(&line.cluster),
        info.revision,
    ));
    Ok(Exit::Ok)
}

/// Finds a connected node that stores the snapshot.
fn holder<'a>(
    list: &'a ListSnapshotsResponse,
    id: &str,
) -> Result<(&'a SnapshotLine, &'a SnapshotInfo), Problem> {
    let mut holders = list
        .snapshots
        .iter()
        .filter_map(|line| Some((line, line.snapshot.as_ref()?)))
        .filter(|(_, info)| info.id == id)
        .peekable();
    if holders.peek().is_none() {
        return Err(
            Problem::new(Code::MissingSnapshot, "there is no such snapshot")
                .at(id)
                .next("quorate snapshot list"),
        );
    }
    holders.find(|(line, _)| line.connected).ok_or_else(|| {
        Problem::new(
            Code::AgentAway,
            "no node that stores the snapshot is connected",
        )
        .at(id)
        .next("check `quorate node list`, or copy the file from the node's disk")
    })
}

fn describe(line: &SnapshotLine) -> String {
    let info = line.snapshot.clone().unwrap_or_default();
    format!(
        "{} on {}: {} at revision {}, {}",
        clean(&info.id),
        clean(&line.node),
        bytes(info.bytes),
        info.revision,
        clean(&info.location),
    )
}
