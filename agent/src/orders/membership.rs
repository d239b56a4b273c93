//! Changes etcd's membership through the API of a healthy member, for both distributions.
//!
//! Each change does a linearizable read, makes a pure decision ([`add::decide`], [`promote::decide`], [`remove::decide`]), sends one call,
//! and reads again. If a reply is lost, the member list shows whether the call took effect.

pub mod add;
pub(crate) mod before_stop;
pub mod promote;
pub mod remove;
#[cfg(test)]
pub(crate) mod tests;
pub mod transfer_leadership;

use crate::context::{Context, Outcome};
use crate::etcd::{EtcdAccess, EtcdClient, EtcdFailure};
use crate::kubernetes::kubeconfig::split_url;
use crate::net::kill_connections;
use quorate_proto::etcd::Member;
use quorate_proto::v1::{Code, OrderResult, OrderStatus, Problem};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A membership change waits for a disk write on a majority; etcd itself gives up after 7 s.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// Pause after "unhealthy cluster". That state lasts up to 5 s, so faster retries gain nothing.
const REFUSED_PAUSE: Duration = Duration::from_millis(250);
/// Pause after a transient failure, such as a leader election or a restart.
const TRANSIENT_PAUSE: Duration = Duration::from_millis(200);
/// How long transient failures may persist. An election takes 2 s, and a restart of the member 5 s.
const RETRY_WINDOW: Duration = Duration::from_secs(15);

/// The healthy member that a change is made through.
pub struct LocalMember {
    access: EtcdAccess,
    client: EtcdClient,
    deadline: Instant,
}

/// Why a change was not made.
#[derive(Debug)]
pub enum Abort {
    /// A precondition did not hold; nothing was changed.
    Refused(Problem),
    Failed(Problem),
}

/// The retry state of one order.
#[derive(Default)]
pub struct Retries {
    /// Calls that etcd rejected, although the caller should have waited until they were allowed.
    pub rejected: u32,
    failing_since: Option<Instant>,
}

impl LocalMember {
    pub fn local(context: &Context) -> Result<Self, Problem> {
        Ok(LocalMember::new(
            EtcdAccess::required(&context.paths)?,
            context.deadline,
        ))
    }

    pub fn new(access: EtcdAccess, deadline: Instant) -> Self {
        LocalMember {
            client: EtcdClient::new(&access, CALL_TIMEOUT),
            access,
            deadline,
        }
    }

    /// Returns the current members. etcd 3.4 serves the list from memory, so a linearizable read goes first. That proves that there is a
    /// quorum and that this member has applied all earlier changes.
    async fn members(&self) -> Result<Vec<Member>, EtcdFailure> {
        self.client.linearizable_read().await?;
        self.client.member_list(true).await
    }

    /// Sleeps, unless the deadline comes first.
    async fn pause(&self, pause: Duration, waiting_for: &Problem) -> Result<(), Abort> {
        if Instant::now() + pause >= self.deadline {
            return Err(Abort::Failed(waiting_for.clone()));
        }
        tokio::time::sleep(pause).await;
        Ok(())
    }
}

impl Retries {
    /// Reads the member list, and retries while the failure is transient.
    async fn members(&mut self, via: &LocalMember) -> Result<Vec<Member>, Abort> {
        loop {
            match via.members().await {
                Ok(members) => return Ok(members),
                Err(failure) => self.after_failure(via, &failure).await?,
            }
        }
    }

    fn succeeded(&mut self) {
        self.failing_since = None;
    }

    /// Pauses after a transient failure. Fails the order after any other failure, or if transient ones persist.
    async fn after_failure(
        &mut self,
        via: &LocalMember,
        failure: &EtcdFailure,
    ) -> Result<(), Abort> {
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        if !failure.is_transient() || since.elapsed() > RETRY_WINDOW {
            return Err(Abort::Failed(failure.problem()));
        }
        via.pause(TRANSIENT_PAUSE, &failure.problem()).await
    }

    /// Pauses after etcd has rejected a call because of its own health check.
    async fn rejected(&mut self, via: &LocalMember, failure: &EtcdFailure) -> Result<(), Abort> {
        self.rejected += 1;
        via.pause(REFUSED_PAUSE, &failure.problem()).await
    }
}

/// Builds the order's outcome, which always includes the number of rejected calls.
fn outcome(ending: Result<OrderResult, Abort>, tries: &Retries) -> Outcome {
    let (status, problem) = match &ending {
        Ok(_) => (OrderStatus::Succeeded, None),
        Err(Abort::Refused(problem)) => (OrderStatus::Refused, Some(problem.clone())),
        Err(Abort::Failed(problem)) => (OrderStatus::Failed, Some(problem.clone())),
    };
    Outcome::with(|result| {
        *result = ending.unwrap_or_default();
        result.set_status(status);
        (result.problem, result.rejected_calls) = (problem, tries.rejected);
    })
}

/// Closes the connections to a member before its removal. etcd stalls for up to five seconds per stream that is full of data that a dead
/// peer never acknowledged. The leader's streams are, and this runs on the leader's node. A live member reconnects at once.
async fn close_connections(context: &Context, peer_url: &str) {
    let Some((host, port)) = split_url(peer_url) else {
        return;
    };
    let Ok(address) = host.parse() else {
        return;
    };
    if let Err(problem) = kill_connections::kill_connections(address, port).await {
        context.say(format!(
            "etcd may stall for a few seconds, because its connections to {host} could not be closed: {problem}"
        ));
    }
}

/// Formats a member for errors, as in "n1 8e9e05c52164694d https://10.0.0.1:2380".
fn describe(member: &Member) -> String {
    let name = match member.name.as_str() {
        "" => "(not started)",
        name => name,
    };
    let kind = if member.is_learner { "learner " } else { "" };
    format!(
        "{kind}{name} {:x} {}",
        member.id,
        member.peer_ur_ls.join(",")
    )
}

fn describe_all<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    Vec::from_iter(members.into_iter().map(describe)).join("; ")
}

/// The problem of an order that was planned for other members.
fn outdated(code: Code, what: String, peer_url: &str) -> Problem {
    let problem = Problem::new(code, what).at(peer_url);
    problem.next("run `quorate plan` to review the current members")
}

fn has_peer_url(member: &Member, peer_url: &str) -> bool {
    member.peer_ur_ls.iter().any(|url| url == peer_url)
}

fn voters(members: &[Member]) -> BTreeSet<u64> {
    members
        .iter()
        .filter(|member| !member.is_learner)
        .map(|member| member.id)
        .collect()
}

fn voters_differ(members: &[Member], expected: &[u64], peer_url: &str) -> Problem {
    let list = |ids: BTreeSet<u64>| {
        ids.iter()
            .map(|id| format!("{id:x}"))
            .collect::<Vec<_>>()
            .join(" ")
    };
    let expected = list(expected.iter().copied().collect());
    let present = list(voters(members));
    let what = format!("etcd's voters are [{present}], but the order expects [{expected}]");
    outdated(Code::VotersChanged, what, peer_url)
        .because("the membership changed after this step was planned")
}
