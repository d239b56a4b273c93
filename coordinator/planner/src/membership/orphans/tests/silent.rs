//! The stale member of a silent node.

use super::*;

/// Its join began after the backup from which the coordinator was restored.
#[test]
fn the_unstarted_learner_of_a_silent_node_is_dropped() {
    let dropped = Some((ChangeKind::RemoveStale, 3, false, false));
    type Row = (&'static str, fn(&mut Facts), bool);
    let rows: [Row; 6] = [
        ("its machine is gone", |_| {}, true),
        (
            "it was added a moment ago",
            |f| members_mut(f)[2].seen_since = Time(NOW.0 - DEFAULT_DELAY_MS + 1),
            false,
        ),
        (
            "its agent reported a moment ago",
            |f| node_mut(f, "n3").last_seen = Time(NOW.0 - UNREACHABLE_AFTER_MS + 1),
            false,
        ),
        (
            "its agent may still reconnect",
            |f| *node_mut(f, "n3") = reconnecting_node(),
            false,
        ),
        (
            "it has started",
            |f| members_mut(f)[2].name = Some("n3".into()),
            false,
        ),
        ("it votes", |f| members_mut(f)[2].learner = false, false),
    ];
    for (row, change, removed) in rows {
        let mut facts = with(2, learner(3, false));
        let gone = NodeFacts {
            connected: false,
            markers: Observed::Unknown,
            etcd_running: Observed::Unknown,
            ..prepared_node()
        };
        facts.nodes.insert(name("n3"), gone);
        change(&mut facts);
        let expected = removed.then_some(dropped).flatten();
        assert_eq!(begun(&facts, &desired(3)), expected, "{row}");
    }
}
