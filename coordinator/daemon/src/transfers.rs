//! Relays files between a node and an operator in chunks, without storing them.

use quorate_proto::sync::lock;
use quorate_proto::v1::{BackupAnswer, BackupPart, Code, FileChunk, Problem};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{mpsc, oneshot};
use tonic::{Status, Streaming};

/// Each transfer buffers a few chunks in memory.
const MAX_TRANSFERS: usize = 8;
/// The number of buffered chunks. When the buffer is full, the node waits for the operator.
const BUFFERED_CHUNKS: usize = 4;

pub type Sender = mpsc::Sender<Result<FileChunk, Status>>;
pub type Receiver = mpsc::Receiver<Result<FileChunk, Status>>;

pub type Answers = mpsc::Sender<Result<BackupAnswer, Status>>;

/// A node's call for a backup, after its first part.
pub struct BackupCall {
    pub parts: Streaming<BackupPart>,
    pub answers: Answers,
}

#[derive(Default)]
pub struct Transfers {
    waiting: Arc<Mutex<BTreeMap<String, Waiting>>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Direction {
    #[default]
    FromNode,
    ToNode,
    /// A backup bounds its own memory, so it does not count among the transfers.
    Backup,
}

#[derive(Default)]
struct Waiting {
    node: String,
    /// The node's end of the channel, until it takes it.
    to: Option<Sender>,
    from: Option<Receiver>,
    direction: Direction,
    call: Option<oneshot::Sender<BackupCall>>,
}

/// Ends the transfer when dropped.
pub struct Transfer {
    pub id: String,
    waiting: Arc<Mutex<BTreeMap<String, Waiting>>>,
}

impl Transfers {
    /// Registers a transfer from this node. The caller can use the returned sender to report a failure.
    pub fn open(&self, node: &str) -> Result<(Transfer, Sender, Receiver), Problem> {
        let (to, receiver) = mpsc::channel(BUFFERED_CHUNKS);
        Ok((self.register(node, Some(to.clone()), None)?, to, receiver))
    }

    /// Registers a transfer to this node.
    pub fn offer(&self, node: &str) -> Result<(Transfer, Sender), Problem> {
        let (sender, from) = mpsc::channel(BUFFERED_CHUNKS);
        Ok((self.register(node, None, Some(from))?, sender))
    }

    fn register(
        &self,
        node: &str,
        to: Option<Sender>,
        from: Option<Receiver>,
    ) -> Result<Transfer, Problem> {
        let mut waiting = lock(&self.waiting);
        if waiting
            .values()
            .filter(|it| it.direction != Direction::Backup)
            .count()
            >= MAX_TRANSFERS
        {
            return Err(Problem::new(
                Code::ExhaustedTransfers,
                format!("{MAX_TRANSFERS} transfers are already running"),
            )
            .next("try again when they are done"));
        }
        let new = Waiting {
            node: node.to_owned(),
            direction: if from.is_some() {
                Direction::ToNode
            } else {
                Direction::FromNode
            },
            to,
            from,
            call: None,
        };
        Ok(self.insert(&mut waiting, new))
    }

    pub fn is_importing(&self) -> bool {
        lock(&self.waiting)
            .values()
            .any(|it| it.direction == Direction::ToNode)
    }

    fn insert(&self, all: &mut BTreeMap<String, Waiting>, new: Waiting) -> Transfer {
        let id = ulid::Ulid::generate().to_string();
        all.insert(id.clone(), new);
        Transfer {
            id,
            waiting: Arc::clone(&self.waiting),
        }
    }

    pub fn expect_backup(&self, node: &str) -> (Transfer, oneshot::Receiver<BackupCall>) {
        let (sender, call) = oneshot::channel();
        let waiting = Waiting {
            node: node.to_owned(),
            direction: Direction::Backup,
            call: Some(sender),
            ..Waiting::default()
        };
        (self.insert(&mut lock(&self.waiting), waiting), call)
    }

    /// Like [`Self::take`], for a backup.
    pub fn hand_over(&self, id: &str, node: &str, call: BackupCall) -> Option<()> {
        let mut waiting = lock(&self.waiting);
        let entry = waiting.get_mut(id).filter(|entry| entry.node == node)?;
        entry.call.take()?.send(call).ok()
    }

    /// Succeeds only once, and only for the expected node.
    pub fn take(&self, id: &str, node: &str) -> Option<Sender> {
        let mut waiting = lock(&self.waiting);
        let entry = waiting.get_mut(id).filter(|entry| entry.node == node)?;
        entry.to.take()
    }

    /// Like [`Self::take`], for a transfer to the node.
    pub fn accept(&self, id: &str, node: &str) -> Option<Receiver> {
        let mut waiting = lock(&self.waiting);
        let entry = waiting.get_mut(id).filter(|entry| entry.node == node)?;
        entry.from.take()
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        lock(&self.waiting).remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_expected_node_can_take_an_open_transfer_once() {
        let transfers = Transfers::default();
        let (transfer, _, _receiver) = transfers.open("n1").unwrap();
        assert!(transfers.take(&transfer.id, "n2").is_none());
        assert!(transfers.take("other", "n1").is_none());
        assert!(transfers.take(&transfer.id, "n1").is_some());
        assert!(transfers.take(&transfer.id, "n1").is_none());
        let (second, _, _receiver) = transfers.open("n1").unwrap();
        let id = second.id.clone();
        drop(second);
        assert!(transfers.take(&id, "n1").is_none());
        let open: Vec<_> = (0..MAX_TRANSFERS).map(|_| transfers.open("n1")).collect();
        assert_eq!(
            open.iter().filter(|one| one.is_ok()).count(),
            MAX_TRANSFERS - 1
        );
    }
}
