//! Membership orders against the model's etcd, with the real agent's decisions ([`add::decide`] and the like), its retries, and
//! replies that get lost.

use super::{Abort, POLL_MS, Worker};
use quorate_agent::etcd::EtcdRefusal;
use quorate_agent::orders::membership::{add, promote, remove};
use quorate_model::etcd::{self, Refusal};
use quorate_model::{Change, REMOVAL_REFUSED};
use quorate_proto::etcd::Member;
use quorate_proto::v1::*;

// The agent's own intervals.
const REJECTED_PAUSE_MS: u64 = 250;
const RETRY_PAUSE_MS: u64 = 200;
const RETRY_DEADLINE_MS: u64 = 15_000;

pub async fn change(
    worker: &Worker,
    order: &Order,
    change: Change<'_>,
    result: &mut OrderResult,
) -> Result<(), Abort> {
    let mut client = Client {
        worker,
        order,
        rejected: 0,
        failing_since: None,
    };
    let member = match change {
        Change::Add(it) => client.add(it).await,
        Change::Promote(it) => client.promote(it).await,
        Change::Remove(it) => client.remove(it).await.map(|()| 0),
    };
    result.rejected_calls = client.rejected;
    result.member_id = member?;
    Ok(())
}

/// Calls etcd through the member on the worker's node.
struct Client<'a> {
    worker: &'a Worker,
    order: &'a Order,
    rejected: u32,
    failing_since: Option<u64>,
}

fn refused(code: &str, what: &str) -> Abort {
    Abort::Refused(Problem::unlisted(code, what))
}

fn failed(code: &str, what: &str) -> Abort {
    Abort::Failed(Problem::unlisted(code, what))
}

