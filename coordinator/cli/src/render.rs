//! Formats the coordinator's responses. Rendering is pure: it depends only on the response and the style.

mod adoption;
pub mod application;
pub mod backup_files;
pub mod ca_rotation;
pub mod certificates;
pub mod check;
pub mod cluster;
pub mod commands;
pub mod drill;
pub mod endpoint;
pub mod endpoint_rotation;
mod entrances;
pub mod history;
pub mod kept;
pub mod key_rotation;
pub mod lists;
mod maintenance;
pub mod nodes;
pub mod notifications;
pub mod operations;
pub mod plan;
pub mod recovery;
pub mod removal;
mod repair;
pub mod restore_points;
pub mod status;
mod steps;
#[cfg(test)]
mod tests;
pub mod ufw;
pub mod uninstall;
pub mod users;
pub mod volumes;
mod workloads;

use quorate_proto::v1::Distribution;
use quorate_text::{Style, Tone, clean, group_by};
use serde::Serialize;

/// A response that can be printed in every output format.
pub trait Show: Serialize {
    fn table(&self, style: &Style) -> String;

    /// The lines that `-o name` prints.
    fn names(&self) -> Vec<String>;
}

/// The row limit of a list on a terminal. More rows would scroll the important ones away.
pub const MAX_ROWS: usize = 40;

/// `9998 ready, 2 lost`. Zero counts are omitted.
pub fn counts<'a>(all: impl IntoIterator<Item = (usize, &'a str)>) -> String {
    let some = all.into_iter().filter(|(number, _)| *number > 0);
    let parts: Vec<String> = some
        .map(|(number, word)| format!("{number} {word}"))
        .collect();
    parts.join(", ")
}

/// `1 node`, `3 nodes`.
pub fn count(number: usize, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}

/// Roles for display. The API uses `member` for both control planes and etcd members.
fn roles(roles: &str, distribution: Distribution) -> String {
    match distribution {
        Distribution::Kubeadm => roles.replace("member", "control-plane"),
        Distribution::Etcd | Distribution::Unspecified => roles.to_owned(),
    }
}

/// Appends a titled section at `indent`, unless both `note` and `body` are empty. The note follows the title.
fn section(out: &mut String, indent: &str, title: &str, note: &str, body: &str, style: &Style) {
    if body.is_empty() && note.is_empty() {
        return;
    }
    let heading = format!("{}  {note}", style.paint(Tone::Strong, title));
    out.push_str(&format!("\n{indent}{}\n", heading.trim_end()));
    for line in body.lines() {
        out.push_str(&format!("  {line}\n"));
    }
}

/// More nodes than this with identical rows share one line, except with `-o wide`.
const COLLAPSE_ABOVE: usize = 5;

/// Abbreviates a long list to its first name, last name and length.
fn short_list(names: &[&str]) -> String {
    match names {
        [first, _, .., last] if names.len() > COLLAPSE_ABOVE => {
            format!("{} … {} ({})", clean(first), clean(last), names.len())
        }
        _ => clean(&names.join(", ")).into_owned(),
    }
}

/// Groups items with the same key, in order of first appearance. If no group is large, or with `-o wide`, every item
/// stays alone and in its place.
fn collapse<'a, T, K: PartialEq>(
    items: &'a [T],
    key: impl Fn(&'a T) -> K,
    style: &Style,
) -> Vec<Vec<&'a T>> {
    let groups = group_by(items, |&item| key(item));
    if style.wide
        || groups
            .iter()
            .all(|(_, group)| group.len() <= COLLAPSE_ABOVE)
    {
        return items.iter().map(|item| vec![item]).collect();
    }
    groups.into_iter().map(|(_, group)| group).collect()
}
