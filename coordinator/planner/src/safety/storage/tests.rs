use super::*;
use crate::model::*;
use crate::testing::*;

fn asked() -> RunningStep {
    running_via("n1", StepKind::CheckStorage, "n3")
}

fn answer(verdict: StorageVerdict, age: u64) -> Option<StorageCheck> {
    Some(StorageCheck {
        node: name("n3"),
        at: Time(NOW.0 - age),
        verdict,
    })
}

#[test]
fn each_rule_applies() {
    let no = || StorageVerdict::Refused("degraded".into());
    let silent = || StorageVerdict::Unanswered("timeout".into());
    type Row = (
        &'static str,
        fn(&mut Facts),
        Option<StorageCheck>,
        &'static str,
    );
    let rows: Vec<Row> = vec![
        ("not checked yet", |_| {}, None, "ask through n1"),
        (
            "the check is running",
            |f| f.running.push(asked()),
            None,
            "asked",
        ),
        (
            "an approval",
            |_| {},
            answer(StorageVerdict::Approved, 0),
            "open",
        ),
        (
            "an approval for another node",
            |_| {},
            answer(StorageVerdict::Approved, 0).map(|it| StorageCheck {
                node: name("n2"),
                ..it
            }),
            "ask through n1",
        ),
        (
            "an expired approval",
            |_| {},
            answer(StorageVerdict::Approved, APPROVAL_VALID_MS),
            "ask through n1",
        ),
        (
            "a refusal",
            |_| {},
            answer(no(), RECHECK_AFTER_MS - 1),
            "no: degraded",
        ),
        (
            "an old refusal",
            |_| {},
            answer(no(), RECHECK_AFTER_MS),
            "ask through n1 no: degraded",
        ),
        (
            "a refusal while the check runs again",
            |f| f.running.push(asked()),
            answer(no(), RECHECK_AFTER_MS),
            "no: degraded",
        ),
        (
            "no answer counts as a refusal",
            |_| {},
            answer(silent(), 0),
            "silent: timeout",
        ),
        (
            "no answer, some time ago",
            |_| {},
            answer(silent(), RECHECK_AFTER_MS),
            "ask through n1 silent: timeout",
        ),
        (
            "the first control plane is unreachable",
            |f| node_mut(f, "n1").connected = false,
            None,
            "ask through n2",
        ),
        (
            "no control plane can run the check",
            |f| f.nodes.values_mut().for_each(|it| it.connected = false),
            None,
            "no runner",
        ),
    ];
    for (what, change, answer, expected) in rows {
        let (mut facts, mut desired) = (healthy(3), desired(3));
        desired.storage = true;
        facts.storage = answer;
        change(&mut facts);
        let actual = match check(context(&facts, &desired, NOW), &name("n3")) {
            None => "open".to_owned(),
            Some(Decision { steps, waits, .. }) => {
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
        };
        assert_eq!(actual, expected, "{what}");
        desired.storage = false;
        assert_eq!(
            check(context(&facts, &desired, NOW), &name("n3")),
            None,
            "{what}"
        );
    }
}
