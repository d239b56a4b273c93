//! Which of the things on a machine make it part of the cluster, so that it is reset: a row for each, alone.

use super::*;

#[test]
fn whatever_of_the_cluster_is_on_a_machine_is_reset() {
    use Presence::{Away, Clean, Here, Unknown};
    fn marked(known: &mut NodeFacts, set: fn(&mut Marks)) {
        let mut marks = Marks::default();
        set(&mut marks);
        known.marks = Observed::Known(marks);
    }
    fn balances(known: &mut NodeFacts, running: bool) {
        known.balancer = Observed::Known(BalancerFacts {
            running,
            ..BalancerFacts::default()
        });
    }
    type Row = (&'static str, bool, fn(&mut NodeFacts), Presence);
    // what is there, whether the file says that it is a load balancer
    let rows: [Row; 14] = [
        ("nothing", true, |_| {}, Clean),
        (
            "the authorities",
            false,
            |n| marked(n, |m| m.authority = true),
            Here,
        ),
        (
            "it formed the cluster",
            false,
            |n| marked(n, |m| m.founded = true),
            Here,
        ),
        (
            "a join prepared",
            false,
            |n| marked(n, |m| m.prepared = true),
            Here,
        ),
        (
            "a member",
            false,
            |n| marked(n, |m| m.finished = true),
            Here,
        ),
        ("a worker", false, |n| marked(n, |m| m.worker = true), Here),
        (
            "only packages and a preflight",
            false,
            |n| marked(n, |m| m.install = Digest("i".into())),
            Clean,
        ),
        ("a load balancer", true, |n| balances(n, true), Here),
        ("one that is down", true, |n| balances(n, false), Clean),
        ("somebody's HAProxy", false, |n| balances(n, true), Clean),
        (
            "etcd without a mark",
            false,
            |n| n.etcd_running = Observed::Known(true),
            Here,
        ),
        (
            "whether etcd runs is not known",
            false,
            |n| n.etcd_running = Observed::Unknown,
            Unknown,
        ),
        ("its agent is away", false, |n| n.connected = false, Away),
        (
            "not told yet",
            false,
            |n| n.marks = Observed::Unknown,
            Unknown,
        ),
    ];
    for (what, balancer, change, expected) in rows {
        let mut node = node_intent(3);
        node.balancer = balancer;
        let mut facts = Facts::default();
        let mut known = fresh_node();
        change(&mut known);
        facts.nodes.insert(node.name.clone(), known);
        assert_eq!(presence(&facts, &node), expected, "{what}");
    }
}
