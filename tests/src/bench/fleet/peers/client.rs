//! Clients that reconnect as quorate's agents do: immediately, then with the same backoff.

use super::{ARRIVES, Peer};
use crate::loadgen::presence::Presence;
use anyhow::{Context, Result};
use quorate_agent::link::backoff::{AttemptEnd, Backoff};
use std::sync::Arc;
use std::time::Instant;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub struct Crowd {
    pub presence: Arc<Presence>,
    updates: UnboundedReceiver<Instant>,
    /// Dropping the set stops the clients.
    _clients: JoinSet<()>,
}

impl Crowd {
    pub fn new<P: Peer>(peer: &Arc<P>, count: usize, on: &Handle) -> Self {
        let presence = Arc::new(Presence::default());
        let (arrived, updates) = mpsc::unbounded_channel();
        let mut clients = JoinSet::new();
        for number in 0..count {
            clients.spawn_on(
                live(
                    Arc::clone(peer),
                    number,
                    Arc::clone(&presence),
                    arrived.clone(),
                ),
                on,
            );
        }
        Crowd {
            presence,
            updates,
            _clients: clients,
        }
    }

    /// The arrival times of the next `count` updates.
    pub async fn updates(&mut self, count: usize) -> Result<Vec<Instant>> {
        let mut arrived = Vec::with_capacity(count);
        let all = async {
            while arrived.len() < count
                && let Some(at) = self.updates.recv().await
            {
                arrived.push(at);
            }
        };
        let all = timeout(ARRIVES, all).await;
        all.with_context(|| format!("only {} of {count} updates arrived", arrived.len()))?;
        Ok(arrived)
    }
}

async fn live<P: Peer>(
    peer: Arc<P>,
    number: usize,
    presence: Arc<Presence>,
    arrived: UnboundedSender<Instant>,
) {
    let mut backoff = Backoff::default();
    loop {
        let mut ended = AttemptEnd::default();
        if let Ok(mut stream) = peer.open(number).await {
            let begun = Instant::now();
            presence.enter();
            while P::next(&mut stream).await.is_ok() {
                // The receiver is gone once the clients are being dropped.
                let _ = arrived.send(Instant::now());
            }
            presence.leave();
            ended.lasted = Some(begun.elapsed());
        }
        sleep(backoff.next(ended, rand::random())).await;
    }
}
