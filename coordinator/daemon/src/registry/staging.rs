//! Holds the uploads that no manifest names yet. They are temporary files, so whatever drops one deletes it.

use super::refusal::Refusal;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use quorate_artifacts::oci::{self, Blob};
use quorate_artifacts::{Artifacts, MAX_ARTIFACT_BYTES, STALL_TIMEOUT};
use quorate_proto::sync::lock;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tempfile::NamedTempFile;
use tokio::runtime::Handle;

/// A push has ended if its repository receives nothing for this long.
pub const MAX_IDLE: Duration = Duration::from_secs(300);
/// Enough for the largest artifact at 4 Mbit/s.
pub const MAX_PUSH_TIME: Duration = Duration::from_secs(5 * 3600);
/// Each is an open file. An image has at most 127 layers for each platform.
pub const MAX_BLOBS: usize = 1000;

/// A request's body, for a thread that may block. It ends after an error.
pub struct Received(pub Option<Incoming>);

impl Iterator for Received {
    type Item = Result<Bytes, Refusal>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut body = self.0.take()?;
        let frame = Handle::current().block_on(tokio::time::timeout(STALL_TIMEOUT, body.frame()));
        let Ok(Ok(frame)) = frame.transpose()? else {
            return Some(Err(Refusal::Broken));
        };
        self.0 = Some(body);
        Some(Ok(frame.into_data().unwrap_or_default()))
    }
}

pub struct Upload {
    pub file: NamedTempFile,
    pub size: u64,
    hash: Sha256,
    begun: Instant,
    /// When its repository last received something.
    touched: Instant,
}

impl Upload {
    pub fn digest(&self) -> String {
        format!("sha256:{}", hex::encode(self.hash.clone().finalize()))
    }
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes)?;
        self.hash.update(bytes);
        self.size += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// By repository, and then by the ID of an open upload or the digest of a finished one.
type Uploads = HashMap<(String, String), Upload>;

pub struct Staging {
    artifacts: Arc<Artifacts>,
    uploads: Mutex<Uploads>,
    /// Archives are written one at a time, so that the check for room and the order of a tag's pushes hold.
    pub publishing: Mutex<()>,
}

impl Staging {
    pub fn new(artifacts: Arc<Artifacts>) -> Self {
        Staging {
            artifacts,
            uploads: Mutex::default(),
            publishing: Mutex::default(),
        }
    }

    /// `size` is what is known to follow.
    pub fn begin(&self, size: u64) -> Result<Upload, Refusal> {
        self.check_room(0, size)?;
        let file = self.artifacts.incoming()?;
        let now = Instant::now();
        Ok(Upload {
            file,
            size: 0,
            hash: Sha256::new(),
            begun: now,
            touched: now,
        })
    }

    fn check_room(&self, written: u64, more: u64) -> Result<(), Refusal> {
        match written + more > MAX_ARTIFACT_BYTES {
            true => Err(Refusal::TooLarge(MAX_ARTIFACT_BYTES)),
            false => Ok(self.artifacts.check_space_beside_pods(more)?),
        }
    }

    pub fn append(
        &self,
        repository: &str,
        upload: &mut Upload,
        body: &mut Received,
    ) -> Result<(), Refusal> {
        for chunk in body {
            let chunk = chunk?;
            self.check_room(upload.size, chunk.len() as u64)?;
            upload.write_all(&chunk)?;
            upload.touched = Instant::now();
            for (_, other) in lock(&self.uploads)
                .iter_mut()
                .filter(|(key, _)| key.0 == repository)
            {
                other.touched = upload.touched;
            }
        }
        Ok(())
    }

    pub fn put(&self, repository: &str, key: &str, upload: Upload) -> Result<(), Refusal> {
        let mut uploads = lock(&self.uploads);
        if uploads.len() >= MAX_BLOBS {
            return Err(Refusal::Busy);
        }
        uploads.insert((repository.to_owned(), key.to_owned()), upload);
        Ok(())
    }

    pub fn take(&self, repository: &str, key: &str) -> Option<Upload> {
        lock(&self.uploads).remove(&(repository.to_owned(), key.to_owned()))
    }

    /// A client that finds the blob relies on it, so it stays longer.
    pub fn open(&self, repository: &str, digest: &str) -> Option<Blob> {
        let mut uploads = lock(&self.uploads);
        let upload = uploads.get_mut(&(repository.to_owned(), digest.to_owned()))?;
        upload.touched = Instant::now();
        oci::open(upload.file.path()).ok()
    }

    pub fn expire(&self, now: Instant) {
        lock(&self.uploads).retain(|_, upload| {
            now - upload.touched < MAX_IDLE && now - upload.begun < MAX_PUSH_TIME
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_abandoned_upload_is_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let store = Arc::new(quorate_store::Store::in_memory());
        let staging = Staging::new(Arc::new(Artifacts::open(folder.path(), store).unwrap()));
        staging.put("a", "id", staging.begin(0).unwrap()).unwrap();
        for (later, files) in [(MAX_IDLE / 2, 1), (MAX_IDLE, 0)] {
            staging.expire(Instant::now() + later);
            assert_eq!(folder.path().read_dir().unwrap().count(), files);
        }
    }
}
