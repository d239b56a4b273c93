//! Sends a small file in one request, and a larger one in parts. One part is sent while the next is filled, so two are in memory.

use super::Limits;
use super::watch::{Watch, runtime};
use object_store::aws::AmazonS3;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{MultipartId, ObjectStoreExt, PutPayload, PutPayloadMut};
use std::io::{self, Error, ErrorKind, Write};
use tokio::task::JoinHandle;

const MAX_PARTS: usize = 10_000;
/// Each block that the connection takes counts as progress.
const BLOCK_BYTES: usize = 64 << 10;

pub struct Upload {
    store: AmazonS3,
    key: Path,
    limits: Limits,
    buffer: PutPayloadMut,
    id: Option<MultipartId>,
    sending: Option<JoinHandle<io::Result<PartId>>>,
    sent: Vec<PartId>,
}

fn empty_buffer() -> PutPayloadMut {
    PutPayloadMut::new().with_block_size(BLOCK_BYTES)
}

impl Upload {
    pub fn new(store: AmazonS3, key: Path, limits: Limits) -> Self {
        Upload {
            store,
            key,
            limits,
            buffer: empty_buffer(),
            id: None,
            sending: None,
            sent: Vec::new(),
        }
    }

    pub fn finish(&mut self) -> io::Result<()> {
        let Some(id) = self.id.clone() else {
            let whole = self.take_buffer();
            let put = self.store.put(&self.key, whole);
            return self.watch().block_on(put).map(drop);
        };
        self.send_part()?;
        self.await_part()?;
        let parts = std::mem::take(&mut self.sent);
        let complete = self.store.complete_multipart(&self.key, &id, parts);
        self.watch().block_on(complete).map(drop)
    }

    /// Frees the parts in the store. It is brief and reports nothing, because the first error is the one that matters.
    pub fn abort(&mut self) {
        let (Some(id), Ok(runtime)) = (&self.id, runtime()) else {
            return;
        };
        let patience = self.limits.patience / 8;
        if let Some(mut part) = self.sending.take() {
            // A part that the store is about to keep must not arrive after the abort.
            let _ = runtime.block_on(async { tokio::time::timeout(patience, &mut part).await });
            part.abort();
        }
        let _ = Watch::new(patience).block_on(self.store.abort_multipart(&self.key, id));
    }

    fn send_part(&mut self) -> io::Result<()> {
        let id = match self.id.clone() {
            Some(id) => id,
            None => {
                let create = self.store.create_multipart(&self.key);
                let id = self.watch().block_on(create)?;
                self.id.insert(id).clone()
            }
        };
        self.await_part()?;
        let index = self.sent.len();
        if index == MAX_PARTS {
            let limit = quorate_text::units::bytes((MAX_PARTS * self.limits.part_bytes) as u64);
            let cause = format!("a file in a bucket can have at most {limit}");
            return Err(Error::new(ErrorKind::FileTooLarge, cause));
        }
        let (store, key, part) = (self.store.clone(), self.key.clone(), self.take_buffer());
        let send = async move { store.put_part(&key, &id, index, part).await };
        self.sending = Some(runtime()?.spawn(self.watch().run(send)));
        Ok(())
    }

    fn await_part(&mut self) -> io::Result<()> {
        if let Some(part) = self.sending.take() {
            self.sent.push(runtime()?.block_on(part)??);
        }
        Ok(())
    }

    fn take_buffer(&mut self) -> PutPayload {
        std::mem::replace(&mut self.buffer, empty_buffer()).freeze()
    }

    fn watch(&self) -> Watch {
        Watch::new(self.limits.patience)
    }
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // A slow source must not delay the news of a failed part.
        if self.sending.as_ref().is_some_and(JoinHandle::is_finished) {
            self.await_part()?;
        }
        if self.buffer.content_length() == self.limits.part_bytes && !bytes.is_empty() {
            self.send_part()?;
        }
        let room = self.limits.part_bytes - self.buffer.content_length();
        let taken = bytes.len().min(room).min(BLOCK_BYTES);
        self.buffer.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
