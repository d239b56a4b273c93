//! Storage is asked ahead of each part of a removal that takes the node down, unless the operator's word goes without.

use super::*;

fn departs(facts: &Facts, wish: &Intent) -> (Vec<StepKind>, bool) {
    let decision = decide(facts, wish, NOW);
    let kinds = decision.steps.iter().map(SideStep::kind).collect();
    (kinds, decision.membership.is_some())
}

#[test]
fn before_the_lead_is_handed_over_and_before_the_member_is_removed() {
    let (mut leads, mut wish) = cluster(Distribution::Etcd, &["n1", "n2"]);
    removal_mut(&mut wish).drained = true;
    for member in members_mut(&mut leads) {
        if let Observed::Known(health) = &mut member.health {
            health.leader = 3;
        }
    }
    let (mut down, mut stopped) = cluster(Distribution::Kubeadm, &["n1", "n2"]);
    (
        removal_mut(&mut stopped).drained,
        removal_mut(&mut stopped).stopped,
    ) = (true, true);
    node_mut(&mut down, "n3").api_ready = Observed::Known(false);
    let unasked = [
        (&leads, &mut wish, (vec![StepKind::HandOver; 3], false)),
        (&down, &mut stopped, (vec![], true)),
    ];
    for (facts, wish, goes_on) in unasked {
        assert_eq!(departs(facts, wish), goes_on);
        wish.storage = true;
        let asks = (vec![StepKind::CheckStorage], false);
        assert_eq!(departs(facts, wish), asks);
        removal_mut(wish).without_storage = true;
        assert_eq!(departs(facts, wish), goes_on);
    }
}

/// Nothing else is done about it that storage would be asked ahead of: also where the cluster's policy removes it.
#[test]
fn before_a_dead_worker_is_given_up() {
    let (mut facts, mut wish) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    let mut worker = node_intent(5);
    (worker.member, worker.worker) = (false, true);
    wish.nodes.push(worker);
    let mut node = prepared_node();
    node.connected = false;
    facts.nodes.insert(name("n5"), node);
    wish.operation = Some(ActiveOperation::Removal(removal("n5")));
    removal_mut(&mut wish).dead = true;
    let goes_on = (vec![StepKind::DeleteNode], false);
    assert_eq!(departs(&facts, &wish), goes_on);
    wish.storage = true;
    let asks = (vec![StepKind::CheckStorage], false);
    assert_eq!(departs(&facts, &wish), asks);
    // A living one was asked about before it was reset.
    removal_mut(&mut wish).reset = true;
    assert_eq!(departs(&facts, &wish), goes_on);
}
