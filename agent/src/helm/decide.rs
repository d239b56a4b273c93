//! Decides what brings a release from its revisions to the wanted chart and values. Pure.

pub use super::revisions::{Revision, Status};

#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// Oldest first.
    pub history: &'a [Revision],
    /// The digest of the wanted chart and values.
    pub digest: &'a str,
    /// The revision that ran when all add-ons were last ready.
    pub last_good: Option<u64>,
    /// quorate has installed the release, and it has not been ready since.
    pub was_never_ready: bool,
    /// A Job of the newest revision has failed, and only Helm creates it again.
    pub must_repeat_job: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Keep,
    Install,
    /// Install again, over what a failed installation has left.
    Reinstall,
    Upgrade,
    RollBack {
        to: u64,
        failed: u64,
    },
    /// Mark this interrupted revision as failed, because Helm refuses to touch a release that has one, and decide again.
    Abandon(u64),
    /// Someone else's Helm command has not ended.
    Refuse,
}

pub fn decide(facts: Facts<'_>) -> Decision {
    let Some(newest) = facts.history.last() else {
        return Decision::Install;
    };
    let is_current = newest.status == Status::Deployed && newest.digest == facts.digest;
    if is_current && !facts.must_repeat_job {
        Decision::Keep
    } else if is_failed_installation(facts) {
        Decision::Reinstall
    } else if let Some(rollback) = rollback(facts) {
        rollback
    } else if !newest.status.is_pending() {
        Decision::Upgrade
    } else if newest.is_own || ends_with_own_rollback(facts) {
        Decision::Abandon(newest.number)
    } else {
        Decision::Refuse
    }
}

/// Helm counts a revision as deployed before its pods are ready. If none has got that far, the history itself is the proof.
fn is_failed_installation(facts: Facts<'_>) -> bool {
    let history = facts.history;
    let is_whole = history.first().is_some_and(|oldest| oldest.number == 1);
    let has_failed =
        |revision: &Revision| revision.status == Status::Failed || revision.status.is_pending();
    is_whole
        && history.iter().all(|revision| revision.is_own)
        && (facts.was_never_ready || history.iter().all(has_failed))
}

/// Returns to the deployed or the last good revision if it is the wanted one, and a later one is quorate's. An upgrade would run the
/// old version's upgrade hooks, and leave all that a failed revision has added.
fn rollback(facts: Facts<'_>) -> Option<Decision> {
    let is_wanted = |revision: &Revision| revision.digest == facts.digest;
    let is_good = |revision: &Revision| {
        revision.status == Status::Deployed || facts.last_good == Some(revision.number)
    };
    let is_target = |revision: &Revision| is_wanted(revision) && is_good(revision);
    let is_earlier_rollback =
        |revision: &Revision| is_wanted(revision) && revision.status != Status::PendingUpgrade;
    let at = facts.history.iter().rposition(is_target)?;
    let mut later = facts.history[at + 1..].iter();
    let failed = later.rfind(|revision| !is_earlier_rollback(revision))?;
    failed.is_own.then_some(Decision::RollBack {
        to: facts.history[at].number,
        failed: failed.number,
    })
}

/// A rollback has the labels of its target. quorate undoes only a revision of its own that has failed.
fn ends_with_own_rollback(facts: Facts<'_>) -> bool {
    let [.., undone, newest] = facts.history else {
        return false;
    };
    newest.status == Status::PendingRollback
        && undone.is_own
        && facts.last_good != Some(undone.number)
}

#[cfg(test)]
mod tests {
    use super::Decision::*;
    use super::Status::*;
    use super::*;

    const OWN: bool = true;
    const COPIED: bool = false;

    fn decide_for(
        revisions: &[(Status, &str, bool)],
        digest: &str,
        edit: impl FnOnce(&mut Facts<'_>),
    ) -> Decision {
        let numbered = revisions.iter().zip(1..);
        let history = Vec::from_iter(numbered.map(|((status, digest, is_own), number)| Revision {
            number,
            status: *status,
            digest: (*digest).to_owned(),
            created: None,
            is_own: *is_own,
        }));
        let mut facts = Facts {
            history: &history,
            digest,
            last_good: None,
            was_never_ready: false,
            must_repeat_job: false,
        };
        edit(&mut facts);
        decide(facts)
    }

    #[test]
    fn a_failed_revision_is_rolled_back_if_the_deployed_one_is_wanted() {
        let deployed = (Deployed, "old", OWN);
        let failed = (Failed, "new", OWN);
        let upgrading = (PendingUpgrade, "new", OWN);
        let rolling_back = (PendingRollback, "old", COPIED);
        let someone_elses = (PendingUpgrade, "old", COPIED);
        let back = RollBack { to: 1, failed: 2 };
        for (revisions, wanted, expected) in [
            (&[deployed, failed][..], "old", back),
            (&[deployed, upgrading, rolling_back], "old", back),
            (&[deployed, failed], "new", Upgrade),
            (&[deployed, upgrading], "new", Abandon(2)),
            (&[deployed, failed, rolling_back], "newer", Abandon(3)),
            (&[deployed, failed, someone_elses], "old", Refuse),
            (&[deployed], "old", Keep),
            (&[], "old", Install),
        ] {
            let decision = decide_for(revisions, wanted, |_| ());
            assert_eq!(decision, expected, "{revisions:?} to {wanted}");
        }
    }

    #[test]
    fn only_a_return_to_the_last_good_revision_rolls_a_deployed_one_back() {
        let history = [(Superseded, "old", OWN), (Deployed, "new", OWN)];
        let with = |good| decide_for(&history, "old", |facts| facts.last_good = Some(good));
        assert_eq!([1, 2].map(with), [RollBack { to: 1, failed: 2 }, Upgrade]);
    }

    #[test]
    fn a_persons_rollback_of_a_good_revision_is_left_alone() {
        let history = [
            (Superseded, "old", OWN),
            (Deployed, "new", OWN),
            (PendingRollback, "old", COPIED),
        ];
        let decision = decide_for(&history, "newer", |facts| facts.last_good = Some(2));
        assert_eq!(decision, Refuse);
    }

    #[test]
    fn only_a_release_that_is_known_never_to_have_worked_is_installed_again() {
        let failed = (Failed, "old", OWN);
        let deployed = (Deployed, "old", OWN);
        for (revisions, was_never_ready, expected) in [
            (&[failed, failed][..], false, Reinstall),
            (&[(PendingInstall, "old", OWN)], false, Reinstall),
            (&[deployed], true, Reinstall),
            (&[deployed], false, Upgrade),
            (&[failed, (Deployed, "old", COPIED)], true, Upgrade),
        ] {
            let decision = decide_for(revisions, "new", |facts| {
                facts.was_never_ready = was_never_ready;
            });
            assert_eq!(decision, expected, "{revisions:?}");
        }
    }
}
