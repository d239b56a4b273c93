//! Log queries that wait for an agent's reply.

use super::{SendError, Session, Sessions};
use quorate_proto::v1::{LogQuery, LogReply, coordinator_message};
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

impl Sessions {
    /// Sends a query under a new ID. The receiver fails if the node's session ends before the reply.
    pub fn query_logs(
        &self,
        name: &str,
        mut query: LogQuery,
    ) -> Result<oneshot::Receiver<LogReply>, SendError> {
        query.id = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = oneshot::channel();
        {
            let mut nodes = self.lock();
            let live = nodes.get_mut(name).and_then(|entry| entry.live.as_mut());
            let waiting = &mut live.ok_or(SendError::NotConnected)?.log_queries;
            waiting.retain(|_, sender| !sender.is_closed());
            waiting.insert(query.id, sender);
        }
        self.send(name, coordinator_message::Message::LogQuery(query).into())?;
        Ok(receiver)
    }

    /// A reply counts only in the session that was asked.
    pub fn log_reply(&self, session: &Session, reply: LogReply) {
        let waiting = self.with_current(session, |entry| {
            entry.live.as_mut()?.log_queries.remove(&reply.id)
        });
        if let Some(sender) = waiting.flatten() {
            // The reader may have left.
            let _ = sender.send(reply);
        }
    }
}
