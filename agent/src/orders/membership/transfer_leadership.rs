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

use super::Via;
use crate::context::{Context, Done, Outcome};
use crate::etcd::{CLIENT_PORT, EtcdAccess, metrics};
use crate::net::traffic_pause::{self, Gate, Hold, Service, Sign};
use quorate_proto::etcd::Member;
use quorate_proto::v1::{HandOver, Problem};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// A busy machine may miss a call, or have a write that takes longer than a hold.
const TURNS: u32 = 3;
/// From one call to the next. Half of it is the clients': those that were held send again within a second, and are to get through.
const BEAT: Duration = Duration::from_secs(2);
/// The orders of all voters start within some hundred milliseconds, on a busy machine within some seconds.
const MEET_WITHIN: Duration = Duration::from_secs(5);
/// How long a call can be seen: shorter than a hold, so that none answers it twice.
const CALLS_FOR: Duration = Duration::from_millis(500);
/// Between two looks at the others, or at etcd's numbers.
const LOOK: Duration = Duration::from_millis(10);
/// That nothing is under way is believed when it was read so often in a row: etcd may first have to read what has arrived.
const IDLE_READS: u32 = 2;

pub async fn run(context: &Context, order: &HandOver) -> Done {
    let access = EtcdAccess::required(&context.paths)?.from(traffic_pause::EXEMPT);
    let via = Via::new(access, context.deadline);
    let told = |failure: crate::etcd::EtcdFailure| failure.problem();
    let status = via.client.status().await.map_err(told)?;
    if status.leader != order.leader {
        context.say("another member leads already");
        return Ok(Outcome::done());
    }
    let itself = status.header.unwrap_or_default().member_id;
    // From here on only what the machines themselves show is asked: some may hold already.
    let members = via.members().await.map_err(told)?;
    let (leader, others): (Vec<Member>, Vec<Member>) = members
        .into_iter()
        .filter(|member| !member.is_learner)
        .partition(|member| member.id == order.leader);
    if itself == order.leader {
        lead_over(context, &via, order.heir, &addresses(&others).await).await?;
    } else {
        follow(context, &addresses(&leader).await).await;
    }
    Ok(Outcome::done())
}

/// A voter that stays. That it could not hold its clients is no failure of the removal.
async fn follow(context: &Context, leader: &[Vec<SocketAddr>]) {
    context.say(match answer_calls(leader).await {
        Ok(Some(held)) => format!("held its clients for {} ms", held.as_millis()),
        Ok(None) => "no other member took the lead while it held its clients".to_owned(),
        Err(problem) => {
            format!("does not hold its clients meanwhile, a write of theirs may be lost: {problem}")
        }
    });
}

/// How long clients were held until another member led; none if no other did.
async fn answer_calls(leader: &[Vec<SocketAddr>]) -> Result<Option<Duration>, Problem> {
    let before = metrics::read().await?.leaders;
    let gate = Gate::open(CLIENT_PORT, Service::Pauses).await?;
    let held = take_turns(&gate, leader, before).await;
    gate.close().await?;
    held
}

async fn take_turns(
    gate: &Gate,
    leader: &[Vec<SocketAddr>],
    before: u64,
) -> Result<Option<Duration>, Problem> {
    gate.show(Sign::Ready, MEET_WITHIN).await?;
    for _ in 0..TURNS {
        if !called(leader, before).await? {
            break;
        }
        if let Some(held) = one_turn(gate, before).await? {
            return Ok(Some(held));
        }
    }
    Ok(None)
}

