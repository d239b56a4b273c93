//! Transfers etcd's leadership without losing a request. The order goes to every voter at once.
//!
//! Raft drops writes for the milliseconds that a transfer takes. Those that a follower has forwarded get no error, so their clients
//! wait until they time out. Every voter therefore [pauses](crate::net::traffic_pause) its clients when the leader calls for it:
//!
//! ```text
//!   each voter:  ready ──────────> pause ─> no request is in flight ─> show that ────> another member leads ─> resume
//!   the leader:  all are ready ─> call ─> pause ─> no request is in flight ─> all show that ─> transfer ─> resume
//! ```
//!
//! Every wait is bounded: a pause expires by itself, and after a few rounds the leader proceeds without the voters that are missing.

use super::LocalMember;
use crate::context::{Context, Done, Outcome};
use crate::etcd::metrics::{Gauges, Metrics};
use crate::etcd::{EtcdAccess, ports};
use crate::net::traffic_pause::{self, Gate, Hold, PeerSignal, ServiceMode};
use quorate_proto::etcd::Member;
use quorate_proto::v1::{Problem, TransferLeadership};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// A busy machine may miss a call, serve its metrics too late, or have a write that outlasts a pause.
const ROUNDS: u32 = 3;
/// The interval between calls. Half of it is left for the paused clients, which retransmit within a second and must get through.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// The orders of all voters start within some hundred milliseconds, on a busy machine within some seconds.
const RENDEZVOUS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a call is visible. It is shorter than a pause, so that no voter answers it twice.
const CALL_DURATION: Duration = Duration::from_millis(500);
/// The interval for polling the other voters and etcd's metrics.
const POLL: Duration = Duration::from_millis(10);
/// How many consecutive reads must show no pending proposal. etcd may not yet have read a request that has arrived.
const IDLE_READS: u32 = 2;

pub async fn run(context: &Context, order: &TransferLeadership) -> Done {
    let access = EtcdAccess::required(&context.paths)?.from(traffic_pause::EXEMPT);
    let via = LocalMember::new(access, context.deadline);
    let status = via.client.status().await?;
    if status.leader != order.leader {
        context.say("another member is already the leader");
        return Ok(Outcome::done());
    }
    let itself = status.header.unwrap_or_default().member_id;
    // From here on, use only the signals of the other nodes, because some may already have paused their clients.
    let members = via.members().await?;
    let (leader, others): (Vec<Member>, Vec<Member>) = members
        .into_iter()
        .filter(|member| !member.is_learner)
        .partition(|member| member.id == order.leader);
    if itself == order.leader {
        transfer(context, &via, order.transferee, &addresses(&others).await).await?;
    } else {
        follow(context, &addresses(&leader).await).await;
    }
    Ok(Outcome::done())
}

/// Runs on a follower. A failure to pause its clients does not fail the removal.
async fn follow(context: &Context, leader: &[Vec<SocketAddr>]) {
    context.say(
        match answer_calls(&Metrics::of(&context.paths), leader).await {
            Ok(Some(held)) => format!("paused etcd clients for {} ms", held.as_millis()),
            Ok(None) => "the etcd leader did not change while clients were paused".to_owned(),
            Err(problem) => {
                format!("cannot pause etcd clients, so a write may be lost: {problem}")
            }
        },
    );
}

/// Returns how long clients were paused until the leader changed, or `None` if it did not change.
async fn answer_calls(
    metrics: &Metrics,
    leader: &[Vec<SocketAddr>],
) -> Result<Option<Duration>, Problem> {
    let before = metrics.read_within(RENDEZVOUS_TIMEOUT).await?.leaders;
    let gate = Gate::open(ports().client, ServiceMode::Pauses).await?;
    let held = pause_in_rounds(metrics, &gate, leader, before).await;
    gate.close().await?;
    held
}

async fn pause_in_rounds(
    metrics: &Metrics,
    gate: &Gate,
    leader: &[Vec<SocketAddr>],
    before: u64,
) -> Result<Option<Duration>, Problem> {
    gate.raise(PeerSignal::Ready, RENDEZVOUS_TIMEOUT).await?;
    for _ in 0..ROUNDS {
        if !wait_for_call(metrics, leader, before).await {
            break;
        }
        let hold = gate.hold().await?;
        let led = wait_for_new_leader(metrics, gate, &hold, before).await;
        gate.release().await?;
        if led? {
            return Ok(Some(hold.elapsed()));
        }
    }
    Ok(None)
}

/// Waits for the leader's call. Returns false on timeout or once the leader has changed.
async fn wait_for_call(metrics: &Metrics, leader: &[Vec<SocketAddr>], before: u64) -> bool {
    let since = Instant::now();
    while since.elapsed() < RENDEZVOUS_TIMEOUT {
        if all_signal(PeerSignal::Call, leader).await {
            return true;
        }
        if metrics.read().await.is_ok_and(|it| it.leaders > before) {
            return false;
        }
        tokio::time::sleep(POLL).await;
    }
    false
}

