//! The names of quorate's storage class and of the directories that hold its volumes, and the sizes of claims.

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

/// The amount of a Kubernetes quantity, rounded up. It is 0 for any other text.
pub fn bytes(quantity: &str) -> u64 {
    let number = quantity.trim_end_matches(char::is_alphabetic);
    let power = |prefixes: &str, prefix: &str| Some(prefixes.find(prefix)? as i32 + 1);
    let factor = match &quantity[number.len()..] {
        "" => Some(1.0),
        "m" => Some(0.001),
        unit => match unit.strip_suffix('i') {
            Some(prefix) => power("KMGTPE", prefix).map(|power| 1024_f64.powi(power)),
            None => power("kMGTPE", unit).map(|power| 1000_f64.powi(power)),
        },
    };
    let amount = number.parse::<f64>().ok().zip(factor);
    amount.map_or(0, |(number, factor)| (number * factor).ceil() as u64)
}

/// The quantity with the largest unit that states this amount exactly.
pub fn quantity(amount: u64) -> String {
    let units = ["Ti", "T", "Gi", "G", "Mi", "M", "Ki", "k"].into_iter();
    let mut units = units.map(|unit| (unit, bytes(&format!("1{unit}"))));
    match units.find(|(_, factor)| amount.is_multiple_of(*factor)) {
        Some((unit, factor)) => format!("{}{unit}", amount / factor),
        None => amount.to_string(),
    }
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
    fn reads_quantities() {
        let read = ["1536Mi", "2G", "1e3", "1500m", "12", "", "1X"].map(bytes);
        assert_eq!(read, [1536 << 20, 2_000_000_000, 1000, 2, 12, 0, 0]);
    }

    #[test]
    fn writes_quantities() {
        let written = [1536 << 20, 20 << 30, 2_000_000_000, 1001].map(quantity);
        assert_eq!(written, ["1536Mi", "20Gi", "2G", "1001"]);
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
