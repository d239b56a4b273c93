//! Which state on a machine makes it part of the cluster, so that it has to be reset.

use super::*;

#[test]
fn any_state_of_the_cluster_makes_a_machine_present() {
    use Presence::{Clean, Present, Unknown, Unreachable};

    fn balances(known: &mut NodeFacts, running: bool) {
        known.balancer = Observed::Known(BalancerFacts {
            running,
            ..BalancerFacts::default()
        });
    }
    // `balancer` says whether the node is a load balancer.
    let check = |what: &str, balancer: bool, expected: Presence, change: fn(&mut NodeFacts)| {
        let mut node = desired_node(3);
        node.balancer = balancer;
        let mut facts = Facts::default();
        facts.nodes.insert(node.name.clone(), fresh_node());
        change(node_mut(&mut facts, "n3"));
        assert_eq!(presence(&facts, &node), expected, "{what}");
    };
    check("nothing", true, Clean, |_| {});
    check("the CAs", false, Present, |n| markers_mut(n).ca = true);
    check("it bootstrapped the cluster", false, Present, |n| {
        markers_mut(n).bootstrapped = true
    });
    check("a prepared join", false, Present, |n| {
        markers_mut(n).prepared = true
    });
    check("a member", false, Present, |n| {
        markers_mut(n).finished = true
    });
    check("a worker", false, Present, |n| markers_mut(n).worker = true);
    check("only packages and a preflight", false, Clean, |n| {
        markers_mut(n).install = Digest("i".into())
    });
    check("a load balancer", true, Present, |n| balances(n, true));
    check("one that is down", true, Clean, |n| balances(n, false));
    check("somebody's HAProxy", false, Clean, |n| balances(n, true));
    check("etcd without a marker", false, Present, |n| {
        n.etcd_running = Observed::Known(true)
    });
    check("whether etcd runs is not known", false, Unknown, |n| {
        n.etcd_running = Observed::Unknown
    });
    check("its agent is disconnected", false, Unreachable, |n| {
        n.connected = false
    });
    check("not reported yet", false, Unknown, |n| {
        n.markers = Observed::Unknown
    });
}