impl Client<'_> {
    async fn add(&mut self, order: &AddMember) -> Result<u64, Abort> {
        loop {
            match add::decide(&self.members().await?, order) {
                add::Decision::AlreadyAdded(id) => return Ok(id),
                add::Decision::AddressTaken(_) => {
                    return Err(refused("peer-url-taken", "a voter has the peer URL"));
                }
                add::Decision::VotersDiffer => {
                    return Err(refused("voters-changed", "the voters have changed"));
                }
                add::Decision::OtherLearner => {
                    return Err(Abort::Failed(Refusal::TooManyLearners.into()));
                }
                add::Decision::Add => {}
            }
            match self.call(Change::Add(order)).await? {
                Ok(id) => return Ok(id),
                Err(Refusal::Unhealthy) => self.pause_rejected().await?,
                Err(refusal @ (Refusal::TooManyLearners | Refusal::NotEnoughStarted)) => {
                    self.rejected += 1;
                    return Err(Abort::Failed(refusal.into()));
                }
                Err(Refusal::PeerUrlExists) => self.failing_since = None,
                Err(refusal) => self.retry(refusal).await?,
            }
        }
    }

    async fn promote(&mut self, order: &PromoteMember) -> Result<u64, Abort> {
        let world = &self.worker.world;
        let deadline = world.now_ms() + u64::from(self.order.timeout_seconds) * 1_000;
        loop {
            let members = self.members().await?;
            let is_late = world.now_ms() + 2 * POLL_MS >= deadline;
            match promote::decide(&members, order) {
                promote::Decision::Missing => {
                    return Err(failed("member-missing", "the learner was removed"));
                }
                promote::Decision::AlreadyVoter => return Ok(order.member_id),
                promote::Decision::NotStarted if is_late => {
                    return Err(failed("learner-not-started", "the learner has not started"));
                }
                promote::Decision::NotStarted => {
                    self.worker.work(2 * POLL_MS, 2 * POLL_MS).await?;
                    continue;
                }
                promote::Decision::Promote => {}
            }
            match self.call(Change::Promote(order)).await? {
                Ok(id) => return Ok(id),
                Err(Refusal::LearnerNotReady) if is_late => {
                    return Err(failed("learner-not-ready", "the learner is not in sync"));
                }
                Err(Refusal::LearnerNotReady | Refusal::NotALearner | Refusal::MemberNotFound) => {
                    self.pause(POLL_MS).await?;
                }
                Err(Refusal::Unhealthy | Refusal::NotEnoughStarted) => {
                    self.pause_rejected().await?
                }
                Err(refusal) => self.retry(refusal).await?,
            }
        }
    }

    async fn remove(&mut self, order: &RemoveMember) -> Result<(), Abort> {
        loop {
            let allowed = match remove::decide(&self.members().await?, order) {
                remove::Decision::Gone => return Ok(()),
                remove::Decision::Mismatch => Err("the member has another peer URL"),
                remove::Decision::IsVoter => Err("the member is a voter"),
                remove::Decision::Started => Err("the member has started"),
                remove::Decision::VotersDiffer => Err("the voters have changed"),
                remove::Decision::Learner => Ok(()),
                remove::Decision::Voter { target, rest } => {
                    self.prepare_removal(target.id, &rest, order.dead)
                }
            };
            allowed.map_err(|why| refused(REMOVAL_REFUSED, why))?;
            match self.call(Change::Remove(order)).await? {
                Ok(_) | Err(Refusal::MemberNotFound) => return Ok(()),
                Err(Refusal::Unhealthy | Refusal::NotEnoughStarted) => {
                    self.pause_rejected().await?
                }
                Err(refusal) => self.retry(refusal).await?,
            }
        }
    }

    /// Checks that the other voters keep their quorum without the target, and moves the leadership away from it.
    fn prepare_removal(
        &self,
        target: u64,
        rest: &[Member],
        dead: bool,
    ) -> Result<(), &'static str> {
        let model = &mut self.worker.world.lock().model;
        let via = model.connections(&self.worker.name);
        let via = via.ok_or("the local member does not answer")?;
        if via.member == target {
            return Err("a voter cannot be removed through itself");
        }
        if dead && via.reaches(target) {
            return Err("the member was declared dead, but it answers");
        }
        let mut healthy = rest.iter().map(|it| it.id).filter(|it| via.reaches(*it));
        if !remove::keeps_quorum(rest.len(), healthy.clone().count()) {
            return Err("the remaining voters would have no quorum");
        }
        if via.reaches(target)
            && let Some(next) = healthy.next()
            && let Some(cluster) = model.cluster_mut(via.cluster)
        {
            cluster.move_leader(target, next);
        }
        Ok(())
    }

    /// Waits after an answer that shows that etcd works.
    async fn pause(&mut self, ms: u64) -> Result<(), Abort> {
        self.failing_since = None;
        self.worker.work(ms, ms).await
    }

    async fn pause_rejected(&mut self) -> Result<(), Abort> {
        self.rejected += 1;
        self.pause(REJECTED_PAUSE_MS).await
    }

    /// Waits for the next attempt if the agent takes the error for transient and the deadline has not passed. Fails otherwise.
    async fn retry(&mut self, refusal: Refusal) -> Result<(), Abort> {
        let now = self.worker.world.now_ms();
        let since = *self.failing_since.get_or_insert(now);
        let is_transient =
            EtcdRefusal::classify(&refusal.to_string()).is_some_and(|it| it.is_transient());
        if !is_transient || now - since > RETRY_DEADLINE_MS {
            return Err(Abort::Failed(refusal.into()));
        }
        self.worker.work(RETRY_PAUSE_MS, RETRY_PAUSE_MS).await
    }

    /// Reads the member list linearizably, with retries.
    async fn members(&mut self) -> Result<Vec<Member>, Abort> {
        let Worker { world, name, .. } = self.worker;
        let wire = |member: &etcd::Member| Member {
            id: member.id,
            name: member.name.clone(),
            peer_ur_ls: vec![member.peer_url.clone()],
            is_learner: member.learner,
            ..Member::default()
        };
        loop {
            self.worker.work(1, 15).await?;
            world.settle();
            let read = (world.lock().model.read(name))
                .map(|(cluster, _)| cluster.members.iter().map(wire).collect());
            match read {
                Ok(members) => return Ok(members),
                Err(refusal) => self.retry(refusal).await?,
            }
        }
    }

    /// etcd admits the request, commits it if it still can, and replies. The reply may get lost.
    async fn call(&self, change: Change<'_>) -> Result<Result<u64, Refusal>, Abort> {
        let Worker { world, name, .. } = self.worker;
        self.worker.work(1, 15).await?;
        world.settle();
        if let Err(refusal) = world.lock().model.admit(name, change) {
            return Ok(Err(refusal));
        }
        // Another request may overtake this one, and etcd commits it even if the caller dies meanwhile.
        let is_slow = world.lock().random.chance(30);
        let survived = self.worker.work(1, if is_slow { 1_500 } else { 20 }).await;
        let committed = self.commit(change);
        survived?;
        self.worker.work(1, 15).await?;
        if world.lock().fault_occurs(10) {
            world.fault("etcd's reply is lost", name);
            return Ok(Err(Refusal::Timeout));
        }
        Ok(committed)
    }

    fn commit(&self, change: Change<'_>) -> Result<u64, Refusal> {
        let Worker { world, name, .. } = self.worker;
        world.settle();
        let mut state = world.lock();
        let voters = state.voters();
        let member = state.model.commit(name, change)?;
        let what = match change {
            Change::Add(_) => format!("added {member:x}"),
            Change::Promote(_) => format!("promoted {member:x}"),
            Change::Remove(_) => {
                state.checks.removal(member, &voters, "is removed");
                format!("removed {member:x}")
            }
        };
        state.checks.effect(&self.order.id, what.clone());
        drop(state);
        world.trace(&format!("etcd: {what} through {name}"));
        world.settle();
        Ok(member)
    }
}
