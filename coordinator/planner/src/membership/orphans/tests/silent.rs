//! The stale member of a silent node.

use super::*;

/// Its join began after the backup from which the coordinator was restored.
#[test]
fn the_unstarted_learner_of_a_silent_node_is_dropped() {
    let dropped = Some((ChangeKind::RemoveStale, 3, false, false));
    let check = |what: &str, expected, change: fn(&mut Facts)| {
        let mut facts = with(2, learner(3, false));
        let gone = NodeFacts {
            connected: false,
            markers: Observed::Unknown,
            etcd_running: Observed::Unknown,
            ..prepared_node()
        };
        facts.nodes.insert(name("n3"), gone);
        change(&mut facts);
        assert_eq!(begun_removal(&facts, &desired(3)), expected, "{what}");
    };
    check("its machine is gone", dropped, |_| {});
    check("it was added a moment ago", None, |f| {
        members_mut(f)[2].seen_since = ago(DEFAULT_DELAY_MS - 1)
    });
    check("its agent reported a moment ago", None, |f| {
        node_mut(f, "n3").last_seen = ago(UNREACHABLE_AFTER_MS - 1)
    });
    check("its agent may still reconnect", None, |f| {
        *node_mut(f, "n3") = reconnecting_node()
    });
    check("it has started", None, |f| {
        members_mut(f)[2].name = Some("n3".into())
    });
    check("it votes", None, |f| members_mut(f)[2].learner = false);
}
