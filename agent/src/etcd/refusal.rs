//! Classifies etcd's errors by their text, which is stable across versions while the gRPC codes are not.

/// Why etcd refused a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EtcdRefusal {
    /// Too few members have started for the change.
    NotEnoughStarted,
    /// The serving member was not connected to all voters for etcd's health interval of 5 s.
    Unhealthy,
    TooManyLearners,
    /// The learner is behind; promotion is possible once it has caught up.
    LearnerNotReady,
    /// The member to promote is a voter.
    NotALearner,
    /// The serving member is a learner, and rejects almost all requests.
    LearnerCannotServe,
    PeerUrlExists,
    MemberExists,
    MemberNotFound,
    NotLeader,
    NoLeader,
    /// The request may or may not have taken effect.
    OutcomeUnknown,
    NoSpace,
    Corrupt,
    Other,
}

/// The first match wins, so a text must come before any shorter text that it contains.
const TEXTS: [(&str, EtcdRefusal); 18] = [
    (
        "re-configuration failed due to not enough started members",
        EtcdRefusal::NotEnoughStarted,
    ),
    ("unhealthy cluster", EtcdRefusal::Unhealthy),
    ("too many learner members", EtcdRefusal::TooManyLearners),
    (
        "can only promote a learner member which is in sync with leader",
        EtcdRefusal::LearnerNotReady,
    ),
    (
        "can only promote a learner member",
        EtcdRefusal::NotALearner,
    ),
    (
        "rpc not supported for learner",
        EtcdRefusal::LearnerCannotServe,
    ),
    ("Peer URLs already exists", EtcdRefusal::PeerUrlExists),
    ("peerURL exists", EtcdRefusal::PeerUrlExists),
    ("member ID already exist", EtcdRefusal::MemberExists),
    ("member not found", EtcdRefusal::MemberNotFound),
    ("bad leader transferee", EtcdRefusal::NotLeader),
    ("not leader", EtcdRefusal::NotLeader),
    ("leader changed", EtcdRefusal::OutcomeUnknown),
    ("request timed out", EtcdRefusal::OutcomeUnknown),
    ("server stopped", EtcdRefusal::OutcomeUnknown),
    ("no leader", EtcdRefusal::NoLeader),
    ("database space exceeded", EtcdRefusal::NoSpace),
    ("corrupt cluster", EtcdRefusal::Corrupt),
];

impl EtcdRefusal {
    /// Returns `None` if the error comes from the transport and not from etcd.
    pub fn classify(text: &str) -> Option<Self> {
        if !text.contains("etcdserver: ") && !text.contains("membership: ") {
            return None;
        }
        let known = TEXTS.iter().find(|(part, _)| text.contains(part));
        Some(known.map_or(EtcdRefusal::Other, |(_, refusal)| *refusal))
    }

    /// Whether the refusal is transient, so that a retry may succeed without intervention.
    pub fn is_transient(self) -> bool {
        matches!(
            self,
            EtcdRefusal::NoLeader | EtcdRefusal::OutcomeUnknown | EtcdRefusal::NotLeader
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The texts of etcd's api/v3rpc/rpctypes/error.go.
    #[test]
    fn classifies_etcds_error_messages() {
        use EtcdRefusal as R;
        for (text, expected) in [
            (
                "re-configuration failed due to not enough started members",
                R::NotEnoughStarted,
            ),
            ("unhealthy cluster", R::Unhealthy),
            ("too many learner members in cluster", R::TooManyLearners),
            (
                "can only promote a learner member which is in sync with leader",
                R::LearnerNotReady,
            ),
            ("can only promote a learner member", R::NotALearner),
            ("rpc not supported for learner", R::LearnerCannotServe),
            ("Peer URLs already exists", R::PeerUrlExists),
            ("member ID already exist", R::MemberExists),
            ("member not found", R::MemberNotFound),
            ("not leader", R::NotLeader),
            ("bad leader transferee", R::NotLeader),
            ("no leader", R::NoLeader),
            ("leader changed", R::OutcomeUnknown),
            ("request timed out", R::OutcomeUnknown),
            (
                "request timed out, possibly due to previous leader failure",
                R::OutcomeUnknown,
            ),
            ("server stopped", R::OutcomeUnknown),
            ("mvcc: database space exceeded", R::NoSpace),
            ("corrupt cluster", R::Corrupt),
            ("something new", R::Other),
        ] {
            let found = R::classify(&format!("etcdserver: {text}"));
            assert_eq!(found, Some(expected), "{text:?}");
        }
        let of_membership = R::classify("membership: peerURL exists");
        assert_eq!(of_membership, Some(R::PeerUrlExists));
        for text in [
            "transport error",
            "tcp connect error: no leader in sight",
            "",
        ] {
            assert_eq!(R::classify(text), None, "{text:?}");
        }
    }
}
