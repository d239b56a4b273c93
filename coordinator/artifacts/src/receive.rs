//! Receives an upload into a temporary file, verifies it, and renames it into place.

use super::{Artifacts, INCOMING, MAX_ARTIFACT_BYTES, file_problem};
use bytes::Bytes;
use quorate_proto::limits::eviction_reserve;
use quorate_proto::v1::{ArtifactKind, ArtifactRef, Code, Problem};
use quorate_store::{Key, Transaction};
use quorate_system::files::free_bytes;
use quorate_text::units::bytes;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::pin::Pin;
use std::time::Duration;
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;
use tokio_stream::{Stream, StreamExt};

/// Disk space that uploads must leave free for the store and the system.
const RESERVE: u64 = 256 * 1024 * 1024;
const KUBELET: &str = "/var/lib/kubelet";
/// An upload that sends nothing for this long is aborted to free its permit.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const ADDED: &str = "add-artifact";
/// The file name limit of common file systems.
const MAX_NAME: usize = 255;
/// Limits on the other header fields.
const MAX_IMAGES: usize = 1000;
const MAX_FIELD: usize = 64 * 1024;

pub type Chunks<'a> = Pin<Box<dyn Stream<Item = Result<Bytes, Problem>> + Send + 'a>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Upload {
    Stored,
    AlreadyThere,
}

impl Artifacts {
    /// Stores the content if it matches the header. `who` is written to the audit log.
    pub async fn receive(
        &self,
        who: &str,
        mut header: ArtifactRef,
        chunks: Chunks<'_>,
    ) -> Result<Upload, Problem> {
        check(&header)?;
        header.operator = who.strip_prefix("operator/").unwrap_or_default().to_owned();
        let target = self.path(&header.digest)?;
        if let Some(mut known) = self.get(&header.digest)?.filter(|_| target.exists()) {
            let releases = merged_releases(&known, &header);
            if !known.operator.is_empty() && header.operator.is_empty() {
                // The admin vouches for the content, and not for the operator's description of it.
                self.record(who, ArtifactRef { releases, ..header }).await?;
            } else if known.kind() == ArtifactKind::Image || releases != known.releases {
                // Uploading an earlier archive again is how users roll back to its images.
                known.releases = releases;
                self.record(who, known).await?;
            }
            return Ok(Upload::AlreadyThere);
        }
        let _permit = self.uploads.try_acquire().map_err(|_| {
            Problem::new(Code::ExhaustedUploads, "too many concurrent uploads")
                .next("try again when another upload has finished")
        })?;
        match header.pushed {
            Some(_) => self.check_space_beside_pods(header.size)?,
            None => self.check_space(header.size, RESERVE)?,
        }
        let incoming = fill(self.incoming()?, &header, chunks).await?;
        self.keep(who, header, incoming).await?;
        Ok(Upload::Stored)
    }

    /// A file for content that is no artifact yet. If a crash leaves it, the next start deletes it.
    pub fn incoming(&self) -> Result<NamedTempFile, Problem> {
        let file = tempfile::Builder::new()
            .prefix(INCOMING)
            .tempfile_in(&self.folder);
        file.map_err(|error| file_problem("create", &self.folder, &error))
    }

    /// Makes an [`incoming`](Self::incoming) file, which has the header's digest, the newest artifact.
    pub async fn keep(
        &self,
        who: &str,
        header: ArtifactRef,
        incoming: NamedTempFile,
    ) -> Result<(), Problem> {
        check(&header)?;
        let folder = self.folder.clone();
        let target = self.path(&header.digest)?;
        tokio::task::spawn_blocking(move || {
            incoming.as_file().sync_all()?;
            incoming.persist(&target).map_err(|error| error.error)?;
            File::open(&folder)?.sync_all()
        })
        .await
        .map_err(|error| Problem::new(Code::File, format!("the upload task failed: {error}")))?
        .map_err(|error| file_problem("write", &self.folder, &error))?;
        self.record(who, header).await
    }

    /// Writes an upload of unknown size to a temporary file.
    pub async fn spool(&self, mut chunks: Chunks<'_>) -> Result<NamedTempFile, Problem> {
        let fail = |error: std::io::Error| file_problem("write", &self.folder, &error);
        let incoming = self.incoming()?;
        let mut file = tokio::fs::File::from_std(incoming.reopen().map_err(fail)?);
        while let Some(chunk) = next_chunk(&mut chunks).await? {
            self.check_space_beside_pods(chunk.len() as u64)?;
            file.write_all(&chunk).await.map_err(fail)?;
        }
        file.flush().await.map_err(fail)?;
        Ok(incoming)
    }

    /// Records the artifact as the newest.
    async fn record(&self, who: &str, mut artifact: ArtifactRef) -> Result<(), Problem> {
        let newest = self.list()?.iter().map(|it| it.sequence).max();
        artifact.sequence = newest.unwrap_or(0).saturating_add(1);
        let detail = format!("{} {}", artifact.name, artifact.digest);
        let record = Transaction::new()
            .put(Key::artifact(&artifact.digest), &artifact)
            .audit(who, ADDED, detail);
        self.store.commit(record).await?;
        Ok(())
    }

