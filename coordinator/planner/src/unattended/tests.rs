use super::*;
use crate::model::{CoordinatorQuorum, Facts, Observed};
use crate::testing::*;

fn backlog(works: &[Work], for_ms: u64) -> Backlog {
    let due = Due {
        since: Time(LATER.0 - for_ms),
        nodes: [(name("n2"), Vec::new())].into(),
    };
    Backlog {
        due: works.iter().map(|work| (*work, due.clone())).collect(),
        ..Backlog::default()
    }
}

const LATER: Time = Time(NOW.0 + AFTER_FAILURE_MS);

fn agenda(facts: &Facts, backlog: &Backlog) -> Agenda {
    choose(inputs(facts, &desired(3), LATER), backlog)
}

#[test]
fn protective_work_gives_way_to_an_operation_only_for_a_while() {
    use Work::*;
    let mut facts = healthy(3);
    facts.untidy_ceph = Some(name("n1"));
    let works = [Snapshot, Backup, Renewal, CephCleanup, Defragmentation];
    let after = |ms| {
        let mut due = backlog(&works, ms);
        due.operation_runs = true;
        agenda(&facts, &due)
    };
    assert_eq!(after(PATIENCE_MS - 1).postponed.len(), 5);
    let late = after(PATIENCE_MS);
    assert_eq!(late.background, [Snapshot, Backup].into());
    assert_eq!(kinds(&late.steps), [StepKind::Renew, StepKind::TidyCeph]);
    assert_eq!(late.postponed, [(Defragmentation, Hold::Busy)].into());
}

#[test]
fn a_peer_that_does_not_serve_only_delays_a_renewal() {
    let mut facts = healthy(3);
    health_mut(&mut facts, 2).serving = false;
    let after = |ms| agenda(&facts, &backlog(&[Work::Renewal], ms));
    assert_eq!(
        after(0).postponed[&Work::Renewal].to_string(),
        "etcd member n3 is not serving"
    );
    assert_eq!(after(PATIENCE_MS).steps, [Step::Renew { node: name("n2") }]);
}

#[test]
fn a_new_adoption_delays_renewals_and_patches_but_no_snapshot() {
    let mut due = backlog(&[Work::Snapshot, Work::Renewal, Work::Patch], PATIENCE_MS);
    due.newly_adopted = true;
    let chosen = agenda(&healthy(3), &due);
    assert_eq!(chosen.background, [Work::Snapshot].into());
    let held = [Work::Renewal, Work::Patch].map(|work| (work, Hold::NewlyAdopted));
    assert_eq!(chosen.postponed, held.into());
}

#[test]
fn a_failure_delays_only_its_own_kind() {
    let mut due = backlog(&[Work::EndpointRepair, Work::Renewal], 0);
    due.setbacks
        .insert(Work::EndpointRepair, Setback::Failed(LATER));
    let chosen = agenda(&healthy(3), &due);
    assert_eq!(chosen.operation, Some((Work::Renewal, names(&["n2"]))));
    assert_eq!(
        chosen.postponed,
        [(Work::EndpointRepair, Hold::Backoff(60))].into()
    );
}

#[test]
fn a_patch_needs_a_whole_cluster_and_spares_the_only_coordinator() {
    let mut facts = healthy(3);
    let mut due = backlog(&[Work::Patch], 0);
    node_mut(&mut facts, "n2").boot_id = Observed::Known("boot".into());
    assert!(agenda(&facts, &due).operation.is_some());
    let held = |hold: Hold| Agenda {
        postponed: [(Work::Patch, hold)].into(),
        ..Agenda::default()
    };
    facts.coordinators = CoordinatorQuorum {
        machines: names(&["n2"]),
        up: names(&["n2"]),
        voters: 0,
    };
    assert_eq!(
        agenda(&facts, &due),
        held(WaitReason::LastCoordinator(name("n2")).into())
    );
    disconnect(&mut facts, "n3");
    assert_eq!(
        agenda(&facts, &due),
        held(WaitReason::NodeDown(name("n3")).into())
    );
    due.failed_patch = names(&["n1"]);
    assert_eq!(agenda(&facts, &due), held(Hold::FailedPatch(name("n1"))));
}

#[test]
fn an_operation_only_delays_a_kubelets_renewal() {
    let after = |ms| {
        let mut due = backlog(&[Work::KubeletRenewal], ms);
        due.operation_runs = true;
        choose(inputs(&healthy(3), &kubeadm(3), LATER), &due)
    };
    assert_eq!(
        after(PATIENCE_MS - 1).postponed[&Work::KubeletRenewal],
        Hold::GivesWay(1)
    );
    assert_eq!(kinds(&after(PATIENCE_MS).steps), [StepKind::Repair]);
}

#[test]
fn a_renewal_that_keeps_failing_holds_back_the_others_for_a_day() {
    let mut facts = healthy(3);
    let mut due = backlog(&[Work::Renewal], 0);
    fail(&mut facts, "n1", StepKind::Renew, 1);
    let renewal = due.due.get_mut(&Work::Renewal).unwrap();
    renewal.nodes.insert(name("n1"), Vec::new());
    for (operation_runs, ms, node) in [
        (true, FAILED_RENEWAL_MS - 1, "n1"),
        (true, FAILED_RENEWAL_MS, "n2"),
        (false, FAILED_RENEWAL_MS, "n2"),
    ] {
        due.operation_runs = operation_runs;
        let chosen = choose(inputs(&facts, &desired(3), LATER.plus(ms)), &due);
        assert_eq!(chosen.steps, [Step::Renew { node: name(node) }]);
    }
}
