//! Removes an orphaned etcd member at the operator's request. [`crate::membership::orphans`] makes the change, as it does for the orphans
//! that are removed automatically; this operation waits for its end.

use super::{Operation, Planned};
use crate::model::{Advance, Decision, Facts, Inputs, Member, OrphanRemoval, Outcome};

impl Operation for OrphanRemoval {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        Decision {
            advance: is_gone(cx.facts, self).then_some(Advance::Complete),
            ..Decision::default()
        }
    }

    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        Some(planned.removal_outcome(cx))
    }
}

/// Whether the member is no longer listed and the membership lock has been released.
pub fn is_gone(facts: &Facts, orphan: &OrphanRemoval) -> bool {
    let unlisted = |members: &[Member]| members.iter().all(|it| it.id != orphan.member);
    facts.membership_lock.is_none() && facts.member_list().is_ok_and(unlisted)
}
