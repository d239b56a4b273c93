//! `quorate snapshot`.

use super::{Session, download, resolve_cluster};
use crate::cli::args::SnapshotCommand;
use crate::cli::connect::{Client, SHORT, call};
use crate::cli::exit::Exit;
use crate::cli::failure::{Failure, Outcome};
use crate::cli::files::PrivateFile;
use crate::cli::output::show;
use crate::cli::streams::Streams;
use crate::context_file::ContextFile;
use crate::text::units::bytes;
use crate::text::{clean, clean_path};
use quorate_proto::v1::{
    Code, CreateSnapshotRequest, ExportSnapshotRequest, ListSnapshotsRequest,
    ListSnapshotsResponse, Problem, SnapshotInfo, SnapshotLine,
};
use sha2::{Digest, Sha256};
use std::path::Path;
use std::time::Duration;

/// Slightly longer than the coordinator's own timeout for a database of 8 GiB.
pub(super) const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(450);

pub async fn run(session: &Session<'_>, command: SnapshotCommand) -> Outcome<Exit> {
    let (context, mut client) = session.open().await?;
    match command {
        SnapshotCommand::Export { id, file, force } => {
            export(session.streams, (context, client), &id, &file, force).await
        }
        SnapshotCommand::List { cluster, output } => {
            let request = ListSnapshotsRequest {
                cluster: cluster.unwrap_or_default(),
            };
            let response = call(&context, SHORT, client.list_snapshots(request)).await?;
            show(session.streams, output.output, &response)?;
            Ok(Exit::Ok)
        }
        SnapshotCommand::Create(args) => {
            let cluster = resolve_cluster(&context, &client, args.cluster).await?;
            let request = CreateSnapshotRequest { cluster };
            let response =
                call(&context, SNAPSHOT_TIMEOUT, client.create_snapshot(request)).await?;
            for line in &response.snapshots {
                session.streams.note(describe(line));
            }
            // At least one copy exists. Report a missing second copy with exit code 3.
            match response.problems.is_empty() {
                true => Ok(Exit::Ok),
                false => Err(Failure::all(Exit::Pending, response.problems)),
            }
        }
    }
}

async fn export(
    streams: &Streams,
    (context, mut client): (ContextFile, Client),
    id: &str,
    file: &Path,
    force: bool,
) -> Outcome<Exit> {
    let mut file = PrivateFile::create(file, force)?;
    let list = client.list_snapshots(ListSnapshotsRequest::default());
    let list = call(&context, SHORT, list).await?;
    let (line, info) = holder(&list, id)?;
    let request = ExportSnapshotRequest {
        cluster: line.cluster.clone(),
        node: line.node.clone(),
        snapshot: id.to_owned(),
    };
    let chunks = call(&context, SHORT, client.export_snapshot(request)).await?;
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
    streams.note(format!(
        "Wrote and verified {path} ({} from {}, revision {}).\n\
         Warning: it contains every secret of the cluster.",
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
        .next("check `quorate nodes`, or copy the file from the node's disk")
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
