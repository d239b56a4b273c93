//! Finds steps by their names.

use super::test::Test;
use anyhow::{Result, bail, ensure};
use std::collections::BTreeSet;

/// Some steps of a test, by their positions.
pub(super) struct Selection<'a> {
    pub test: &'a Test,
    pub steps: Vec<usize>,
}

impl Selection<'_> {
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.steps.iter().map(|step| self.test.step_name(*step))
    }
}

/// The steps that pass the filter, without the tests that have none.
pub(super) fn filter<'a>(
    tests: impl IntoIterator<Item = &'a Test>,
    is_wanted: impl Fn(&Test, usize) -> bool,
) -> Vec<Selection<'a>> {
    let select = |test: &'a Test| {
        let all = 0..test.body.steps.len();
        let steps = all.filter(|step| is_wanted(test, *step)).collect();
        Selection { test, steps }
    };
    let selections = tests.into_iter().map(select);
    selections.filter(|found| !found.steps.is_empty()).collect()
}

/// The steps whose names contain one of the parts, or all steps if there are no parts.
pub(super) fn containing<'a>(tests: &'a [Test], parts: &[String]) -> Vec<Selection<'a>> {
    filter(tests, |test, step| {
        let name = test.step_name(step);
        parts.is_empty() || parts.iter().any(|part| name.contains(part))
    })
}

/// The steps with these names, which have to be of one test. A name that no step ends with stands for all steps that contain it.
pub(super) fn named<'a>(tests: &'a [Test], names: &[String]) -> Result<Selection<'a>> {
    let all = containing(tests, &[]);
    let all = Vec::from_iter(all.iter().flat_map(Selection::names));
    let mut wanted = BTreeSet::new();
    for name in names {
        let mut found = Vec::from_iter(all.iter().filter(|step| ends_with_word(step, name)));
        if found.is_empty() {
            found.extend(all.iter().filter(|step| step.contains(name)));
        }
        ensure!(
            !found.is_empty(),
            "no step's name contains {name:?}; `tests/run results` lists the steps"
        );
        wanted.extend(found.into_iter().cloned());
    }
    let mut found = filter(tests, |test, step| wanted.contains(&test.step_name(step)));
    if found.len() != 1 {
        let list = Vec::from_iter(wanted).join("\n  ");
        bail!("these steps are of several tests; give more of one name:\n  {list}");
    }
    Ok(found.remove(0))
}

fn ends_with_word(name: &str, end: &str) -> bool {
    let before = name.strip_suffix(end);
    before.is_some_and(|before| before.is_empty() || before.ends_with(['/', ':']))
}

/// Results are recorded by name.
pub(super) fn ensure_unique_names(tests: &[Test]) -> Result<()> {
    let mut seen = BTreeSet::new();
    for name in containing(tests, &[]).iter().flat_map(Selection::names) {
        ensure!(!seen.contains(&name), "two steps are named {name}");
        seen.insert(name);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::product::Fleet;
    use crate::runner::Steps;
    use crate::{catalog, steps};

    fn renew(_: &Fleet) -> Result<()> {
        Ok(())
    }

    fn renew_twice(_: &Fleet) -> Result<()> {
        Ok(())
    }

    fn no_hosts() -> Steps<Fleet> {
        Steps::on(|| bail!("no hosts"))
    }

    fn life() -> Steps<Fleet> {
        no_hosts().each(steps![renew, renew_twice])
    }

    fn keys() -> Steps<Fleet> {
        no_hosts().each(steps![renew])
    }

    fn find(name: &str) -> Result<Vec<usize>> {
        let tests = catalog![Ci, 1, 1, life; Full, 1, 1, keys;];
        Ok(named(&tests, &[name.to_owned()])?.steps)
    }

    #[test]
    fn a_whole_name_goes_before_a_part() {
        assert_eq!(find("life/renew").unwrap(), [0]);
        assert_eq!(find("twice").unwrap(), [1]);
        assert_eq!(find("life").unwrap(), [0, 1]);
    }

    #[test]
    fn an_ambiguous_or_unknown_name_is_refused() {
        let error = find("renew").unwrap_err().to_string();
        assert!(error.contains("life/renew") && error.contains("keys/renew"));
        assert!(find("rotate").is_err());
    }

    #[test]
    fn two_steps_cannot_share_a_name() {
        let distinct = catalog![Ci, 1, 1, life; Ci, 1, 1, keys;];
        assert!(ensure_unique_names(&distinct).is_ok());
        let twice = catalog![Ci, 1, 1, life; Ci, 1, 1, life;];
        assert!(ensure_unique_names(&twice).is_err());
    }
}