    /// A push, a standby's copy of it and an installer must not make a kubelet on this machine evict pods.
    pub fn check_space_beside_pods(&self, size: u64) -> Result<(), Problem> {
        let disk = nix::sys::statvfs::statvfs(&self.folder)
            .ok()
            .filter(|_| Path::new(KUBELET).exists());
        let reserve = disk.map_or(0, |disk| {
            eviction_reserve(disk.blocks() - disk.blocks_free(), disk.blocks_available())
                * disk.fragment_size()
        });
        self.check_space(size, reserve.max(RESERVE))
    }

    fn check_space(&self, size: u64, reserve: u64) -> Result<(), Problem> {
        let free =
            free_bytes(&self.folder).map_err(|error| file_problem("stat", &self.folder, &error))?;
        if free < size.saturating_add(reserve) {
            return Err(Problem::new(
                Code::ExhaustedDisk,
                format!(
                    "not enough disk space for {} more: {} is free, of which {} is reserved",
                    bytes(size),
                    bytes(free),
                    bytes(reserve)
                ),
            )
            .at(self.folder.display().to_string())
            .next(
                "free up disk space on the coordinator, for example with quorate artifacts remove",
            ));
        }
        Ok(())
    }
}

/// The releases of a package that is added again, possibly for another one.
pub fn merged_releases(known: &ArtifactRef, added: &ArtifactRef) -> Vec<String> {
    match known.releases.is_empty() || added.releases.is_empty() {
        true => Vec::new(),
        false => Vec::from_iter(BTreeSet::from_iter(
            known.releases.iter().chain(&added.releases).cloned(),
        )),
    }
}

async fn fill(
    incoming: NamedTempFile,
    header: &ArtifactRef,
    mut chunks: Chunks<'_>,
) -> Result<NamedTempFile, Problem> {
    let handle = incoming
        .reopen()
        .map_err(|error| file_problem("open", incoming.path(), &error))?;
    let mut file = tokio::fs::File::from_std(handle);
    let fail = |error: std::io::Error| file_problem("write", incoming.path(), &error);
    let mut hash = Sha256::new();
    let mut size = 0_u64;
    while let Some(chunk) = next_chunk(&mut chunks).await? {
        size += chunk.len() as u64;
        if size > header.size {
            return mismatch("the upload is larger than its declared size");
        }
        hash.update(&chunk);
        file.write_all(&chunk).await.map_err(fail)?;
    }
    file.flush().await.map_err(fail)?;
    if size != header.size {
        return mismatch("the upload is smaller than its declared size");
    }
    if header.digest != format!("sha256:{}", hex::encode(hash.finalize())) {
        return mismatch("the content does not match its declared digest");
    }
    Ok(incoming)
}

async fn next_chunk(chunks: &mut Chunks<'_>) -> Result<Option<Bytes>, Problem> {
    let next = timeout(STALL_TIMEOUT, chunks.next()).await;
    next.map_err(|_| stalled())?.transpose()
}

fn stalled() -> Problem {
    Problem::new(Code::TimeoutUpload, "the upload stalled")
        .because(format!("no data arrived for {} s", STALL_TIMEOUT.as_secs()))
        .next("check the network, then add the file again")
}

fn mismatch<T>(cause: &str) -> Result<T, Problem> {
    Err(Problem::new(
        Code::InvalidContent,
        "the uploaded content does not match its header",
    )
    .because(cause)
    .next("add the file again; it may have changed during the upload"))
}

fn check(header: &ArtifactRef) -> Result<(), Problem> {
    let refuse = |cause: &str| {
        Err(Problem::new(Code::InvalidArtifact, "the artifact header is invalid").because(cause))
    };
    let name = &header.name;
    if name.is_empty() || name.len() > MAX_NAME || name.starts_with('.') {
        return refuse("its name is empty, too long or hidden");
    }
    if name.contains('/') || name.chars().any(char::is_control) {
        return refuse("its name is not a plain file name");
    }
    if header.size == 0 || header.size > MAX_ARTIFACT_BYTES {
        return refuse("its size is zero or exceeds the limit");
    }
    let fields = [
        &header.package,
        &header.version,
        &header.depends,
        &header.provides,
        &header.architecture,
        &header.releases.concat(),
    ];
    if header.images.len() > MAX_IMAGES || fields.iter().any(|field| field.len() > MAX_FIELD) {
        return refuse("its metadata is too large");
    }
    match header.kind() {
        ArtifactKind::Unspecified => refuse("it has no kind"),
        ArtifactKind::Deb if header.package.is_empty() => refuse("it has no package name"),
        ArtifactKind::Deb
        | ArtifactKind::Binary
        | ArtifactKind::Image
        | ArtifactKind::Manifest
        | ArtifactKind::Chart => Ok(()),
    }
}
