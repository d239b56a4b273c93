//! Decides whether a node or a user still depends on the CA that a rotation is going to drop (pure).
//!
//! An issued certificate proves nothing, because the response may be lost. A node has moved once it opens a session with its newest one.

use super::{CertificateRecord, NextCaUse};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// To the next CA.
    Forward,
    Back,
}

#[derive(Clone, Copy, Debug)]
pub struct Course<'a> {
    /// The subject of the next CA.
    pub next: &'a str,
    pub direction: Direction,
}

impl Course<'_> {
    pub fn has_moved(self, node: Option<&NextCaUse>) -> bool {
        let own = node.filter(|it| it.subject == self.next);
        match self.direction {
            Direction::Forward => own.is_some_and(|it| it.is_confirmed),
            Direction::Back => own.is_none(),
        }
    }

    /// The node's state once it was issued another certificate.
    pub fn after_renewal(self, node: Option<NextCaUse>) -> Option<NextCaUse> {
        match self.has_moved(node.as_ref()) {
            true => node,
            false => Some(self.next_ca_use(false)),
        }
    }

    /// The state of a node that can only have a certificate of `issuer`.
    pub fn holding(self, issuer: &str) -> Option<NextCaUse> {
        (issuer == self.next).then(|| self.next_ca_use(true))
    }

    fn next_ca_use(self, is_confirmed: bool) -> NextCaUse {
        NextCaUse {
            subject: self.next.to_owned(),
            is_confirmed,
        }
    }

    /// The identities of the users whose newest valid certificate is of the CA that is dropped.
    pub fn users_behind(self, certificates: &[CertificateRecord], now: i64) -> Vec<&str> {
        let mut newest = BTreeMap::new();
        for it in certificates {
            let is_valid = it.revoked_unix.is_none() && it.expires_unix > now;
            if is_valid && !it.identity.starts_with("agent/") {
                let is_next = it.next_ca.as_deref() == Some(self.next);
                let this = (
                    it.issued_unix,
                    is_next == (self.direction == Direction::Forward),
                );
                let known = newest.entry(it.identity.as_str()).or_insert(this);
                *known = this.max(*known);
            }
        }
        newest.retain(|_, (_, has_moved)| !*has_moved);
        newest.into_keys().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_whose_certificate_is_unknown_has_moved_in_neither_direction() {
        let [forward, back] = [Direction::Forward, Direction::Back].map(|direction| Course {
            next: "new",
            direction,
        });
        let earlier = Course {
            next: "earlier",
            ..forward
        };
        for (node, expected) in [
            (None, (false, true)),
            (earlier.holding("earlier"), (false, true)),
            (forward.after_renewal(None), (false, false)),
            (forward.holding("new"), (true, false)),
            (forward.after_renewal(forward.holding("new")), (true, false)),
            (back.after_renewal(back.holding("new")), (false, false)),
            (back.holding("old"), (false, true)),
            (back.after_renewal(None), (false, true)),
        ] {
            let node = node.as_ref();
            let moved = (forward.has_moved(node), back.has_moved(node));
            assert_eq!(moved, expected, "{node:?}");
        }
    }
}
