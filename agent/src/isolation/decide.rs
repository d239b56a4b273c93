//! Decides whether the pods that must not run twice may run on this node (pure).
//!
//! Other nodes take them over only after this node has been silent for longer than `fence_ms`. Each contact that the coordinator is sure to
//! learn of therefore permits them for that long, from the time that it was begun: an acknowledged heartbeat, a renewal of the node's Lease,
//! or the answers of enough witnesses.

use serde::{Deserialize, Serialize};

/// Silence is normal for `fence_ms` divided by this. After that, the node seeks other contact.
const QUIET_DIVISOR: u64 = 4;

/// After a boot, a node has no permit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permit {
    contact_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Nothing,
    /// Call the witnesses, and renew the Lease.
    MakeContact,
    /// The pods are frozen. Ask the API which of them are still this node's.
    Reclaim,
}

impl Permit {
    /// For a node that knows that its pods were its own at this time.
    pub fn since(contact_ms: u64) -> Self {
        let contact_ms = Some(contact_ms);
        Permit { contact_ms }
    }

    pub fn has_expired(&self) -> bool {
        self.contact_ms.is_none()
    }

    /// Takes in the time and the newest contact. Contact does not revive an expired permit, because a takeover may have begun.
    pub fn advance(&mut self, contact_ms: Option<u64>, now_ms: u64, fence_ms: u64) -> Action {
        let silence = |at: u64| now_ms.saturating_sub(at);
        let valid = self.contact_ms.filter(|at| silence(*at) < fence_ms);
        self.contact_ms = valid.and(valid.max(contact_ms));
        match self.contact_ms {
            None => Action::Reclaim,
            Some(at) if silence(at) >= fence_ms / QUIET_DIVISOR => Action::MakeContact,
            Some(_) => Action::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_extends_a_permit_only_until_it_has_expired() {
        let mut permit = Permit::since(0);
        for (now_ms, contact_ms, expected) in [
            (2_999, None, Action::Nothing),
            (3_000, None, Action::MakeContact),
            (11_999, Some(10_000), Action::Nothing),
            (21_999, Some(5), Action::MakeContact),
            (22_000, Some(21_999), Action::Reclaim),
            (23_000, Some(23_000), Action::Reclaim),
        ] {
            assert_eq!(permit.advance(contact_ms, now_ms, 12_000), expected);
            assert_eq!(permit.has_expired(), expected == Action::Reclaim);
        }
        assert!(Permit::default().has_expired());
    }
}
