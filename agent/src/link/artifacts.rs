//! Downloads artifacts from the coordinator. A download resumes where it stopped, and is used only if its digest matches.
//!
//! The cache holds `<hex>/data`, and `<hex>/files/<name>`, a link for tools that need the name, which is made once the data is verified.

pub mod cache;

use super::dial;
use super::failure::LinkFailure;
use crate::context::Artifacts;
use crate::etcd::writeback;
use crate::paths::Paths;
use crate::state::identity::AgentIdentity;
use cache::{CacheEntry, Digest, Download};
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::{ArtifactRef, Code, FetchArtifactRequest, Problem};
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;
use tonic::transport::Channel;

/// The most consecutive attempts that may fail without receiving any data.
const MAX_STALLED: u32 = 5;
/// The delay before a retry, multiplied by the number of consecutive stalled attempts.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// If the coordinator has too many downloads, each agent retries at a random moment within this time.
const BUSY_RETRY_WINDOW: Duration = Duration::from_secs(10);
/// The longest wait for the next chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// A digest mismatch is most likely caused by a damaged partial download, so the file is downloaded once more.
const MAX_DOWNLOADS: u32 = 2;
/// The limit for an artifact of unknown size. It is larger than any image archive.
const MAX_SIZE: u64 = 8 * 1024 * 1024 * 1024;

pub struct ArtifactClient {
    paths: Paths,
}

/// Why a stream ended early.
enum StreamError {
    /// The download can resume where it stopped.
    Transient(Problem),
    /// The coordinator has too many downloads. The agent retries until the order times out.
    Busy,
    Permanent(Problem),
}

impl ArtifactClient {
    pub fn new(paths: Paths) -> Self {
        ArtifactClient { paths }
    }

    async fn download(
        &self,
        artifact: &ArtifactRef,
        digest: &Digest,
        entry: &CacheEntry,
    ) -> Result<(), Problem> {
        let max_dirty = writeback::is_needed(&self.paths).then_some(writeback::MAX_DIRTY_BYTES);
        for _ in 0..MAX_DOWNLOADS {
            let mut download = entry.resume(max_dirty).await?;
            let is_whole = artifact.size > 0 && download.size >= artifact.size;
            if !is_whole && !download.matches(digest) {
                self.receive(artifact, entry, &mut download).await?;
            }
            if download.matches(digest) {
                return Ok(());
            }
            tracing::warn!(
                artifact = artifact.name,
                "discarding a download with the wrong digest"
            );
            entry.discard()?;
        }
        Err(Problem::new(
            Code::ArtifactDigest,
            format!("{} does not match its expected digest", artifact.name),
        )
        .at(&artifact.digest)
        .because("the file was changed or damaged on the coordinator or in transit")
        .next("add the artifact to the coordinator again"))
    }

    async fn receive(
        &self,
        artifact: &ArtifactRef,
        entry: &CacheEntry,
        download: &mut Download,
    ) -> Result<(), Problem> {
        let mut stalled = 0;
        loop {
            let before = download.size;
            if artifact.size > 0 && before == artifact.size {
                return Ok(());
            }
            let broken = match self.stream(artifact, entry, download).await {
                Ok(()) => return Ok(()),
                Err(StreamError::Permanent(problem)) => return Err(problem),
                Err(StreamError::Transient(problem)) => problem,
                Err(StreamError::Busy) => {
                    tracing::info!(
                        artifact = artifact.name,
                        "the coordinator has too many downloads; waiting"
                    );
                    tokio::time::sleep(BUSY_RETRY_WINDOW.mul_f64(rand::random())).await;
                    continue;
                }
            };
            let progressed = download.size > before;
            stalled = if progressed { 0 } else { stalled + 1 };
            if stalled >= MAX_STALLED {
                return Err(broken);
            }
            tracing::info!(artifact = artifact.name, problem = %broken, "resuming an interrupted download");
            tokio::time::sleep(RETRY_DELAY * stalled).await;
        }
    }

