//! Gives the virtual IP to another load balancer at a moment when no request is in flight. Connections cannot move with the address.
//!
//! ```text
//!   hold new connections ─> the others end, or are reset between two requests ─> keepalived resigns ─> the held clients reach the next holder
//! ```
//!
//! HAProxy does not see the requests inside TLS, so they are inferred from which side has sent data last.

use super::{CONFIG_FILE, UNIT, address, view};
use crate::context::Context;
use crate::host::{files, service};
use crate::net::connections::{self, Activity, Id};
use crate::net::traffic_pause::{self, MAX_HOLD};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_proto::v1::{Code, Problem};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Each attempt delays some clients by a second. After the last, the address moves in any case.
const ATTEMPTS: u32 = 3;
/// The first held client tries again after a second, and the next holder needs 0.3 s of that to take over.
const WINDOW: Duration = Duration::from_millis(450);
/// An answer is complete if nothing has followed it for this long.
const QUIET: Duration = Duration::from_millis(80);
/// Data that has no answer after this long is taken to need none, like an acknowledgement in HTTP/2.
const LONGEST_REQUEST: Duration = Duration::from_secs(5);
/// In a younger connection, silence may be a pause in the TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(10);

/// Does nothing unless this node holds the address and has a peer. keepalived stands by afterwards. A failure is only reported, because the
/// address also moves when the machine stops.
pub async fn run(context: &Context) {
    let paths = &context.paths;
    let config = files::read_text(&paths.at(CONFIG_FILE)).unwrap_or_default();
    let can_move = config.contains("unicast_peer") && view(paths).is_some_and(|state| state.held);
    let Some(address) = address(paths).filter(|_| can_move) else {
        return;
    };
    let outcome = match service::property(UNIT, "MainPID")
        .await
        .map(|pid| pid.parse())
    {
        // systemd starts it again. `systemctl restart` would take too long on a busy machine.
        Ok(Ok(pid @ 2..)) => hand_over(address, || kill(Pid::from_raw(pid), Signal::SIGTERM)).await,
        Ok(_) => Err(failed(Errno::ESRCH)),
        Err(problem) => Err(problem),
    };
    context.say(match outcome {
        Ok(0) => "handed the virtual IP over".to_owned(),
        Ok(busy) => {
            format!("handed the virtual IP over, which ended {busy} connections that stayed busy")
        }
        Err(problem) => format!("cannot hand the virtual IP over between requests: {problem}"),
    });
}

/// Returns the number of connections that were cut.
async fn hand_over(
    address: IpAddr,
    resign: impl Fn() -> nix::Result<()>,
) -> Result<usize, Problem> {
    let mut attempt = 1;
    loop {
        let settled = settle(address).await.map_err(failed)?;
        let deadline = Instant::now() + WINDOW;
        traffic_pause::hold_new_connections(address).await?;
        let busy = end_connections(address, &settled, deadline).await;
        if busy == Ok(0) || attempt == ATTEMPTS {
            let resigned = resign();
            sleep(MAX_HOLD).await;
            traffic_pause::admit_new_connections().await?;
            return resigned.and(busy).map_err(failed);
        }
        traffic_pause::admit_new_connections().await?;
        // The held clients connect meanwhile.
        sleep(2 * MAX_HOLD).await;
        attempt += 1;
    }
}

/// Gives slow requests time to end while nobody is held. Returns the connections that are past their handshakes.
async fn settle(address: IpAddr) -> nix::Result<BTreeSet<Id>> {
    let deadline = Instant::now() + LONGEST_REQUEST;
    loop {
        let earlier = connections::to(address)?;
        sleep(HANDSHAKE).await;
        let is_slow = |(_, activity): &(Id, Activity)| {
            awaits_answer(activity) && activity.since_received > WINDOW
        };
        if Instant::now() >= deadline || !connections::to(address)?.iter().any(is_slow) {
            return Ok(earlier.into_iter().map(|(id, _)| id).collect());
        }
    }
}

/// Returns the number of connections that are left.
async fn end_connections(
    address: IpAddr,
    settled: &BTreeSet<Id>,
    deadline: Instant,
) -> nix::Result<usize> {
    loop {
        let mut busy = 0;
        for (id, activity) in connections::to(address)? {
            match settled.contains(&id) && is_idle(&activity) {
                true => connections::reset(id)?,
                false => busy += 1,
            }
        }
        if busy == 0 || Instant::now() >= deadline {
            return Ok(busy);
        }
        sleep(POLL).await;
    }
}

fn awaits_answer(activity: &Activity) -> bool {
    activity.since_received < activity.since_sent.min(LONGEST_REQUEST)
}

fn is_idle(activity: &Activity) -> bool {
    !activity.has_queued && !awaits_answer(activity) && activity.since_sent >= QUIET
}

fn failed(error: Errno) -> Problem {
    Problem::new(Code::KeepalivedFailed, error.desc()).at(UNIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_idle_only_between_an_answer_and_the_next_request() {
        for (sent_ms, received_ms, has_queued, idle) in [
            (100, 120, false, true),
            (100, 100, false, true),
            (100, 120, true, false),
            (10, 9_000, false, false),
            (9_000, 3_000, false, false),
            (9_000, 8_000, false, true),
        ] {
            let [since_sent, since_received] = [sent_ms, received_ms].map(Duration::from_millis);
            let activity = Activity {
                has_queued,
                since_sent,
                since_received,
            };
            assert_eq!(is_idle(&activity), idle, "{activity:?}");
        }
    }
}
