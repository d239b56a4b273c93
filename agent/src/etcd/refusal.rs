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
                "etcdserver: re-configuration failed due to not enough started members",
                Some(R::NotEnoughStarted),
            ),
            ("etcdserver: unhealthy cluster", Some(R::Unhealthy)),
            (
                "etcdserver: too many learner members in cluster",
                Some(R::TooManyLearners),
            ),
            (
                "etcdserver: can only promote a learner member which is in sync with leader",
                Some(R::LearnerNotReady),
            ),
            (
                "etcdserver: can only promote a learner member",
                Some(R::NotALearner),
            ),
            (
                "etcdserver: rpc not supported for learner",
                Some(R::LearnerCannotServe),
            ),
            (
                "etcdserver: Peer URLs already exists",
                Some(R::PeerUrlExists),
            ),
            ("etcdserver: member ID already exist", Some(R::MemberExists)),
            ("etcdserver: member not found", Some(R::MemberNotFound)),
            ("etcdserver: not leader", Some(R::NotLeader)),
            ("etcdserver: bad leader transferee", Some(R::NotLeader)),
            ("etcdserver: no leader", Some(R::NoLeader)),
            ("etcdserver: leader changed", Some(R::OutcomeUnknown)),
            ("etcdserver: request timed out", Some(R::OutcomeUnknown)),
            (
                "etcdserver: request timed out, possibly due to previous leader failure",
                Some(R::OutcomeUnknown),
            ),
            ("etcdserver: server stopped", Some(R::OutcomeUnknown)),
            (
                "etcdserver: mvcc: database space exceeded",
                Some(R::NoSpace),
            ),
            ("etcdserver: corrupt cluster", Some(R::Corrupt)),
            ("etcdserver: something new", Some(R::Other)),
            ("membership: peerURL exists", Some(R::PeerUrlExists)),
            ("transport error", None),
            ("tcp connect error: no leader in sight", None),
            ("", None),
        ] {
            assert_eq!(R::classify(text), expected, "{text:?}");
        }
    }
}
