//! Lists of names. A message shows only the first few, because a cluster may have thousands of nodes.

/// The most names that a message lists, unless it has a limit of its own.
const MAX_NAMED: usize = 8;

pub fn named(names: &[impl ToString]) -> String {
    at_most(MAX_NAMED, names)
}

/// Joins the first `limit` names, and counts the rest.
pub fn at_most(limit: usize, names: &[impl ToString]) -> String {
    let first = Vec::from_iter(names.iter().take(limit).map(ToString::to_string)).join(", ");
    match names.len().saturating_sub(limit) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// The first names of so many, and then a line that counts the rest.
pub fn one_per_line(first: &[String], count: u64) -> Vec<String> {
    let unnamed = count.saturating_sub(first.len() as u64);
    let rest = (unnamed > 0).then(|| format!("and {unnamed} more"));
    first.iter().cloned().chain(rest).collect()
}

/// Whether a list of checks, such as `ignorePreflightErrors`, names this one. The entry `all` has no special meaning here.
pub fn is_listed(checks: &[String], check: impl AsRef<str>) -> bool {
    let is_same = |name: &String| name.eq_ignore_ascii_case(check.as_ref());
    checks.iter().any(is_same)
}
