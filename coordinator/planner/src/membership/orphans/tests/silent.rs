//! What is left in etcd of a node that says nothing.

use super::*;

/// Left of a join that was begun after the backup which the coordinator was restored from.
#[test]
fn the_unstarted_learner_of_a_silent_node_is_dropped() {
    let dropped = Some((ChangeKind::DropGhost, 3, false, false));
    type Row = (&'static str, fn(&mut Facts), bool);
    let rows: [Row; 6] = [
        ("its machine is gone", |_| {}, true),
        (
            "it came a moment ago",
            |f| members_mut(f)[2].seen_since = Time(NOW.0 - AFTER_MS + 1),
            false,
        ),
        (
            "its agent was heard a moment ago",
            |f| node_mut(f, "n3").heard = Time(NOW.0 - UNREACHABLE_AFTER_MS + 1),
            false,
        ),
        (
            "its agent may yet find the restored coordinator",
            |f| *node_mut(f, "n3") = unheard_node(),
            false,
        ),
        (
            "it has started",
            |f| members_mut(f)[2].name = Some("n3".into()),
            false,
        ),
        ("it votes", |f| members_mut(f)[2].learner = false, false),
    ];
    for (row, change, goes) in rows {
        let mut facts = with(2, learner(3, false));
        let gone = NodeFacts {
            connected: false,
            marks: Observed::Unknown,
            etcd_running: Observed::Unknown,
            ..prepared_node()
        };
        facts.nodes.insert(name("n3"), gone);
        change(&mut facts);
        let expected = goes.then_some(dropped).flatten();
        assert_eq!(begun(&facts, &intent(3)), expected, "{row}");
    }
}
