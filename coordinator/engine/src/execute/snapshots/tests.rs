use super::*;
use crate::testing::World;
use crate::tests::{THREE, WHO, bootstrap, edit_node, file};

#[test]
fn one_copy_is_too_few() {
    let members = |ages: &[Option<u64>]| -> Vec<MemberView> {
        let nodes = ["a", "b", "c"].iter().zip(ages);
        nodes
            .map(|(node, age)| member(node, true, false, *age))
            .collect()
    };
    for (ages, expected) in [
        (&[Some(1), Some(5), None][..], false),
        (&[Some(1), None, None], true),
        (&[Some(1), Some(13), None], true),
        // This is reported as overdue instead.
        (&[None, None, None], false),
        (&[Some(1)], true),
    ] {
        let found = single(&members(ages), &[], 12 * HOUR, NOW);
        assert_eq!(found.is_some(), expected, "{ages:?}");
        let Some((severity, problem)) = found else {
            continue;
        };
        // In a single-member cluster nothing is wrong, and the advice is to export a copy.
        let lone = ages.len() == 1;
        assert_eq!(problem.next.contains("snapshot export"), lone, "{ages:?}");
        assert_eq!(severity == Severity::Ok, lone, "{ages:?}");
    }
}

const HOUR: u64 = 3_600_000;
const NOW: u64 = 1_000 * HOUR;

fn member(node: &str, able: bool, leader: bool, age_hours: Option<u64>) -> MemberView {
    MemberView {
        node: node.to_owned(),
        can_snapshot: able,
        leader,
        newest_ms: age_hours.map(|age| NOW - age * HOUR),
    }
}

#[test]
fn two_members_keep_a_recent_snapshot() {
    let check = |case: &str, members: &[MemberView], expected: &[&str]| {
        assert_eq!(due(members, 6 * HOUR, NOW), expected, "{case}");
    };
    let leader = |age| member("a", true, true, age);
    let up = |node, age| member(node, true, false, age);
    let down = |node, age| member(node, false, false, age);

    let members = [leader(None), up("b", None), up("c", None)];
    check("none yet, the leader is spared", &members, &["b", "c"]);
    check("a single member", &[leader(None)], &["a"]);
    let members = [leader(None), up("b", Some(1)), up("c", Some(5))];
    check("two are recent", &members, &[]);
    let members = [leader(None), up("b", Some(1)), up("c", Some(6))];
    check("one is too old", &members, &["c"]);
    let members = [leader(None), down("b", Some(1)), up("c", None)];
    check("a copy on an unreachable member counts", &members, &["c"]);
    check("no quorum", &[down("a", Some(9)), down("b", None)], &[]);
    let members = [leader(Some(9)), down("b", Some(9))];
    check("only the leader can", &members, &["a"]);
    let mut ahead = leader(None);
    ahead.newest_ms = Some(NOW + 7 * HOUR);
    check("a clock from the future", &[ahead], &["a"]);
}

/// The failure is reported, and the third member takes the snapshot instead.
#[tokio::test(start_paused = true)]
async fn another_member_replaces_one_that_fails() {
    let text = file(3, false) + "snapshots: {every: never}\n";
    let (world, _, engine) = bootstrap(World::new(&THREE), text).await;
    let refuses = |node: &str, kind| edit_node(&world, node, |it| it.refuses = kind);
    let request = || CreateSnapshotRequest {
        cluster: "c".into(),
    };
    let reported = || {
        let failures = engine.shared.snapshot_failures.get("c").unwrap_or_default();
        Vec::from_iter(
            failures
                .iter()
                .map(|(node, it)| format!("{node}: {}", it.what)),
        )
    };

    refuses("n2", Some("take-snapshot"));
    let answer = engine.create_snapshot(WHO, request()).await;
    let answer = answer.expect("saved");
    let held: Vec<&str> = answer.snapshots.iter().map(|it| it.node.as_str()).collect();
    assert_eq!(held, ["n3", "n1"], "the leader last");
    let ids = answer
        .snapshots
        .iter()
        .filter_map(|it| it.snapshot.as_ref());
    let ids: std::collections::BTreeSet<&str> = ids.map(|it| it.id.as_str()).collect();
    assert_eq!(ids.len(), 1, "the copies share one ID");
    assert_eq!(answer.problems.len(), 1);
    assert_eq!(answer.problems[0].r#where, "n2");
    assert_eq!(reported(), ["n2: take-snapshot"]);

    refuses("n2", None);
    let answer = engine.create_snapshot(WHO, request()).await;
    assert_eq!(answer.expect("saved").snapshots.len(), 2);
    assert_eq!(reported().len(), 0, "it has taken one since");
    for node in THREE {
        refuses(node, Some("take-snapshot"));
    }
    let nobody = engine.create_snapshot(WHO, request()).await;
    assert_eq!(nobody.expect_err("nobody could").code, "refused-here");
}
