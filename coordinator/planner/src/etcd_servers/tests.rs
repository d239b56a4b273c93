use super::*;
use crate::controllers::external_etcd::{client_url, join_step, removal_blockers};
use crate::model::*;
use crate::testing::*;

/// n1 to n3 hold etcd, and n4 and n5 are control planes that have been installed.
fn installed() -> (Facts, DesiredState) {
    let mut facts = healthy(3);
    let mut desired = kubeadm(5);
    for (at, node) in desired.nodes.iter_mut().enumerate() {
        (node.control_plane, node.etcd) = match at < 3 {
            true => (false, EtcdPlacement::Dedicated),
            false => (true, EtcdPlacement::Remote),
        };
    }
    for node in ["n4", "n5"] {
        facts.nodes.insert(name(node), installed_node());
    }
    (facts, desired)
}

/// Both API servers serve, and use these members.
fn using(members: &[usize]) -> (Facts, DesiredState) {
    let (mut facts, desired) = installed();
    for node in ["n4", "n5"] {
        let known = node_mut(&mut facts, node);
        known.api_ready = Observed::Known(true);
        let markers = markers_mut(known);
        (markers.prepared, markers.finished) = (true, true);
        markers.etcd_servers = members.iter().map(|n| client_url(&peer_url(*n))).collect();
    }
    (facts, desired)
}

fn join(facts: &Facts, desired: &DesiredState, node: &str) -> Result<Option<Step>, WaitReason> {
    join_step(
        inputs(facts, desired, NOW),
        desired.node(&name(node)).unwrap(),
    )
}

fn prepare(node: &str, from: &str) -> Result<Option<Step>, WaitReason> {
    Ok(Some(Step::Prepare {
        node: name(node),
        from: name(from),
    }))
}

fn restarts(facts: &Facts, desired: &DesiredState) -> String {
    brief_decision(&next(inputs(facts, desired, NOW)))
}

/// What the join of the control plane waits for.
#[track_caller]
fn awaited(facts: &Facts, desired: &DesiredState, node: &str) -> String {
    brief(&join(facts, desired, node).unwrap_err())
}

#[test]
fn an_apply_ends_when_the_first_control_plane_has_failed() {
    let ((mut facts, desired), kind) = (installed(), StepKind::Prepare);
    fail(&mut facts, "n4", kind, kind.properties().max_attempts);
    assert_eq!(outcome(&facts, &desired), stuck_on("n4"));
}

#[test]
fn only_the_first_control_plane_creates_the_kubernetes_cas() {
    let (mut facts, desired) = installed();
    assert_eq!(join(&facts, &desired, "n4"), prepare("n4", "n1"));
    assert_eq!(awaited(&facts, &desired, "n5"), "ApiNotReady(n4)");
    markers_mut(node_mut(&mut facts, "n4")).finished = true;
    assert_eq!(join(&facts, &desired, "n5"), prepare("n5", "n4"));
}

#[test]
fn the_cas_are_not_created_while_they_may_exist() {
    let (mut facts, desired) = installed();
    node_mut(&mut facts, "n5").markers = Observed::Unknown;
    assert_eq!(awaited(&facts, &desired, "n4"), "StateUnknown(n5)");
    let (mut facts, desired) = installed();
    facts.formation = Formation::ApiFormed;
    assert_eq!(awaited(&facts, &desired, "n4"), "NoCaSource");
}

#[test]
fn a_second_set_of_cas_is_discarded() {
    let (mut facts, desired) = using(&[1, 2, 3]);
    let markers = markers_mut(node_mut(&mut facts, "n5"));
    (markers.ca, markers.finished) = (true, false);
    assert_eq!(
        join(&facts, &desired, "n5"),
        Ok(Some(Step::Reset { node: name("n5") }))
    );
}

#[test]
fn api_servers_follow_one_at_a_time_and_out_of_the_balancers() {
    let (facts, desired) = using(&[1, 2, 3]);
    assert!(next(inputs(&facts, &desired, NOW)).is_idle());
    let (mut facts, desired) = using(&[1, 2]);
    assert_eq!(restarts(&facts, &desired), "out(n4) SetEtcdServers(n4)");
    facts.running.push(running("n4", StepKind::SetEtcdServers));
    assert_eq!(restarts(&facts, &desired), "out(n4) StepRunning(n4)");
}

#[test]
fn the_last_api_server_waits_for_an_unreachable_one() {
    let (mut facts, desired) = using(&[1, 2]);
    disconnect(&mut facts, "n5");
    node_mut(&mut facts, "n5").api_ready = Observed::Unknown;
    let decision = next(inputs(&facts, &desired, NOW));
    assert_blocked(decision, WaitReason::ApiNotReady(name("n5")));
}

#[test]
fn a_restart_waits_while_the_operation_has_another_control_plane_out() {
    let (facts, desired) = using(&[1, 2]);
    for (out, waits) in [("n5", true), ("n4", false), ("n3", false)] {
        let operation = Decision {
            out_of_balancers: names(&[out]),
            ..Decision::default()
        };
        let decision = next_beside(inputs(&facts, &desired, NOW), &operation);
        assert_eq!(decision.out_of_balancers.is_empty(), waits, "{out}");
    }
}

#[test]
fn an_api_server_that_is_down_goes_first() {
    let (mut facts, desired) = using(&[1, 2]);
    node_mut(&mut facts, "n5").api_ready = Observed::Known(false);
    assert_eq!(restarts(&facts, &desired), "out(n5) SetEtcdServers(n5)");
}

#[test]
fn a_member_stays_until_no_api_server_uses_it() {
    for (members, blockers) in [(&[1, 2, 3][..], 2), (&[1, 2], 0)] {
        let (facts, mut desired) = using(members);
        desired.operation = Some(ActiveOperation::Removal(removal("n3")));
        assert_eq!(
            removal_blockers(inputs(&facts, &desired, NOW)).len(),
            blockers
        );
    }
}

/// After a transfer of etcd's leadership, the replacement has yet to report, and the API servers may be unready for a moment.
#[test]
fn no_api_server_returns_to_a_member_whose_replacement_votes() {
    let (mut facts, mut desired) = using(&[2, 3]);
    desired.operation = Some(ActiveOperation::Removal(Removal {
        replacement: Some(name("n3")),
        ..removal("n1")
    }));
    node_mut(&mut facts, "n3").markers = Observed::Unknown;
    for node in ["n4", "n5"] {
        node_mut(&mut facts, node).api_ready = Observed::Known(false);
    }
    assert_eq!(next(inputs(&facts, &desired, NOW)).steps, []);
}

#[test]
fn a_prepared_etcd_node_gets_a_corrected_installation_until_the_cluster_has_formed() {
    for (formation, installs) in [(Formation::Bootstrapped, true), (Formation::Formed, false)] {
        let (mut facts, desired) = installed();
        facts.formation = formation;
        members_mut(&mut facts).pop();
        facts.nodes.insert(name("n3"), prepared_node());
        markers_mut(node_mut(&mut facts, "n3")).install = Digest("earlier".into());
        let steps = crate::round::next(&facts, &desired, NOW).steps;
        assert_eq!(kinds(&steps).contains(&StepKind::Install), installs);
    }
}
