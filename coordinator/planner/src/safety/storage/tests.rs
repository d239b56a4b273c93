use super::*;
use crate::model::*;
use crate::testing::*;

fn asked() -> RunningStep {
    running_via("n1", StepKind::CheckStorage, "n3")
}

fn answer(verdict: StorageVerdict, age: u64) -> Option<StorageCheck> {
    Some(StorageCheck {
        node: name("n3"),
        at: ago(age),
        verdict,
    })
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
        assert_eq!(wait, &WaitReason::NoHealthyMember);
        Some("no runner".to_owned())
    });
    let waits: Vec<String> = waits.collect();
    step.into_iter().chain(waits).collect::<Vec<_>>().join(" ")
}

fn assert_decision(
    what: &str,
    expected: &str,
    answer: Option<StorageCheck>,
    change: fn(&mut Facts),
) {
    let (mut facts, mut desired) = (healthy(3), desired(3));
    facts.storage = answer;
    change(&mut facts);
    let mut decision = |enabled| {
        desired.storage = enabled;
        check(context(&facts, &desired, NOW), &name("n3"))
    };
    assert_eq!(summary(decision(true)), expected, "{what}");
    assert_eq!(decision(false), None, "{what}");
}

#[test]
fn each_rule_applies() {
    let no = || StorageVerdict::Refused("degraded".into());
    let silent = || StorageVerdict::Unanswered("timeout".into());
    let unchanged = |what, expected, answer| assert_decision(what, expected, answer, |_| {});
    unchanged("not checked yet", "ask through n1", None);
    assert_decision("the check is running", "asked", None, |f| {
        f.running.push(asked())
    });
    unchanged("an approval", "open", answer(StorageVerdict::Approved, 0));
    unchanged(
        "an approval for another node",
        "ask through n1",
        answer(StorageVerdict::Approved, 0).map(|it| StorageCheck {
            node: name("n2"),
            ..it
        }),
    );
    unchanged(
        "an expired approval",
        "ask through n1",
        answer(StorageVerdict::Approved, APPROVAL_VALID_MS),
    );
    unchanged(
        "a refusal",
        "no: degraded",
        answer(no(), RECHECK_AFTER_MS - 1),
    );
    unchanged(
        "an old refusal",
        "ask through n1 no: degraded",
        answer(no(), RECHECK_AFTER_MS),
    );
    assert_decision(
        "a refusal while the check runs again",
        "no: degraded",
        answer(no(), RECHECK_AFTER_MS),
        |f| f.running.push(asked()),
    );
    unchanged(
        "no answer counts as a refusal",
        "silent: timeout",
        answer(silent(), 0),
    );
    unchanged(
        "no answer, some time ago",
        "ask through n1 silent: timeout",
        answer(silent(), RECHECK_AFTER_MS),
    );
    assert_decision(
        "the first control plane is unreachable",
        "ask through n2",
        None,
        |f| disconnect(f, "n1"),
    );
    assert_decision(
        "no control plane can run the check",
        "no runner",
        None,
        |f| f.nodes.values_mut().for_each(|it| it.connected = false),
    );
}
