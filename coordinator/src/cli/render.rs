//! Answers of the coordinator as text. Pure: the same answer and look give the same text.

pub mod certificates;
pub mod check;
pub mod drill;
pub mod endpoint;
pub mod lists;
pub mod nodes;
pub mod operations;
pub mod plan;
pub mod power;
pub mod recovery;
pub mod removal;
pub mod rotation;
pub mod status;
mod steps;
#[cfg(test)]
mod tests;

use super::text::Look;
use quorate_proto::v1::Distribution;
use serde::Serialize;

/// An answer that can be shown in every form.
pub trait Show: Serialize {
    fn table(&self, look: &Look) -> String;

    /// What `-o name` prints, one a line.
    fn names(&self) -> Vec<String>;
}

/// Rows of a list that people read; more would push what matters off the screen.
pub const FEW: usize = 40;

/// `9998 ready, 2 lost`: what there is none of is left out.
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

/// Roles as text for people. The API calls a control plane a member, as it does a node of an etcd cluster.
fn roles(roles: &str, distribution: Distribution) -> String {
    match distribution {
        Distribution::Kubeadm => roles.replace("member", "control-plane"),
        Distribution::Etcd | Distribution::Unspecified => roles.to_owned(),
    }
}
