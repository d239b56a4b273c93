use super::*;
use crate::model::*;
use crate::testing::*;

fn asked() -> RunningStep {
    running_via("n1", StepKind::CheckStorage, "n3")
}

fn answered(verdict: StorageVerdict, age: u64) -> Facts {
    let mut facts = healthy(3);
    facts.storage = Some(StorageCheck {
        purpose: StoragePurpose::Stop,
        node: name("n3"),
        at: ago(age),
        since: ago(age),
        verdict,
    });
    facts
}

/// The decision on one line, such as "ask through n1 no: degraded".
fn summary(decision: Option<Decision>) -> String {
    let Some(Decision { steps, waits, .. }) = decision else {
        return "open".to_owned();
    };
    let step = steps
        .first()
        .map(|step| format!("ask through {}", step.nodes().0));
    let waits = waits.iter().filter_map(|wait| {
        if let WaitReason::StorageUnhealthy { detail, .. } = wait {
            return Some(format!("no: {detail}"));
        }
        if let WaitReason::StorageUnanswered { detail, .. } = wait {
            return Some(format!("silent: {detail}"));
        }
        if matches!(wait, WaitReason::StorageCheckPending(_)) {
            return step.is_none().then(|| "asked".to_owned());
        }
        assert_eq!(wait, &WaitReason::NoReadyControlPlane);
        Some("no runner".to_owned())
    });
    let waits: Vec<String> = waits.collect();
    step.into_iter().chain(waits).collect::<Vec<_>>().join(" ")
}

/// The summary of the decision about n3. With the check turned off there must be no decision.
#[track_caller]
fn decision(facts: &Facts) -> String {
    let ask = |storage| {
        let desired = DesiredState {
            storage,
            ..desired(3)
        };
        let cx = inputs(facts, &desired, NOW);
        check(cx, &name("n3"), StoragePurpose::Stop)
    };
    assert_eq!(ask(false), None);
    summary(ask(true))
}

#[test]
fn without_an_answer_a_reachable_control_plane_is_asked_once() {
    let mut facts = healthy(3);
    assert_eq!(decision(&facts), "ask through n1");
    facts.running.push(asked());
    assert_eq!(decision(&facts), "asked");
    facts.running.clear();
    disconnect(&mut facts, "n1");
    assert_eq!(decision(&facts), "ask through n2");
    facts.nodes.values_mut().for_each(|it| it.connected = false);
    assert_eq!(decision(&facts), "no runner");
}

#[test]
fn an_approval_holds_for_its_node_until_it_expires() {
    let mut facts = answered(StorageVerdict::Approved, 0);
    assert_eq!(decision(&facts), "open");
    facts.storage.as_mut().unwrap().node = name("n2");
    assert_eq!(decision(&facts), "ask through n1", "another node's");
    let expired = answered(StorageVerdict::Approved, APPROVAL_VALID_MS);
    assert_eq!(decision(&expired), "ask through n1");
}

#[test]
fn a_refusal_holds_while_the_check_is_repeated() {
    let refused = |age| answered(StorageVerdict::Refused("degraded".into()), age);
    assert_eq!(decision(&refused(RECHECK_AFTER_MS - 1)), "no: degraded");
    let mut old = refused(RECHECK_AFTER_MS);
    assert_eq!(decision(&old), "ask through n1 no: degraded");
    old.running.push(asked());
    assert_eq!(decision(&old), "no: degraded");
}

#[test]
fn no_answer_counts_as_a_refusal() {
    let silent = |age| answered(StorageVerdict::Unanswered("timeout".into()), age);
    assert_eq!(decision(&silent(0)), "silent: timeout");
    let old = silent(RECHECK_AFTER_MS);
    assert_eq!(decision(&old), "ask through n1 silent: timeout");
}

#[test]
fn an_approval_holds_only_for_its_purpose() {
    let mut facts = answered(StorageVerdict::Approved, 0);
    assert_eq!(decision(&facts), "open");
    facts.storage.as_mut().unwrap().purpose = StoragePurpose::Ask;
    assert_eq!(decision(&facts), "ask through n1");
}

#[test]
fn the_check_and_the_tidying_never_overlap() {
    let mut facts = healthy(3);
    let desired = desired(3);
    facts.untidy_ceph = Some(name("n2"));
    let tidying = |facts: &Facts| tidy(inputs(facts, &desired, NOW));
    assert_eq!(tidying(&facts), Some(Step::TidyCeph { via: name("n2") }));
    facts.running = vec![asked()].into();
    assert_eq!(tidying(&facts), None);
    facts.running = vec![running_via("n2", StepKind::TidyCeph, "n2")].into();
    assert_eq!(
        (tidying(&facts), decision(&facts).as_str()),
        (None, "asked")
    );
}
