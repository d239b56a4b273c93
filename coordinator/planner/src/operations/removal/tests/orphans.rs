//! Members that somebody adds by hand while a removal is tried again.

use super::*;

#[test]
fn whoever_leaves_makes_way_for_a_stray_that_has_to_go_first() {
    for learns in [true, false] {
        let (mut facts, wish) = cluster(Distribution::Etcd, &["n1", "n2"]);
        members_mut(&mut facts).push(Member {
            learner: learns,
            ..learner(9, false)
        });
        facts.change = Some(lock(ChangeKind::Leave, 3));
        let membership = round::next(&facts, &wish, NOW).membership;
        assert_eq!(membership, Membership::Release(name("n3")), "{learns}");
        facts.change = None;
        let membership = round::next(&facts, &wish, NOW).membership;
        let goes = matches!(
            &membership,
            Membership::Begin(change, _) if change.peer_url == peer_url(9)
        );
        assert!(goes, "{learns}: {membership:?}");
    }
}