    async fn stream(
        &self,
        artifact: &ArtifactRef,
        entry: &CacheEntry,
        download: &mut Download,
    ) -> Result<(), StreamError> {
        let (endpoint, channel) = self.connect().await?;
        let request = FetchArtifactRequest {
            digest: artifact.digest.clone(),
            offset: download.size,
        };
        let mut client = AgentClient::new(channel);
        let mut chunks = with_timeout(&endpoint, client.fetch_artifact(request))
            .await?
            .into_inner();
        let limit = if artifact.size > 0 {
            artifact.size
        } else {
            MAX_SIZE
        };
        while let Some(chunk) = with_timeout(&endpoint, chunks.message()).await? {
            if download.size + chunk.data.len() as u64 > limit {
                return Err(StreamError::Permanent(too_long(artifact, limit)));
            }
            entry
                .map_io_error(download.append(chunk.data).await)
                .map_err(StreamError::Permanent)?;
        }
        if download.size < artifact.size {
            return Err(StreamError::Transient(too_short(artifact, download.size)));
        }
        Ok(())
    }

    /// Reloads the identity, so that a renewed certificate is used.
    async fn connect(&self) -> Result<(String, Channel), StreamError> {
        let identity = AgentIdentity::load(&self.paths).map_err(StreamError::Permanent)?;
        let identity = identity.ok_or_else(|| {
            StreamError::Permanent(Problem::new(Code::NotEnrolled, "this node is not enrolled"))
        })?;
        dial::side_channel(&identity)
            .await
            .map_err(|failure| match failure.retry_within {
                Some(_) => StreamError::Busy,
                None => StreamError::Transient(failure.problem),
            })
    }
}

#[tonic::async_trait]
impl Artifacts for ArtifactClient {
    async fn fetch(&self, artifact: &ArtifactRef) -> Result<PathBuf, Problem> {
        let digest = Digest::parse(&artifact.digest)?;
        let entry = CacheEntry::open(&self.paths.artifacts(), &digest)?;
        // Orders in this process and in units share the lock. The second order finds the file complete.
        let _lock = entry.lock().await?;
        self.download(artifact, &digest, &entry).await?;
        entry.link_as(&artifact.name)
    }

    fn received(&self, artifact: &ArtifactRef) -> u64 {
        let size = |digest| CacheEntry::size(&self.paths.artifacts(), &digest);
        Digest::parse(&artifact.digest).map_or(0, size)
    }
}

async fn with_timeout<T>(
    endpoint: &str,
    call: impl Future<Output = Result<T, tonic::Status>>,
) -> Result<T, StreamError> {
    match tokio::time::timeout(CHUNK_TIMEOUT, call).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(status))
            if status.code() == tonic::Code::ResourceExhausted && status.source().is_none() =>
        {
            Err(StreamError::Busy)
        }
        Ok(Err(status)) => {
            let problem = LinkFailure::from_status(endpoint, &status).problem;
            Err(if LinkFailure::is_transient(&status) {
                StreamError::Transient(problem)
            } else {
                StreamError::Permanent(problem)
            })
        }
        Err(_) => Err(StreamError::Transient(
            Problem::new(
                Code::CoordinatorSilent,
                "the artifact download from the coordinator stalled",
            )
            .at(endpoint),
        )),
    }
}

fn too_short(artifact: &ArtifactRef, size: u64) -> Problem {
    Problem::new(
        Code::ArtifactShort,
        format!(
            "the download of {} ended after {size} of {} bytes",
            artifact.name, artifact.size
        ),
    )
}

fn too_long(artifact: &ArtifactRef, limit: u64) -> Problem {
    Problem::new(
        Code::ArtifactLong,
        format!("{} is longer than {limit} bytes", artifact.name),
    )
    .at(&artifact.digest)
    .next("add the artifact to the coordinator again")
}

#[cfg(test)]
mod tests;
