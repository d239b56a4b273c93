//! Passes a standby's connections on to the leader, so that any coordinator's address works for any client. TLS ends at the leader.

use quorate_proto::failover::STAGGER;
use quorate_setup::coordinators::local::Leader;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const MAX_CONNECTIONS: usize = 10_000;
/// A connection is held through an election.
const HOLD: Duration = Duration::from_secs(15);
/// Agents and the command line dial all coordinators. With this delay they get the leader itself, if they can reach it.
const HEAD_START: Duration = STAGGER.saturating_mul(6);
const RETRY: Duration = Duration::from_millis(250);

/// `number` is the position in [`Leader::listeners`]. Dropping the future closes all connections.
pub async fn serve(listener: TcpListener, number: usize, leader: watch::Receiver<Option<Leader>>) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        while connections.try_join_next().is_some() {}
        match accepted {
            Ok((client, _)) if connections.len() < MAX_CONNECTIONS => {
                drop(connections.spawn(pass_on(client, number, leader.clone())))
            }
            Ok(_) | Err(_) => sleep(RETRY).await,
        }
    }
}

async fn pass_on(
    mut client: TcpStream,
    number: usize,
    mut leader: watch::Receiver<Option<Leader>>,
) -> Option<()> {
    let connect = async {
        loop {
            let address = leader
                .wait_for(Option::is_some)
                .await
                .ok()?
                .as_ref()?
                .listeners[number];
            let dial = async {
                sleep(if number == 0 {
                    HEAD_START
                } else {
                    Duration::ZERO
                })
                .await;
                // The leader would count a client that has left as a failed handshake.
                let has_left = number == 0
                    && client
                        .ready(Interest::READABLE)
                        .await
                        .is_ok_and(|it| it.is_read_closed());
                match has_left {
                    true => None,
                    false => Some(TcpStream::connect(address).await),
                }
            };
            tokio::select! {
                changed = leader.changed() => changed.ok()?,
                dialed = dial => match dialed? {
                    Ok(stream) => return Some(stream),
                    Err(_) => sleep(RETRY).await,
                },
            }
        }
    };
    let mut server = timeout(HOLD, connect).await.ok()??;
    client
        .set_nodelay(true)
        .and(server.set_nodelay(true))
        .ok()?;
    // The leader ends every connection within an hour, and a leader that is lost is replaced.
    tokio::select! {
        copied = tokio::io::copy_bidirectional(&mut client, &mut server) => copied.ok().map(drop),
        changed = leader.changed() => changed.ok(),
    }
}
