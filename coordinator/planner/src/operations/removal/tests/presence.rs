//! Which state on a machine makes it part of the cluster, so that it has to be reset.

use super::*;

#[test]
fn any_state_of_the_cluster_makes_a_machine_present() {
    use Presence::{Clean, Present, Unknown, Unreachable};
    fn marked(known: &mut NodeFacts, set: fn(&mut Markers)) {
        let mut markers = Markers::default();
        set(&mut markers);
        known.markers = Observed::Known(markers);
    }
    fn balances(known: &mut NodeFacts, running: bool) {
        known.balancer = Observed::Known(BalancerFacts {
            running,
            ..BalancerFacts::default()
        });
    }
    type Row = (&'static str, bool, fn(&mut NodeFacts), Presence);
    // description, whether the node is a load balancer, its state, the expected presence
    let rows: [Row; 14] = [
        ("nothing", true, |_| {}, Clean),
        ("the CAs", false, |n| marked(n, |m| m.ca = true), Present),
        (
            "it bootstrapped the cluster",
            false,
            |n| marked(n, |m| m.bootstrapped = true),
            Present,
        ),
        (
            "a prepared join",
            false,
            |n| marked(n, |m| m.prepared = true),
            Present,
        ),
        (
            "a member",
            false,
            |n| marked(n, |m| m.finished = true),
            Present,
        ),
        (
            "a worker",
            false,
            |n| marked(n, |m| m.worker = true),
            Present,
        ),
        (
            "only packages and a preflight",
            false,
            |n| marked(n, |m| m.install = Digest("i".into())),
            Clean,
        ),
        ("a load balancer", true, |n| balances(n, true), Present),
        ("one that is down", true, |n| balances(n, false), Clean),
        ("somebody's HAProxy", false, |n| balances(n, true), Clean),
        (
            "etcd without a marker",
            false,
            |n| n.etcd_running = Observed::Known(true),
            Present,
        ),
        (
            "whether etcd runs is not known",
            false,
            |n| n.etcd_running = Observed::Unknown,
            Unknown,
        ),
        (
            "its agent is disconnected",
            false,
            |n| n.connected = false,
            Unreachable,
        ),
        (
            "not reported yet",
            false,
            |n| n.markers = Observed::Unknown,
            Unknown,
        ),
    ];
    for (what, balancer, change, expected) in rows {
        let mut node = desired_node(3);
        node.balancer = balancer;
        let mut facts = Facts::default();
        let mut known = fresh_node();
        change(&mut known);
        facts.nodes.insert(node.name.clone(), known);
        assert_eq!(presence(&facts, &node), expected, "{what}");
    }
}
