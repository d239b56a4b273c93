//! The queue of messages to the coordinator. Orders fill it from any task, and the session drains it.
//!
//! It need not be durable, because results are in the journal and are sent again after each welcome.

use quorate_proto::limits::{LOG_READERS, PROGRESS_QUEUE};
use quorate_proto::sync::lock;
use quorate_proto::v1::agent_message::Message;
use quorate_proto::v1::{LogReply, OrderAccepted, OrderDone, OrderProgress};
use std::collections::VecDeque;
use std::sync::Mutex;
use tokio::sync::Notify;

/// The most responses that may wait for a slow link. A dropped result is sent again from the journal.
const MAX_RESPONSES: usize = 256;

#[derive(Default)]
pub struct Outbox {
    state: Mutex<QueueState>,
    wake: Notify,
}

#[derive(Default)]
struct QueueState {
    open: bool,
    messages: VecDeque<Message>,
    progress: usize,
    report: bool,
}

impl Outbox {
    pub fn accepted(&self, id: &str) {
        self.push_response(Message::Accepted(OrderAccepted { id: id.to_owned() }));
    }

    pub fn done(&self, done: OrderDone) {
        self.push_response(Message::Done(Box::new(done)));
    }

    /// Replies are large, so only a few are queued. The coordinator gives up on a query that gets no reply.
    pub fn logs(&self, reply: LogReply) {
        let is_reply = |message: &&Message| matches!(message, Message::LogReply(_));
        let waiting = lock(&self.state).messages.iter().filter(is_reply).count();
        if waiting < LOG_READERS {
            self.push_response(Message::LogReply(Box::new(reply)));
        }
    }

    /// Queues a line even without a session. A full queue drops its oldest line, which leaves a gap in the sequence numbers.
    /// An activity replaces the one that its order has queued, so activities do not push the lines out.
    pub fn progress(&self, line: OrderProgress) {
        let mut waiting = lock(&self.state);
        if line.activity.is_some() {
            waiting.drop_progress(|it| it.id == line.id && it.activity.is_some());
        }
        if waiting.progress >= PROGRESS_QUEUE {
            waiting.drop_progress(|_| true);
        }
        waiting.progress += 1;
        waiting.messages.push_back(Message::Progress(line));
        drop(waiting);
        self.wake.notify_one();
    }

    /// Requests an immediate report, because the coordinator is waiting for something that has changed.
    pub fn report_now(&self) {
        lock(&self.state).report = true;
        self.wake.notify_one();
    }

    /// Starts a session. Responses from an earlier session are dropped, because the journal supplies them again.
    pub fn open(&self) {
        let mut waiting = lock(&self.state);
        waiting.open = true;
        waiting.drop_responses();
    }

    pub fn close(&self) {
        let mut waiting = lock(&self.state);
        waiting.open = false;
        waiting.drop_responses();
    }

    /// Returns immediately if something is already queued.
    pub async fn changed(&self) {
        self.wake.notified().await;
    }

    /// Returns up to `room` messages in order, and whether a report was requested.
    pub fn take(&self, room: usize) -> (Vec<Message>, bool) {
        let mut waiting = lock(&self.state);
        let count = room.min(waiting.messages.len());
        let taken: Vec<Message> = waiting.messages.drain(..count).collect();
        waiting.progress -= taken.iter().filter(|m| is_progress(m)).count();
        let report = std::mem::take(&mut waiting.report);
        if !waiting.messages.is_empty() {
            self.wake.notify_one();
        }
        (taken, report)
    }

    fn push_response(&self, message: Message) {
        let mut waiting = lock(&self.state);
        if waiting.open && waiting.messages.len() - waiting.progress < MAX_RESPONSES {
            waiting.messages.push_back(message);
            drop(waiting);
            self.wake.notify_one();
        }
    }
}

impl QueueState {
    fn drop_responses(&mut self) {
        self.messages.retain(is_progress);
    }

    /// Drops the oldest one that matches.
    fn drop_progress(&mut self, matches: impl Fn(&OrderProgress) -> bool) {
        let found = |message: &Message| matches!(message, Message::Progress(it) if matches(it));
        if let Some(position) = self.messages.iter().position(found) {
            self.messages.remove(position);
            self.progress -= 1;
        }
    }
}

fn is_progress(message: &Message) -> bool {
    matches!(message, Message::Progress(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(sequence: u64) -> OrderProgress {
        OrderProgress {
            activity: None,
            id: "x".to_owned(),
            sequence,
            line: "text".to_owned(),
        }
    }

    #[test]
    fn a_full_queue_drops_the_oldest_progress_lines() {
        let outbox = Outbox::default();
        outbox.open();
        outbox.accepted("x");
        let lines = PROGRESS_QUEUE as u64 + 10;
        (1..=lines).for_each(|sequence| outbox.progress(line(sequence)));
        let (taken, _) = outbox.take(usize::MAX);
        assert_eq!(taken.len(), PROGRESS_QUEUE + 1);
        assert!(matches!(taken[0], Message::Accepted(_)));
        assert_eq!(taken[1], Message::Progress(line(11)));
        assert_eq!(taken.last(), Some(&Message::Progress(line(lines))));
    }

    #[test]
    fn without_a_session_only_progress_is_kept() {
        let outbox = Outbox::default();
        outbox.accepted("x");
        outbox.progress(line(1));
        outbox.open();
        outbox.accepted("y");
        outbox.close();
        outbox.open();
        assert_eq!(outbox.take(9).0, [Message::Progress(line(1))]);
    }

    #[tokio::test]
    async fn remaining_messages_wake_the_session_again() {
        let outbox = Outbox::default();
        outbox.open();
        outbox.accepted("x");
        outbox.accepted("y");
        outbox.report_now();
        outbox.changed().await;
        assert_eq!(outbox.take(1).0.len(), 1);
        outbox.changed().await;
        let (taken, report) = outbox.take(1);
        assert_eq!((taken.len(), report), (1, false));
    }
}
