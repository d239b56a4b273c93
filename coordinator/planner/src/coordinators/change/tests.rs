use super::Step::*;
use super::*;
use Stage::*;

/// The leader is n1. Every machine is well, and is in etcd unless it was only added.
fn steps(stages: &[Stage], is_shared: bool, change: impl FnOnce(&mut Facts)) -> Vec<Step> {
    let member = |(at, &stage): (usize, &Stage)| Machine {
        node: format!("n{}", at + 1),
        stage,
        enrolled: true,
        connected: true,
        etcd_agent_enrolled: true,
        etcd_agent_reports: true,
        in_etcd: (stage != Added).then_some(true),
        lacks_artifacts: Some(0),
        ..Machine::default()
    };
    let mut facts = Facts {
        own: "n1".into(),
        is_shared,
        has_settled: true,
        etcd: Some(Default::default()),
        members: stages.iter().enumerate().map(member).collect(),
        ..Facts::default()
    };
    change(&mut facts);
    Change.next(&facts).steps
}

fn lose(facts: &mut Facts, node: &str) {
    for lost in facts
        .members
        .iter_mut()
        .filter(|member| member.node == node)
    {
        (
            lost.connected,
            lost.etcd_agent_reports,
            lost.lacks_artifacts,
        ) = (false, false, None);
    }
}

#[test]
fn a_cancellation_takes_back_only_the_standbys_that_have_not_started() {
    let cancel =
        |facts: &mut Facts| (facts.request, facts.is_cancelled) = (Some(Request::Change), true);
    assert_eq!(
        steps(&[Prepared, Running, Prepared], true, cancel),
        [Expel("n3".into())]
    );
    assert_eq!(
        steps(&[Prepared, Running], true, cancel),
        [Start("n1".into())]
    );
}

#[test]
fn no_standby_starts_before_the_store_is_in_a_complete_etcd() {
    assert_eq!(
        steps(&[Prepared, Added], false, |_| {}),
        [Prepare("n2".into())]
    );
    assert_eq!(
        steps(&[Prepared; 3], false, |facts| facts.members[2].in_etcd =
            None),
        [FormEtcd]
    );
    assert_eq!(steps(&[Prepared; 3], false, |_| {}), [MoveToEtcd]);
    assert_eq!(
        steps(&[Running, Prepared], true, |_| {}),
        [Start("n2".into())]
    );
    assert_eq!(steps(&[Running; 3], true, |it| lose(it, "n2")), []);
}

#[test]
fn lost_members_leave_first_and_the_leader_only_for_a_successor() {
    assert_eq!(
        steps(&[Running, Leaving, Leaving], true, |it| lose(it, "n3")),
        [RemoveFromEtcd("n3".into())]
    );
    assert_eq!(
        steps(&[Leaving, Running, Leaving], true, |_| {}),
        [RemoveFromEtcd("n3".into())]
    );
    assert_eq!(steps(&[Leaving, Running], true, |_| {}), [Resign]);
    assert_eq!(steps(&[Leaving, Running], true, |it| lose(it, "n2")), []);
    assert_eq!(
        steps(&[Leaving, Prepared], true, |_| {}),
        [Start("n2".into())]
    );
    assert_eq!(steps(&[Running], true, |_| {}), [MoveToDisk]);
    assert_eq!(
        steps(&[Prepared, Prepared, Leaving], false, |_| {}),
        [Dissolve]
    );
}

#[test]
fn a_new_leader_takes_no_agent_for_dead_that_has_not_found_it_yet() {
    let just_elected = |facts: &mut Facts| {
        lose(facts, "n3");
        facts.has_settled = false;
    };
    assert_eq!(steps(&[Running, Running, Leaving], true, just_elected), []);
}

#[test]
fn a_machine_that_is_revoked_or_enrolled_again_gets_no_key_and_leaves() {
    for stage in [Added, Prepared, Running] {
        assert_eq!(
            steps(&[Running, Running, stage], true, |facts| facts.members[2]
                .enrolled =
                false),
            [Expel("n3".into())]
        );
    }
}
