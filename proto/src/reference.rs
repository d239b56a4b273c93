//! Checks that `docs/json.md` and the enums have the same values. The page thereby also pins their spelling.

use crate::v1::*;
use std::collections::BTreeSet;
use strum::VariantNames;

/// The values in the first column of the table whose header follows `start`.
fn table(start: &str) -> Vec<&'static str> {
    let page = include_str!("../../docs/json.md");
    let (_, rest) = page.split_once(start).expect(start);
    let rows = rest.lines().skip_while(|it| !it.starts_with("|---"));
    let rows = rows.take_while(|it| it.starts_with('|'));
    let cells = rows.filter_map(|it| it.split('|').nth(1));
    cells
        .flat_map(|it| it.split('`').skip(1).step_by(2))
        .collect()
}

#[test]
fn the_page_lists_every_value_and_no_other() {
    let without_subject = |name: &'static str| name.split_once('-').map_or(name, |it| it.0);
    let checks = table("## Check names").into_iter().map(without_subject);
    for (listed, values) in [
        (table("## Health"), Health::VARIANTS),
        (table("An operation's `state`"), OperationState::VARIANTS),
        (table("A step's `outcome`"), StepOutcome::VARIANTS),
        (table("`nodes --state`"), AgentConnection::VARIANTS),
        (table("`state` of a token"), CredentialState::VARIANTS),
        (table("`state` of a node's"), CertificateState::VARIANTS),
        (table("reference's `state`"), ReferenceState::VARIANTS),
        (
            table("A coordinator's `state`"),
            crate::v1::CoordinatorState::VARIANTS,
        ),
        (
            table("An application's `state`"),
            crate::v1::ApplicationState::VARIANTS,
        ),
        (table("A volume's `state`"), VolumeState::VARIANTS),
        (
            table("Kept data's `reason`"),
            crate::v1::KeptReason::VARIANTS,
        ),
        (table("### Cures"), RepairKind::VARIANTS),
        (checks.collect(), CheckName::VARIANTS),
        (table("## Error codes"), Code::VARIANTS),
    ] {
        let listed = BTreeSet::from_iter(listed);
        let values = BTreeSet::from_iter(values.iter().copied());
        let differing = Vec::from_iter(listed.symmetric_difference(&values));
        assert!(differing.is_empty(), "{differing:?}");
    }
}

#[test]
fn a_value_from_another_release_survives_and_is_not_good() {
    let sent = r#"{"state": "paused", "problem": {"code": "refused-by-a-new-rule"}}"#;
    let operation: OperationInfo = serde_json::from_str(sent).expect("an operation");
    assert_eq!((operation.state(), &*operation.state), (None, "paused"));

    let problem = operation.problem.expect("a problem");
    assert_eq!(problem.code, "refused-by-a-new-rule");
    assert_eq!(problem.class(), Some(Class::Refused));
}
