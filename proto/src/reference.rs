//! Keeps the manual's reference in line with the enums. The committed pages thereby also pin the spelling of every value.
//!
//! The tables of error codes, checks and cures are generated from the variants' comments. The states in `docs/json.md` are only compared.

use crate::v1::*;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use strum::{EnumMessage, IntoEnumIterator, VariantNames};

/// If this environment variable is set, the test rewrites the generated tables instead of comparing them.
const REWRITE: &str = "QUORATE_WRITE_DOCS";

fn row(name: &str, comment: &str) -> String {
    let comment = comment.trim_end().replace('\n', " ");
    match comment.split_once(" Subject: ") {
        Some((description, subject)) => format!("| `{name}-{subject}` | {description} |\n"),
        None => format!("| `{name}` | {comment} |\n"),
    }
}

/// One row for each variant, in the order of their declaration.
fn rows<T: EnumMessage + IntoEnumIterator + VariantNames>() -> String {
    let mut rows = String::new();
    for (name, variant) in T::VARIANTS.iter().zip(T::iter()) {
        let Some(comment) = variant.get_documentation() else {
            panic!("`{name}` needs a doc comment, which becomes its description in the manual");
        };
        rows.push_str(&row(name, comment));
    }
    rows
}

/// Replaces the rows of the table whose first column has this title.
fn with_rows(page: &str, title: &str, rows: &str) -> String {
    let header = format!("| {title} | Description |\n|---|---|\n");
    let (before, table) = page.split_once(&header).expect(title);
    let lines = table.split_inclusive('\n');
    let after: String = lines.skip_while(|it| it.starts_with('|')).collect();
    format!("{before}{header}{rows}{after}")
}

#[test]
fn the_generated_tables_are_up_to_date() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    for (file, title, rows) in [
        ("error-codes.md", "Code", rows::<Code>()),
        ("checks.md", "Name", rows::<CheckName>()),
        ("checks.md", "Cure", rows::<RepairKind>()),
    ] {
        let path = docs.join(file);
        let committed = fs::read_to_string(&path).expect(file);
        let generated = with_rows(&committed, title, &rows);
        if std::env::var_os(REWRITE).is_some() {
            fs::write(&path, &generated).expect(file);
            continue;
        }
        let mut lines = committed.lines().zip(generated.lines());
        let difference = lines.find(|(old, new)| old != new);
        assert!(
            committed == generated,
            "docs/{file} differs from the comments of its enum, first at {difference:?}. \
             To rewrite it, run `{REWRITE}=1 cargo test -p quorate-proto --lib reference`."
        );
    }
}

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
fn the_page_lists_every_state_and_no_other() {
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
        (table("A workload's `state`"), WorkloadState::VARIANTS),
        (table("A container's `state`"), RunState::VARIANTS),
        (table("An argument's `kind`"), ArgumentKind::VARIANTS),
        (table("A volume's `state`"), VolumeState::VARIANTS),
        (
            table("Kept data's `reason`"),
            crate::v1::KeptReason::VARIANTS,
        ),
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
