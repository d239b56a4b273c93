//! The names of quorate's storage class and of the directories that hold its volumes.

use crate::v1::{Code, Problem};
use ulid::Ulid;

pub const CLASS: &str = "quorate-local";
pub const PROVISIONER: &str = "quorate.dev/local";
/// The default directory for volumes. It is outside the directories that a reset or a purge of the packages empties.
pub const DEFAULT_DIRECTORY: &str = "/var/lib/quorate-volumes";
/// A listing with more claims is unknown, because it would not fit into a report.
pub const MAX_CLAIMS: usize = 3_000;

/// Where a cluster's directories are. quorate creates it, and only root may enter it.
pub fn root(directory: &str, cluster_id: &str) -> String {
    format!("{}/{cluster_id}", directory.trim_end_matches('/'))
}

/// The parts of the path of a directory that quorate makes. None is text that a user of Kubernetes has chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectoryPath<'a> {
    pub root: &'a str,
    pub claim_uid: &'a str,
    /// A claim's first directory has none.
    pub id: Option<&'a str>,
}

impl<'a> DirectoryPath<'a> {
    /// `None` if quorate would not make this path.
    pub fn parse(path: &'a str) -> Option<Self> {
        let (root, name) = path.rsplit_once('/')?;
        let (claim_uid, id) = match name.split_once('.') {
            Some((claim_uid, id)) => (claim_uid, Some(id)),
            None => (name, None),
        };
        let parsed = DirectoryPath {
            root,
            claim_uid,
            id,
        };
        let is_plain = root.starts_with('/') && !root.split('/').any(|part| part == "..");
        let has_ids = id.into_iter().chain([parsed.cluster_id()]).all(is_ulid);
        (is_plain && has_ids && is_uid(claim_uid)).then_some(parsed)
    }

    pub fn cluster_id(&self) -> &'a str {
        self.root.rsplit('/').next().unwrap_or_default()
    }
}

impl std::fmt::Display for DirectoryPath<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.root, self.claim_uid)?;
        self.id.map_or(Ok(()), |id| write!(f, ".{id}"))
    }
}

/// The warning for a copy with the consistency `command`.
pub fn partly_consistent(claim: &str) -> String {
    format!(
        "{claim} was copied while its pod ran, so only what its backup command has written is consistent; load that afterwards"
    )
}

/// Whether a volume with this problem is of no use to its pods. Its cluster and its application are then degraded.
pub fn is_fatal(problem: &Problem) -> bool {
    problem.code == Code::VolumeMissing || problem.code == Code::VolumeFull
}

fn is_ulid(text: &str) -> bool {
    Ulid::from_string(text).is_ok()
}

/// Whether it has the form of the UID of a Kubernetes object.
pub fn is_uid(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_hexdigit() || byte == b'-';
    text.len() == 36 && text.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "01JB0000000000000000000000";
    const UID: &str = "0b1f6a52-3c1d-4c56-9d0e-5a7a1f7e9c11";

    #[test]
    fn a_path_of_quorate_survives_a_round_trip() {
        let root = root("/data/", ID);
        for id in [None, Some(ID)] {
            let made = DirectoryPath {
                root: &root,
                claim_uid: UID,
                id,
            };
            assert_eq!(DirectoryPath::parse(&made.to_string()), Some(made));
        }
    }

    #[test]
    fn other_paths_are_not_taken_for_one() {
        for path in [
            format!("/data/{UID}"),
            format!("data/{ID}/{UID}"),
            format!("/data/../{ID}/{UID}"),
            format!("/data/{ID}/{UID}.json"),
            format!("/data/{ID}/etc"),
        ] {
            assert_eq!(DirectoryPath::parse(&path), None, "{path}");
        }
    }
}
