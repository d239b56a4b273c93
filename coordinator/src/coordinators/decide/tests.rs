use super::Step::*;
use super::*;
use Stage::*;

/// The leader is n1. Every machine is well, and is in etcd unless it was only added.
fn given(stages: &[Stage], is_shared: bool) -> (Record, Facts) {
    let member = |(at, &stage)| {
        let node = format!("n{}", at + 1);
        Member {
            node_id: node.clone(),
            node,
            ip: [10, 0, 0, 1].into(),
            addresses: Vec::new(),
            stage,
            user: None,
        }
    };
    let members: Vec<Member> = stages.iter().enumerate().map(member).collect();
    let machine = Machine {
        enrolled: true,
        connected: true,
        etcd_agent_enrolled: true,
        etcd_agent_reports: true,
        lacks_artifacts: Some(0),
        has_user: false,
    };
    let nodes = members
        .iter()
        .filter(|it| it.stage != Added)
        .map(|it| (it.etcd_node(), true))
        .collect();
    let facts = Facts {
        own: "n1".into(),
        is_shared,
        has_settled: true,
        cluster: Some(EtcdCluster {
            nodes,
            ..EtcdCluster::default()
        }),
        machines: members
            .iter()
            .map(|it| (it.node.clone(), machine))
            .collect(),
    };
    (
        Record {
            members,
            ..Record::default()
        },
        facts,
    )
}

fn steps(stages: &[Stage], is_shared: bool, change: impl FnOnce(&mut Facts)) -> Vec<Step> {
    let (record, mut facts) = given(stages, is_shared);
    change(&mut facts);
    next(&record, &facts)
}

fn lose(facts: &mut Facts, node: &str) {
    facts.machines.insert(
        node.into(),
        Machine {
            enrolled: true,
            etcd_agent_enrolled: true,
            ..Machine::default()
        },
    );
}

#[test]
fn no_standby_starts_before_the_store_is_in_a_complete_etcd() {
    assert_eq!(
        steps(&[Prepared, Added], false, |_| {}),
        [Prepare("n2".into())]
    );
    assert_eq!(
        steps(&[Prepared; 3], false, |it| it.cluster = None),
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
            steps(&[Running, Running, stage], true, |it| drop(
                it.machines.split_off("n3")
            )),
            [Expel("n3".into())]
        );
    }
}
