//! Typed keys of the form "kind/part/part". Numbers are zero-padded, so that keys sort numerically.

use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum_macros::AsRefStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Kind {
    Artifact,
    Audit,
    Certificate,
    Cluster,
    Finding,
    /// The steps of an operation.
    History,
    /// A machine that has enrolled to join a cluster.
    Join,
    Meta,
    Node,
    /// Maps a node name to its ID until the node is revoked.
    NodeName,
    Operation,
    Order,
    /// A cluster's membership lock.
    #[strum(serialize = "slot")]
    MembershipLock,
    /// The text of the cluster file that was last applied.
    Source,
    Token,
    User,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key(pub(crate) String);

impl Key {
    pub fn new(kind: Kind, parts: &[&str]) -> Self {
        let mut text = kind.as_ref().to_owned();
        for part in parts {
            text.push('/');
            escape(part, &mut text);
        }
        Key(text)
    }

    /// What `quorate uninstall` has begun to remove.
    pub fn uninstallation() -> Self {
        Key::meta("uninstall")
    }

    /// The name of the cluster that has a vendor's application.
    pub fn application_cluster() -> Self {
        Key::meta("application-cluster")
    }

    /// The digests of the artifacts that installers have added.
    pub fn application_artifacts() -> Self {
        Key::meta("application-artifacts")
    }

    pub fn artifact(digest: &str) -> Self {
        Key::new(Kind::Artifact, &[digest])
    }

    pub fn audit(sequence: u64) -> Self {
        Key::new(Kind::Audit, &[&number(sequence)])
    }

    pub fn certificate(serial: &str) -> Self {
        Key::new(Kind::Certificate, &[serial])
    }

    pub fn cluster(name: &str) -> Self {
        Key::new(Kind::Cluster, &[name])
    }

    /// Each leader writes it when it starts.
    pub fn epoch() -> Self {
        Key::meta("epoch")
    }

    /// The time of the last restore, in Unix seconds.
    pub fn restored() -> Self {
        Key::meta("restored")
    }

    pub fn failed_checks(cluster: &str) -> Self {
        Key::meta(&format!("failed-checks-{cluster}"))
    }

    pub fn finding(cluster: &str, node: &str) -> Self {
        Key::new(Kind::Finding, &[cluster, node])
    }

    pub fn history(operation: &str) -> Self {
        Key::new(Kind::History, &[operation])
    }

    pub fn join(node: &str) -> Self {
        Key::new(Kind::Join, &[node])
    }

    pub fn console_sessions() -> Self {
        Key::meta("console-sessions")
    }

    /// The settings of mail, the webhook and the heartbeat, with their secrets.
    pub fn notifications() -> Self {
        Key::meta("notifications")
    }

    pub fn meta(name: &str) -> Self {
        Key::new(Kind::Meta, &[name])
    }

    pub fn node(id: &str) -> Self {
        Key::new(Kind::Node, &[id])
    }

    pub fn node_name(name: &str) -> Self {
        Key::new(Kind::NodeName, &[name])
    }

    pub fn operation(id: &str) -> Self {
        Key::new(Kind::Operation, &[id])
    }

    pub fn order(operation: &str, id: &str) -> Self {
        Key::new(Kind::Order, &[operation, id])
    }

    pub fn membership_lock(cluster: &str) -> Self {
        Key::new(Kind::MembershipLock, &[cluster])
    }

    pub fn source(cluster: &str) -> Self {
        Key::new(Kind::Source, &[cluster])
    }

    /// Who has applied the text under [`Self::source`].
    pub fn source_author(cluster: &str) -> Self {
        Key::new(Kind::Source, &[cluster, "author"])
    }

    /// The files that the text under [`Self::source`] references. They are stored only for a cluster with `backups` or an application.
    pub fn source_attachments(cluster: &str) -> Self {
        Key::new(Kind::Source, &[cluster, "attachments"])
    }

    pub fn token(id: &str) -> Self {
        Key::new(Kind::Token, &[id])
    }

    pub fn user(name: &str) -> Self {
        Key::new(Kind::User, &[name])
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// All keys of a kind, or those below the given parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prefix(String);

impl Prefix {
    pub fn all(kind: Kind) -> Self {
        Prefix::under(kind, &[])
    }

    pub fn under(kind: Kind, parts: &[&str]) -> Self {
        let Key(mut text) = Key::new(kind, parts);
        text.push('/');
        Prefix(text)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The unescaped suffix of a key after this prefix.
    pub(crate) fn rest(&self, key: &str) -> String {
        let rest = key.strip_prefix(&self.0).unwrap_or(key);
        percent_decode_str(rest).decode_utf8_lossy().into_owned()
    }
}

/// Pads a number so that text order equals numeric order.
pub fn number(value: u64) -> String {
    format!("{value:020}")
}

fn escape(part: &str, into: &mut String) {
    for byte in part.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'_' | b':' | b'-' => {
                into.push(char::from(byte));
            }
            other => into.push_str(&format!("%{other:02x}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_in_parts_are_escaped() {
        assert_ne!(Key::order("a/b", "c"), Key::order("a", "b/c"));
        assert_eq!(Key::user("../x").as_str(), "user/..%2fx");
        assert_eq!(Key::user("ü").as_str(), "user/%c3%bc");
    }

    #[test]
    fn key_suffixes_round_trip() {
        for part in ["plain", "a/b", "50%", "%2f", "ü"] {
            let key = Key::order("op", part);
            let rest = Prefix::under(Kind::Order, &["op"]).rest(key.as_str());
            assert_eq!(rest, part);
        }
    }

    #[test]
    fn one_kind_is_no_prefix_of_another() {
        let nodes = Prefix::all(Kind::Node);
        assert!(!Key::node_name("a").as_str().starts_with(nodes.as_str()));
        assert!(Key::audit(9) < Key::audit(10));
    }
}
