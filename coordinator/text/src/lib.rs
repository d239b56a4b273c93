//! Pure text formatting: escaping, units, tables, JSON, YAML, kubeconfigs and lists of causes. [`input`] reads the text that users give.

pub mod actions;
pub mod activity;
pub mod availability;
pub mod causes;
pub mod ceph;
pub mod escape;
pub mod history;
pub mod input;
pub mod json;
pub mod kubeconfig;
pub mod names;
pub mod readiness;
pub mod style;
pub mod table;
pub mod units;
pub mod workloads;
pub mod yaml;

pub use escape::{clean, clean_lines, clean_output, clean_path, one_line};
pub use style::{Style, Tone};
pub use table::{Cell, Table};

/// Groups the items that have the same key, in order of first appearance.
pub fn group_by<T, K: PartialEq>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<(K, Vec<T>)> {
    let mut groups: Vec<(K, Vec<T>)> = Vec::new();
    for item in items {
        let key = key(&item);
        match groups.iter_mut().find(|group| group.0 == key) {
            Some(group) => group.1.push(item),
            None => groups.push((key, vec![item])),
        }
    }
    groups
}

/// An error with all of its sources, of which the last one is usually the telling one.
pub fn error_chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut all = Vec::from_iter(
        std::iter::successors(Some(error), |&it| it.source()).map(ToString::to_string),
    );
    all.dedup();
    all.join(": ")
}
