//! Replaces the addresses of machines in a text.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// The new address for each old one, as it is written in the text.
pub type Moves = BTreeMap<String, IpAddr>;

/// Replaces the addresses wherever they stand, such as in the endpoint or in the values of a chart. A subnet stays.
pub fn apply(text: &str, moves: &Moves) -> String {
    let mut moved = String::new();
    let mut at = 0;
    while let Some(next) = text[at..].chars().next() {
        let stands_here = |(old, new): &(&String, &IpAddr)| {
            let continues =
                |it: char| it.is_ascii_alphanumeric() || it == '.' || (it == ':' && new.is_ipv6());
            let is_subnet = |rest: &str| {
                rest.strip_prefix('/')
                    .is_some_and(|it| it.starts_with(|it: char| it.is_ascii_digit()))
            };
            !text[..at].ends_with(continues)
                && text[at..]
                    .strip_prefix(*old)
                    .is_some_and(|rest| !rest.starts_with(continues) && !is_subnet(rest))
        };
        let (length, replacement) = match moves.iter().find(stands_here) {
            Some((old, new)) => (old.len(), new.to_string()),
            None => (next.len_utf8(), next.to_string()),
        };
        moved += &replacement;
        at += length;
    }
    moved
}