/// Waits for the leader's call. There will be none once another member leads.
async fn called(leader: &[Vec<SocketAddr>], before: u64) -> Result<bool, Problem> {
    let since = Instant::now();
    while since.elapsed() < MEET_WITHIN {
        if all_show(Sign::Call, leader).await {
            return Ok(true);
        }
        if metrics::read().await?.leaders > before {
            return Ok(false);
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(false)
}

async fn one_turn(gate: &Gate, before: u64) -> Result<Option<Duration>, Problem> {
    let hold = gate.hold().await?;
    let led = leads_meanwhile(gate, &hold, before).await;
    gate.release().await?;
    Ok(led?.then(|| hold.elapsed()))
}

/// Shows when nothing is under way any more; whether another member leads before the hold is over.
async fn leads_meanwhile(gate: &Gate, hold: &Hold, before: u64) -> Result<bool, Problem> {
    let mut idle = 0;
    while !hold.over() {
        let now = metrics::read().await?;
        if now.has_leader && now.leaders > before {
            return Ok(true);
        }
        idle = if now.pending == 0 { idle + 1 } else { 0 };
        if idle == IDLE_READS && hold.lasts() {
            gate.show(Sign::Holds, hold.rest()).await?;
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(false)
}

/// The leader's own part. It moves the leadership in any case: a removal does not fail of a write that may be lost.
async fn lead_over(
    context: &Context,
    via: &Via,
    heir: u64,
    others: &[Vec<SocketAddr>],
) -> Result<(), Problem> {
    let gate = Gate::open(CLIENT_PORT, Service::Pauses).await;
    let held = match &gate {
        Ok(gate) => call_until_all_hold(gate, others).await,
        Err(problem) => Err(problem.clone()),
    };
    let moved = via.client.move_leader(heir).await;
    if let Ok(gate) = gate {
        gate.close().await?;
    }
    moved?;
    let how = match held {
        Ok((hold, true)) => format!(
            "its clients were held for {} ms",
            hold.elapsed().as_millis()
        ),
        Ok((_, false)) => "not all voters held their clients, a write may be lost".to_owned(),
        Err(problem) => format!("clients were not held, a write may be lost: {problem}"),
    };
    context.say(format!("handed the leadership to {heir:x}; {how}"));
    Ok(())
}

/// Returns while clients are held, and whether all others hold theirs.
async fn call_until_all_hold(
    gate: &Gate,
    others: &[Vec<SocketAddr>],
) -> Result<(Hold, bool), Problem> {
    // Who is not there by then will not be there for a later call either.
    let mut left = if all_are_ready(others).await {
        TURNS
    } else {
        1
    };
    loop {
        let next = tokio::time::Instant::now() + BEAT;
        gate.show(Sign::Call, CALLS_FOR).await?;
        let hold = gate.hold().await?;
        let all = all_hold(&hold, others).await?;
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
    while !all_show(Sign::Ready, others).await {
        if since.elapsed() >= MEET_WITHIN {
            return false;
        }
        tokio::time::sleep(LOOK).await;
    }
    true
}

async fn all_hold(hold: &Hold, others: &[Vec<SocketAddr>]) -> Result<bool, Problem> {
    let mut idle = 0;
    while hold.lasts() {
        let pending = metrics::read().await?.pending;
        idle = if pending == 0 { idle + 1 } else { 0 };
        if idle >= IDLE_READS && all_show(Sign::Holds, others).await {
            return Ok(true);
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(false)
}

/// Each of them at one of its addresses at least.
async fn all_show(sign: Sign, members: &[Vec<SocketAddr>]) -> bool {
    let mut looks = JoinSet::new();
    for addresses in members {
        let addresses = addresses.clone();
        looks.spawn(async move {
            for address in addresses {
                if sign.is_shown(address).await {
                    return true;
                }
            }
            false
        });
    }
    looks.join_all().await.into_iter().all(|shown| shown)
}

/// Where each member's clients come in.
async fn addresses(members: &[Member]) -> Vec<Vec<SocketAddr>> {
    let mut all = Vec::new();
    for member in members {
        let mut addresses = Vec::new();
        for url in &member.client_ur_ls {
            let authority = url.strip_prefix("https://").unwrap_or(url);
            if let Ok(found) = tokio::net::lookup_host(authority.trim_end_matches('/')).await {
                addresses.extend(found);
            }
        }
        all.push(addresses);
    }
    all
}
