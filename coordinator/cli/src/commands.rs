//! The implementation of each command.

pub mod adopt;
pub mod application;
pub mod apply;
mod archives;
pub mod artifacts;
pub mod backup;
mod backup_files;
pub mod certificates;
pub mod change;
pub mod cluster;
pub mod console;
pub mod coordinator;
pub mod credentials;
pub mod drill;
pub mod endpoint;
pub mod import;
pub mod installer;
pub mod local;
pub mod logs;
mod maintenance;
pub mod node;
pub mod notifications;
pub mod operation;
mod prune;
pub mod recover;
pub mod removal;
pub mod repair;
mod restore_points;
pub mod snapshot;
pub mod status;
pub mod support_bundle;
pub mod token;
pub mod uninstall;
mod upload;
pub mod user;
pub mod volume;

use super::connect::{self, Api, Client};
use super::context::{self, ContextPaths};
use super::exit::Exit;
use super::failure::{Failure, Outcome};
use super::files::PrivateFile;
use super::paging;
use super::streams::Streams;
use quorate_proto::frozen;
use quorate_proto::v1::{
    ArtifactRef, Code, FileChunk, ListArtifactsRequest, ListCoordinatorsRequest,
    ListCoordinatorsResponse, ListNodesRequest, NodeInfo, Problem,
};
use quorate_system::clock;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Streaming;

/// What every command that calls the coordinator needs.
pub struct Session<'a> {
    pub streams: &'a Streams,
    pub paths: &'a ContextPaths,
    /// The command upgrades quorate, so the coordinator may have another version.
    pub upgrades: bool,
}

impl<'a> Session<'a> {
    pub async fn open(&self) -> Outcome<Api<'a>> {
        const LEARN_TIMEOUT: Duration = Duration::from_secs(5);
        let api = Api::open(self.streams, context::load(self.paths)?).await?;
        if let Ok(Ok(listed)) = timeout(LEARN_TIMEOUT, list_coordinators(&api)).await {
            connect::known::remember(&api.context, &listed);
            // The leader checks the version too, but only from 0.6.0 on, and not in the methods of an upgrade.
            if let Some(leader) = listed.coordinators.first()
                && leader.version != frozen::VERSION
                && !self.upgrades
            {
                return Err(frozen::other_command_line(&leader.version).into());
            }
        }
        if let Some(note) = api.context.expiry_warning(clock::unix_ms()) {
            self.streams.note(note);
        }
        Ok(api)
    }
}

/// Returns the named cluster, or the only one if no name was given.
async fn resolve_cluster(api: &Api<'_>, named: Option<String>) -> Outcome<String> {
    if let Some(name) = named {
        return Ok(name);
    }
    let status = status::fetch(api, "").await?;
    let mut names: Vec<String> = status.clusters.into_iter().map(|one| one.name).collect();
    names.retain(|it| it != quorate_proto::coordinators::CLUSTER);
    match (names.pop(), names.as_slice()) {
        (Some(only), []) => Ok(only),
        (Some(last), others) => Err(Failure::new(
            Exit::Usage,
            Problem::new(
                Code::ClusterNeeded,
                "there are several clusters; specify one",
            )
            .because(format!("found {} and {last}", others.join(", ")))
            .next(format!("add --cluster NAME, such as --cluster {last}")),
        )),
        (None, _) => Err(Problem::new(Code::NotFoundCluster, "no clusters found")
            .next("create one: quorate apply -f FILE")
            .into()),
    }
}

async fn list_artifacts(api: &Api<'_>) -> Outcome<Vec<ArtifactRef>> {
    let list = api.call(Client::list_artifacts, ListArtifactsRequest {});
    Ok(list.await?.artifacts)
}

async fn list_coordinators(api: &Api<'_>) -> Outcome<ListCoordinatorsResponse> {
    let list = api.call(Client::list_coordinators, ListCoordinatorsRequest {});
    list.await
}

async fn list_nodes(api: &Api<'_>) -> Outcome<Vec<NodeInfo>> {
    let request = ListNodesRequest::default();
    let list = paging::all(api, Client::list_nodes, &request, None);
    Ok(list.await?.nodes)
}

/// Writes a stream to `file` and passes each chunk to `inspect`.
async fn download(
    mut chunks: Streaming<FileChunk>,
    file: &mut PrivateFile,
    mut inspect: impl FnMut(&[u8]),
) -> Outcome<()> {
    const STALL_TIMEOUT: Duration = Duration::from_secs(60);
    let stalled = |_| Problem::new(Code::TimeoutCoordinator, "the download stalled for 60 s");
    loop {
        let next = timeout(STALL_TIMEOUT, chunks.message()).await;
        let next = next.map_err(stalled)?;
        let Some(chunk) = next.map_err(|it| Failure::from_status(&it))? else {
            return Ok(());
        };
        inspect(&chunk.data);
        file.write(&chunk.data)?;
    }
}
