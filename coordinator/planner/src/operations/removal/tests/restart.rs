//! The restart of a member that was stopped for its removal.

use super::*;
use crate::membership::restart::AFTER_MS;

#[test]
fn the_member_restarts_only_after_a_lasting_loss_of_quorum() {
    let check = |what: &str, expected: bool, change: Edit| {
        let (mut facts, mut desired) = cluster(Distribution::Etcd, &["n1", "n2"]);
        facts.etcd.list = MemberList::Unknown;
        facts.etcd.unknown_since = Some(ago(AFTER_MS));
        disconnect(&mut facts, "n2");
        node_mut(&mut facts, "n3").etcd_running = Observed::Known(false);
        removal_mut(&mut desired).stopped = true;
        change(&mut facts, &mut desired);
        let started = steps(&facts, &desired).contains(&StepKind::StartNode);
        assert_eq!(started, expected, "{what}");
    };
    check("no quorum", true, |_, _| {});
    check("an election", false, |f, _| {
        f.etcd.unknown_since = Some(ago(AFTER_MS - 1))
    });
    check("it runs", false, |f, _| {
        node_mut(f, "n3").etcd_running = Observed::Known(true)
    });
    check("it was removed", false, |_, i| {
        removal_mut(i).removed = true
    });
    check("others stopped it", false, |_, i| {
        removal_mut(i).stopped = false
    });
    check("it was reset", false, |_, i| removal_mut(i).reset = true);
    check("no other member is connected", false, |f, _| {
        disconnect(f, "n1")
    });
    check("a control plane", false, |_, i| {
        i.distribution = Distribution::Kubeadm
    });
}
