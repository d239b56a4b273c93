//! Polls etcd's member list in the background, and records violated invariants.

use super::etcd;
use crate::lab::Host;
use std::collections::BTreeSet;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Each poll starts a process on a host, so polling is limited. A learner takes longer than this to start and catch up.
const PAUSE: Duration = Duration::from_millis(150);
/// The member list changes at most once in this time, because quorate waits for five stable seconds before an addition.
/// Two changes between closer polls were concurrent. The exception is the removal of a stale learner, which changes no
/// vote and may be followed by an addition immediately.
const ONE_CHANGE: Duration = Duration::from_secs(1);

pub struct Observer {
    /// Dropping it ends the thread.
    stop: Sender<()>,
    thread: JoinHandle<(usize, Vec<String>)>,
}

impl Observer {
    /// Polls whichever of these hosts responds.
    pub fn start(hosts: Vec<Host>) -> Self {
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let mut reads = 0;
            let mut violations = Vec::new();
            let mut before: Option<(Instant, Vec<etcd::Member>)> = None;
            loop {
                let asked = Instant::now();
                if let Some(members) = hosts.iter().find_map(|host| etcd::members(host).ok()) {
                    reads += 1;
                    let last = before.as_ref().filter(|(at, _)| at.elapsed() < ONE_CHANGE);
                    let concurrent = last.and_then(|(_, last)| two_at_once(last, &members));
                    violations.extend(violation(&members).or(concurrent));
                    before = Some((asked, members));
                }
                if stopped.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) {
                    return (reads, violations);
                }
            }
        });
        Observer { stop, thread }
    }

    /// Returns the number of lists that were read, and the violations.
    pub fn finish(self) -> (usize, Vec<String>) {
        drop(self.stop);
        let ended = self.thread.join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Never more than one learner, never a voter that has not started.
fn violation(members: &[etcd::Member]) -> Option<String> {
    let learners = members.iter().filter(|m| m.learner).count();
    let unstarted = members
        .iter()
        .filter(|m| !m.learner && m.name.is_empty())
        .count();
    (learners > 1 || unstarted > 0)
        .then(|| format!("{learners} learners, {unstarted} unstarted voters: {members:?}"))
}

/// Reports if more than one member was added, removed or promoted, unless a learner replaced a stale one.
fn two_at_once(before: &[etcd::Member], after: &[etcd::Member]) -> Option<String> {
    let known = |list: &[etcd::Member], one: &etcd::Member| {
        list.iter()
            .any(|it| (it.id, it.learner) == (one.id, one.learner))
    };
    let changed = |list: &[etcd::Member], other: &[etcd::Member]| -> Vec<etcd::Member> {
        let new = list.iter().filter(|one| !known(other, one));
        new.cloned().collect()
    };
    let gone = changed(before, after);
    let new = changed(after, before);
    let stale_replaced = matches!(
        (gone.as_slice(), new.as_slice()),
        ([stale], [next]) if stale.learner && stale.name.is_empty() && next.learner
    );
    let ids: BTreeSet<u64> = gone.iter().chain(&new).map(|one| one.id).collect();
    (ids.len() > 1 && !stale_replaced)
        .then(|| format!("concurrent changes: {before:?}, then {after:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, name: &str, learner: bool) -> etcd::Member {
        etcd::Member {
            id,
            name: name.to_owned(),
            peer_url: String::new(),
            learner,
        }
    }

    #[test]
    fn one_learner_and_no_voter_that_has_not_started() {
        let voter = member(1, "n1", false);
        assert_eq!(violation(&[voter.clone(), member(2, "", true)]), None);
        assert!(violation(&[voter.clone(), member(2, "", false)]).is_some());
        let two = [voter, member(2, "", true), member(3, "n3", true)];
        assert!(violation(&two).is_some());
    }

    #[test]
    fn one_change_at_a_time() {
        let one = member(1, "n1", false);
        let two = member(2, "n2", false);
        let learner = member(2, "", true);
        let next = member(3, "", true);
        let started = member(2, "n2", true);
        let list = |members: &[&etcd::Member]| -> Vec<etcd::Member> {
            members.iter().map(|it| (*it).clone()).collect()
        };
        for (before, after, fine) in [
            (list(&[&one]), list(&[&one]), true),
            (list(&[&one]), list(&[&one, &learner]), true),
            (list(&[&one, &learner]), list(&[&one, &two]), true),
            (list(&[&one, &two]), list(&[&two]), true),
            (list(&[&one]), list(&[&two]), false),
            (list(&[]), list(&[&one, &learner]), false),
            (list(&[&one, &learner]), list(&[&one, &next]), true),
            (list(&[&one, &started]), list(&[&one, &next]), false),
            (list(&[&one, &two]), list(&[&one, &next]), false),
        ] {
            assert_eq!(two_at_once(&before, &after).is_none(), fine, "{after:?}");
        }
    }
}
