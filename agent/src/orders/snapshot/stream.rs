//! Streams an etcd snapshot to a file and verifies etcd's checksum, without holding the whole snapshot in memory.

use crate::etcd::EtcdClient;
use crate::host::files;
use quorate_proto::v1::{Code, Problem};
use sha2::{Digest, Sha256};
use std::path::Path;
use std::time::Duration;
use tokio::fs::OpenOptions;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;
use tokio_stream::{Stream, StreamExt};

/// A member that sends nothing for this long is considered hung.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The length of the digest that etcd appends to its database.
const DIGEST_BYTES: usize = 32;
/// Databases consist of whole pages; this divides every page size.
const PAGE: u64 = 512;

pub struct Saved {
    pub bytes: u64,
    /// The digest of the whole file, including the appended checksum.
    pub sha256: String,
}

/// Returns once the file is verified and synced to disk.
pub async fn save(client: &EtcdClient, path: &Path) -> Result<Saved, Problem> {
    let chunks = client.snapshot().await?;
    let chunks = chunks.map(|it| {
        it.map(|it| it.blob)
            .map_err(|status| client.stream_error(&status).problem())
    });
    write(chunks, path, stalled).await
}

/// Like [`save`], from any source.
pub async fn write(
    mut chunks: impl Stream<Item = Result<Vec<u8>, Problem>> + Unpin,
    path: &Path,
    stalled: fn() -> Problem,
) -> Result<Saved, Problem> {
    let fail = files::cannot("write a snapshot", path);
    let mut file = OpenOptions::new()
        .create(true)
        .write(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .await
        .map_err(fail)?;
    let mut verifier = Verifier::default();
    while let Some(chunk) = timeout(STALL_TIMEOUT, chunks.next())
        .await
        .map_err(|_| stalled())?
    {
        let chunk = chunk?;
        verifier.update(&chunk);
        file.write_all(&chunk).await.map_err(fail)?;
    }
    let saved = verifier.finish()?;
    file.sync_all().await.map_err(fail)?;
    Ok(saved)
}

/// Hashes a snapshot, holding back its last bytes, which are the checksum of the rest.
#[derive(Default)]
pub struct Verifier {
    content: Sha256,
    whole: Sha256,
    last: Vec<u8>,
    bytes: u64,
}

impl Verifier {
    pub fn update(&mut self, chunk: &[u8]) {
        self.whole.update(chunk);
        self.bytes += chunk.len() as u64;
        self.last.extend_from_slice(chunk);
        let content = self.last.len().saturating_sub(DIGEST_BYTES);
        self.content.update(&self.last[..content]);
        self.last.drain(..content);
    }

    pub fn finish(self) -> Result<Saved, Problem> {
        let pages = self.bytes.saturating_sub(DIGEST_BYTES as u64);
        let whole = pages > 0 && pages.is_multiple_of(PAGE);
        if !whole || self.content.finalize().as_slice() != self.last {
            return Err(Problem::new(
                Code::SnapshotDamaged,
                format!("the snapshot's {} bytes do not match etcd's checksum", self.bytes),
            )
            .because("the snapshot is truncated, or this machine's disk or memory is faulty")
            .next("take another with `quorate snapshot create`; if that fails too, check etcd's log and the system log"));
        }
        Ok(Saved {
            bytes: self.bytes,
            sha256: hex::encode(self.whole.finalize()),
        })
    }
}

fn stalled() -> Problem {
    Problem::new(
        Code::EtcdNoAnswer,
        format!(
            "etcd sent no snapshot data for {} s",
            STALL_TIMEOUT.as_secs()
        ),
    )
    .because("etcd's disk is slow, or etcd is hung")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(chunks: &[&[u8]]) -> Result<u64, String> {
        let mut verifier = Verifier::default();
        for chunk in chunks {
            verifier.update(chunk);
        }
        verifier
            .finish()
            .map(|saved| saved.bytes)
            .map_err(|problem| problem.code)
    }

    #[test]
    fn a_snapshot_must_match_its_checksum() {
        let content = [7_u8; 1024];
        let whole = [&content[..], &Sha256::digest(content)].concat();
        let damaged = Err("snapshot-damaged".to_owned());
        assert_eq!(checked(&[&whole]), Ok(1056));
        // The chunk size does not matter.
        for size in [1, 31, 32, 33, 500, 1055] {
            let chunks: Vec<&[u8]> = whole.chunks(size).collect();
            assert_eq!(checked(&chunks), Ok(1056), "{size}");
        }
        for end in [0, 1, 32, 512, 544, 1024, 1055] {
            assert_eq!(checked(&[&whole[..end]]), damaged, "{end}");
        }
        for at in [0, 1023, 1024, 1055] {
            let mut wrong = whole.clone();
            wrong[at] ^= 1;
            assert_eq!(checked(&[&wrong]), damaged, "{at}");
        }
        let digest_alone = Sha256::digest([]);
        assert_eq!(checked(&[&digest_alone]), damaged);
    }
}