/// Signals when no request is in flight. Returns whether the leader changed before the pause expired.
async fn wait_for_new_leader(
    metrics: &Metrics,
    gate: &Gate,
    hold: &Hold,
    before: u64,
) -> Result<bool, Problem> {
    let mut idle = 0;
    while !hold.is_expired() {
        let now = metrics.read().await.ok();
        if now.is_some_and(|it| it.has_leader && it.leaders > before) {
            return Ok(true);
        }
        idle = idle_reads(idle, now);
        if idle == IDLE_READS && hold.can_start() {
            gate.raise(PeerSignal::Holds, hold.remaining()).await?;
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(false)
}

/// Runs on the leader. It transfers leadership even if pausing fails, because a possibly lost write must not block a removal.
async fn transfer(
    context: &Context,
    via: &LocalMember,
    transferee: u64,
    others: &[Vec<SocketAddr>],
) -> Result<(), Problem> {
    let gate = Gate::open(ports().client, ServiceMode::Pauses).await;
    let held = match &gate {
        Ok(gate) => call_until_all_hold(&Metrics::of(&context.paths), gate, others).await,
        Err(problem) => Err(problem.clone()),
    };
    let moved = via.client.move_leader(transferee).await;
    if let Ok(gate) = gate {
        gate.close().await?;
    }
    moved?;
    let how = match held {
        Ok((hold, true)) => format!("clients were paused for {} ms", hold.elapsed().as_millis()),
        Ok((_, false)) => "not all voters paused their clients, so a write may be lost".to_owned(),
        Err(problem) => format!("clients were not paused, so a write may be lost: {problem}"),
    };
    context.say(format!(
        "transferred etcd leadership to {transferee:x}; {how}"
    ));
    Ok(())
}

/// Pauses the local clients, and returns the active pause and whether all other voters have paused theirs.
async fn call_until_all_hold(
    metrics: &Metrics,
    gate: &Gate,
    others: &[Vec<SocketAddr>],
) -> Result<(Hold, bool), Problem> {
    // A voter that is not ready by now will also miss the later calls.
    let mut left = if all_are_ready(others).await {
        ROUNDS
    } else {
        1
    };
    loop {
        let next = tokio::time::Instant::now() + ROUND_INTERVAL;
        gate.raise(PeerSignal::Call, CALL_DURATION).await?;
        let hold = gate.hold().await?;
        let all = all_hold(metrics, &hold, others).await;
        left -= 1;
        if all || left == 0 {
            return Ok((hold, all));
        }
        gate.release().await?;
        tokio::time::sleep_until(next).await;
    }
}

async fn all_are_ready(others: &[Vec<SocketAddr>]) -> bool {
    let since = Instant::now();
    while !all_signal(PeerSignal::Ready, others).await {
        if since.elapsed() >= RENDEZVOUS_TIMEOUT {
            return false;
        }
        tokio::time::sleep(POLL).await;
    }
    true
}

async fn all_hold(metrics: &Metrics, hold: &Hold, others: &[Vec<SocketAddr>]) -> bool {
    let mut idle = 0;
    while hold.can_start() {
        idle = idle_reads(idle, metrics.read().await.ok());
        if idle >= IDLE_READS && all_signal(PeerSignal::Holds, others).await {
            return true;
        }
        tokio::time::sleep(POLL).await;
    }
    false
}

/// Counts the consecutive reads without a pending proposal. After a failed read, a proposal may be pending.
fn idle_reads(before: u32, read: Option<Gauges>) -> u32 {
    match read {
        Some(gauges) if gauges.pending == 0 => before + 1,
        Some(_) | None => 0,
    }
}

/// Whether every member shows the signal on at least one of its addresses.
async fn all_signal(sign: PeerSignal, members: &[Vec<SocketAddr>]) -> bool {
    let mut looks = JoinSet::new();
    for addresses in members {
        let addresses = addresses.clone();
        looks.spawn(async move {
            for address in addresses {
                if sign.is_raised(address).await {
                    return true;
                }
            }
            false
        });
    }
    looks.join_all().await.into_iter().all(|shown| shown)
}

/// Resolves each member's client addresses.
async fn addresses(members: &[Member]) -> Vec<Vec<SocketAddr>> {
    let mut all = Vec::new();
    for member in members {
        let mut addresses = Vec::new();
        for url in &member.client_ur_ls {
            let ca = url.strip_prefix("https://").unwrap_or(url);
            if let Ok(found) = tokio::net::lookup_host(ca.trim_end_matches('/')).await {
                addresses.extend(found);
            }
        }
        all.push(addresses);
    }
    all
}
