//! The restart of a member that was stopped for its removal.

use super::*;
use crate::membership::restart::AFTER_MS;

#[test]
fn the_member_restarts_only_after_a_lasting_loss_of_quorum() {
    type Edit = fn(&mut Facts, &mut DesiredState);
    let rows: [(&str, Edit, bool); 8] = [
        ("no quorum", |_, _| {}, true),
        (
            "an election",
            |f, _| f.etcd.unknown_since = Some(Time(NOW.0 - AFTER_MS + 1)),
            false,
        ),
        (
            "it runs",
            |f, _| node_mut(f, "n3").etcd_running = Observed::Known(true),
            false,
        ),
        (
            "it was removed",
            |_, i| removal_mut(i).removed = true,
            false,
        ),
        (
            "others stopped it",
            |_, i| removal_mut(i).stopped = false,
            false,
        ),
        ("it was reset", |_, i| removal_mut(i).reset = true, false),
        (
            "no other member is connected",
            |f, _| node_mut(f, "n1").connected = false,
            false,
        ),
        (
            "a control plane",
            |_, i| i.distribution = Distribution::Kubeadm,
            false,
        ),
    ];
    for (what, change, started) in rows {
        let (mut facts, mut desired) = cluster(Distribution::Etcd, &["n1", "n2"]);
        facts.etcd.list = MemberList::Unknown;
        facts.etcd.unknown_since = Some(Time(NOW.0 - AFTER_MS));
        node_mut(&mut facts, "n2").connected = false;
        node_mut(&mut facts, "n3").etcd_running = Observed::Known(false);
        removal_mut(&mut desired).stopped = true;
        change(&mut facts, &mut desired);
        assert_eq!(
            steps(&facts, &desired).contains(&StepKind::StartNode),
            started,
            "{what}"
        );
    }
}
