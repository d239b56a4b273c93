//! When a member that was stopped ahead of its removal is started again.

use super::*;

#[test]
fn only_once_the_quorum_has_been_missed_for_a_while() {
    type Change = fn(&mut Facts, &mut Intent);
    let rows: [(&str, Change, bool); 8] = [
        ("no quorum", |_, _| {}, true),
        (
            "an election",
            |f, _| f.etcd.unknown_since = Some(Time(NOW.0 - recall::AFTER_MS + 1)),
            false,
        ),
        (
            "it runs",
            |f, _| at(f, "n3").etcd_running = Observed::Known(true),
            false,
        ),
        ("it was removed", |_, i| word(i).removed = true, false),
        ("others stopped it", |_, i| word(i).stopped = false, false),
        ("it was reset", |_, i| word(i).reset = true, false),
        (
            "nobody else is heard",
            |f, _| at(f, "n1").connected = false,
            false,
        ),
        (
            "a control plane",
            |_, i| i.distribution = Distribution::Kubeadm,
            false,
        ),
    ];
    for (what, change, started) in rows {
        let (mut facts, mut wish) = scene(Distribution::Etcd, &["n1", "n2"]);
        facts.etcd.list = MemberList::Unknown;
        facts.etcd.unknown_since = Some(Time(NOW.0 - recall::AFTER_MS));
        at(&mut facts, "n2").connected = false;
        at(&mut facts, "n3").etcd_running = Observed::Known(false);
        word(&mut wish).stopped = true;
        change(&mut facts, &mut wish);
        assert_eq!(
            steps(&facts, &wish).contains(&StepKind::StartNode),
            started,
            "{what}"
        );
    }
}
