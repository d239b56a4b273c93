//! Lists names in a message. A cluster may have thousands of nodes.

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
