//! Checks that the first migration of a version follows a backup and a copy of the data, unless the customer has accepted their lack.

use crate::State;
use quorate_planner::application::Accepted;
use quorate_proto::v1::DirectoryState;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct WaysBack {
    /// By version, for the updates that have not begun to migrate. `None` once one has.
    owed: BTreeMap<String, Option<Owed>>,
    /// When the newest backup began that has reached the location.
    pub backed_up_ms: Option<u64>,
    pub copies_fail: bool,
    pub backups_fail: bool,
}

struct Owed {
    /// When the customer first asked for the update.
    since_ms: u64,
    /// The UIDs of the claims that had a volume then.
    claims: Vec<String>,
    /// What the customer has accepted in any attempt.
    accepted: Accepted,
}

impl State {
    /// The customer asks for an update to this version.
    pub fn expect_ways_back(&mut self, version: &str, accepted: Accepted) {
        let claims = self.model.kubernetes.storage.claims.iter();
        let bound = claims.filter(|(_, claim)| claim.volume.is_some());
        let first = Owed {
            since_ms: self.model.now_ms,
            claims: bound.map(|(uid, _)| uid.clone()).collect(),
            accepted,
        };
        let owed = self.application.ways_back.owed.entry(version.to_owned());
        if let Some(owed) = owed.or_insert(Some(first)) {
            owed.accepted.no_copy |= accepted.no_copy;
            owed.accepted.no_backup |= accepted.no_backup;
        }
    }

    /// An agent upgrades the release to this version, which runs its migration.
    pub fn check_migration(&mut self, version: &str) {
        let ways_back = &mut self.application.ways_back;
        let Some(owed) = ways_back.owed.get_mut(version).and_then(Option::take) else {
            return;
        };
        let has_backup = ways_back.backed_up_ms >= Some(owed.since_ms);
        let has_copy = owed
            .claims
            .iter()
            .all(|uid| self.has_copy(uid, owed.since_ms));
        for (what, exists, is_accepted) in [
            ("a backup", has_backup, owed.accepted.no_backup),
            ("a copy", has_copy, owed.accepted.no_copy),
        ] {
            if !exists && !is_accepted {
                let violation = format!("version {version} migrates the data without {what}");
                self.checks.violated(violation);
            }
        }
        if !owed.claims.is_empty() {
            self.application.count(match has_backup && has_copy {
                true => "a migration follows a backup and a copy",
                false => "a migration lacks a backup or a copy, as accepted",
            });
        }
    }

    fn has_copy(&self, uid: &str, since_ms: u64) -> bool {
        let disks = self.model.nodes.values().map(|node| &node.volumes);
        let directories = disks.flat_map(|disk| disk.directories.values());
        let mut records = directories.filter_map(|directory| directory.record.as_ref());
        records.any(|record| {
            record.state() == DirectoryState::Copy
                && record.path.contains(uid)
                && record.since_unix_ms.unsigned_abs() >= since_ms
        })
    }
}
