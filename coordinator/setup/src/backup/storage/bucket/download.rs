//! Reads an object, and continues where the connection was cut or has stalled.

use super::watch::Watch;
use bytes::{Buf, Bytes};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectMeta, ObjectStore};
use std::io::{self, Read};
use std::ops::Range;
use std::pin::Pin;
use std::time::Duration;
use tokio_stream::{Stream, StreamExt};

/// For each chunk. `object_store` also resumes, but only a few times in a whole download, and never after a stall.
const MAX_RESUMES: usize = 3;

pub struct Download {
    store: AmazonS3,
    object: ObjectMeta,
    patience: Duration,
    stream: Pin<Box<dyn Stream<Item = object_store::Result<Bytes>> + Send>>,
    /// What has yet to arrive.
    rest: Range<u64>,
    chunk: Bytes,
}

impl Download {
    pub fn start(
        store: AmazonS3,
        key: Path,
        range: Option<Range<u64>>,
        patience: Duration,
    ) -> io::Result<Self> {
        let options = GetOptions::new().with_range(range);
        let response = Watch::new(patience).block_on(store.get_opts(&key, options))?;
        Ok(Download {
            store,
            object: response.meta.clone(),
            patience,
            rest: response.range.clone(),
            stream: response.into_stream(),
            chunk: Bytes::new(),
        })
    }

    async fn next_chunk(&mut self) -> object_store::Result<Bytes> {
        let stall = self.patience / 3;
        for _ in 0..MAX_RESUMES {
            if let Ok(Some(Ok(chunk))) = tokio::time::timeout(stall, self.stream.next()).await {
                return Ok(chunk);
            }
            let range = match self.rest.end == self.object.size {
                true => GetRange::Offset(self.rest.start),
                false => GetRange::Bounded(self.rest.clone()),
            };
            let rest = GetOptions::new()
                .with_range(Some(range))
                .with_if_match(self.object.e_tag.clone());
            let response = self.store.get_opts(&self.object.location, rest).await?;
            self.stream = response.into_stream();
        }
        let last = self.stream.next().await;
        last.unwrap_or_else(|| {
            Err(object_store::Error::Generic {
                store: "S3",
                source: "the object ends early".into(),
            })
        })
    }
}

impl Read for Download {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() && !self.rest.is_empty() {
            self.chunk = Watch::new(self.patience).block_on(self.next_chunk())?;
            self.rest.start += self.chunk.len() as u64;
        }
        (&mut self.chunk).reader().read(into)
    }
}
