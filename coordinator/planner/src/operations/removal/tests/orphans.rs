//! Members that are added by hand while a removal is retried.

use super::*;

#[test]
fn a_removal_releases_the_lock_for_an_orphan_that_blocks_it() {
    for learns in [true, false] {
        let (mut facts, desired) = cluster(Distribution::Etcd, &["n1", "n2"]);
        members_mut(&mut facts).push(Member {
            learner: learns,
            ..learner(9, false)
        });
        facts.membership_lock = Some(lock(ChangeKind::Remove, 3));
        let membership = round::next(&facts, &desired, NOW).membership;
        assert_eq!(
            membership,
            MembershipDecision::Release(name("n3")),
            "{learns}"
        );
        facts.membership_lock = None;
        let membership = round::next(&facts, &desired, NOW).membership;
        let removed = matches!(
            &membership,
            MembershipDecision::Begin(change, _) if change.peer_url == peer_url(9)
        );
        assert!(removed, "{learns}: {membership:?}");
    }
}
