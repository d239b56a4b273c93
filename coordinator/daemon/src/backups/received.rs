//! Reads what a node sends for an order, on a thread that may block.

use crate::transfers::{Receiver, Transfers};
use quorate_proto::v1::Problem;
use std::io::{self, Cursor, Read};
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

/// It ends without an error only if the order has succeeded. Dropping it cancels the order.
pub struct Received {
    runtime: Handle,
    chunks: Receiver,
    chunk: Cursor<Vec<u8>>,
    /// `None` once it has ended.
    order: Option<AbortOnDropHandle<Result<(), Problem>>>,
}

impl Received {
    /// `order` gets the ID of the transfer.
    pub fn start<F>(
        runtime: &Handle,
        transfers: &Transfers,
        node: &str,
        order: impl FnOnce(String) -> F,
    ) -> Result<Self, Problem>
    where
        F: Future<Output = Result<(), Problem>> + Send + 'static,
    {
        let (transfer, _, chunks) = transfers.open(node)?;
        let sending = order(transfer.id.clone());
        let order = runtime.spawn(async move {
            let _transfer = transfer;
            sending.await
        });
        Ok(Received {
            runtime: runtime.clone(),
            chunks,
            chunk: Cursor::default(),
            order: Some(AbortOnDropHandle::new(order)),
        })
    }

    /// `None` at the end. A failed order ends the stream, even if its node has gone silent.
    async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let chunk = match &mut self.order {
                None => self.chunks.recv().await,
                Some(order) => tokio::select! {
                    biased;
                    ended = order => {
                        self.order = None;
                        ended?.map_err(io::Error::other)?;
                        continue;
                    }
                    Some(chunk) = self.chunks.recv() => Some(chunk),
                },
            };
            let chunk = chunk.transpose().map_err(io::Error::other)?;
            return Ok(chunk.map(|chunk| chunk.data));
        }
    }
}

impl Read for Received {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.chunk.read(buffer)?;
            if read > 0 || buffer.is_empty() {
                return Ok(read);
            }
            match self.runtime.clone().block_on(self.next())? {
                Some(data) => self.chunk = Cursor::new(data),
                None => return Ok(0),
            }
        }
    }
}
