//! Has `check` name a fault, and `repair` mend it.

use crate::support::expect::{checked, ensure_says, wait_for_texts};
use crate::support::fleets::FORM;
use anyhow::{Result, ensure};
use quorate_tests::product::Fleet;
use std::time::Duration;

/// Allows for etcd's hash check, which runs once a minute.
const NAMED: Duration = Duration::from_secs(150);

/// Waits until `check` has each of the texts.
pub fn named(fleet: &Fleet, texts: &[&str]) -> Result<()> {
    wait_for_texts(NAMED, texts, || checked(fleet))
}

/// Waits until `check` has each of the texts, repairs, and checks that they are gone.
pub fn named_and_repaired(fleet: &Fleet, texts: &[&str]) -> Result<()> {
    named(fleet, texts)?;
    let output = fleet.quorate_output(&["repair", "--yes"], FORM)?;
    println!("{}", output.printed());
    ensure_says(&output, 0, &[])?;
    let found = checked(fleet)?;
    ensure!(!texts.iter().any(|it| found.contains(it)), "{found}");
    Ok(())
}
