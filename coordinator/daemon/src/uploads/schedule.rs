//! Decides when a cluster's next backup is due (pure). Every snapshot is uploaded. One is taken for the purpose only if the location has no
//! backup, or if the cluster has changed, because each displaces an older one on the members.

use quorate_engine::api::backups::Target;
use quorate_proto::v1::SnapshotInfo;
use quorate_setup::backup::catalog::{Entry, time_ms};
use quorate_spec::backups::Backups;
use quorate_spec::settings::digest;

const MINUTE_MS: u64 = 60_000;
/// A changed cluster is backed up once its newest backup is this old.
const AFTER_CHANGE_MS: u64 = 60 * MINUTE_MS;
/// The first backup may use a snapshot of this age. It is also the least time between two snapshots that are taken for backups.
const FRESH_MS: u64 = 10 * MINUTE_MS;
/// A cluster whose restore is left unfinished for longer is probably in use, and needs its backups.
const MAX_RESTORE_MS: u64 = 24 * 60 * MINUTE_MS;
/// The pause after a failure. It doubles up to the limit.
const RETRY_MS: u64 = MINUTE_MS / 2;
const MAX_RETRY_MS: u64 = 15 * MINUTE_MS;

#[derive(Debug, PartialEq)]
pub enum Due {
    /// Find out what the location holds.
    List,
    Snapshot,
    /// From this node.
    Upload(String, SnapshotInfo),
}

/// It starts anew when the settings change.
pub struct Schedule {
    pub settings: Backups,
    since_ms: u64,
    is_listed: bool,
    newest: Option<Entry>,
    failures: u32,
    ended_ms: u64,
    snapshot_ms: u64,
    /// When a restore was last seen unfinished. A snapshot from then must not become the newest backup.
    restoring_ms: u64,
    /// When it was first seen.
    restore_began_ms: Option<u64>,
}

impl Schedule {
    pub fn new(settings: Backups, now_ms: u64) -> Self {
        Schedule {
            settings,
            since_ms: now_ms,
            is_listed: false,
            newest: None,
            failures: 0,
            ended_ms: 0,
            snapshot_ms: 0,
            restoring_ms: 0,
            restore_began_ms: None,
        }
    }

    pub fn newest(&self) -> Option<&Entry> {
        self.newest.as_ref()
    }

    pub fn due(&mut self, target: &Target, now_ms: u64) -> Option<Due> {
        let began_ms = self.restore_began_ms.unwrap_or(now_ms);
        self.restore_began_ms = target.record.restore.is_some().then_some(began_ms);
        let is_restoring =
            self.restore_began_ms.is_some() && now_ms.abs_diff(began_ms) < MAX_RESTORE_MS;
        if is_restoring || self.restoring_ms > now_ms {
            self.restoring_ms = now_ms;
        }
        let pause = self
            .failures
            .checked_sub(1)
            .map_or(0, |it| (RETRY_MS << it.min(8)).min(MAX_RETRY_MS));
        if now_ms.abs_diff(self.ended_ms) < pause {
            return None;
        }
        if !self.is_listed || self.newest().is_some_and(|it| it.time_ms() > now_ms) {
            return Some(Due::List);
        }
        if is_restoring || !target.is_ready {
            return None;
        }
        let last = self
            .newest()
            .filter(|it| it.recipients == digest(&self.settings.recipients));
        let after_ms = match last {
            Some(last) => last.time_ms(),
            // The same snapshot must not be uploaded twice, which would replace a backup for other recipients.
            None => self
                .newest()
                .map_or(0, Entry::time_ms)
                .max(self.since_ms.min(now_ms).saturating_sub(FRESH_MS)),
        };
        // An imported snapshot has no version, and the one before an update does not fit the cluster file.
        let before_update = target.record.update.snapshot.as_ref().map(|it| &it.1);
        let is_new = |it: &SnapshotInfo| {
            time_ms(&it.id).is_some_and(|at| after_ms < at && at <= now_ms)
                && !it.etcd_version.is_empty()
        };
        let newest = target
            .snapshots
            .iter()
            .map(|it| &it.1)
            .find(|it| is_new(it))
            .map(|it| &it.id);
        if newest.is_some_and(|id| time_ms(id) > Some(self.restoring_ms)) && newest != before_update
        {
            let holders = Vec::from_iter(
                target
                    .snapshots
                    .iter()
                    .filter(|it| Some(&it.1.id) == newest),
            );
            let (node, snapshot) = holders[self.failures as usize % holders.len()].clone();
            return Some(Due::Upload(node, snapshot));
        }
        let is_outdated = |it: &Entry| {
            it.revision != target.record.revision && now_ms - it.time_ms() > AFTER_CHANGE_MS
        };
        let may_take = self.failures > 0 || now_ms.abs_diff(self.snapshot_ms) > FRESH_MS;
        let takes = may_take && (newest.is_some() || last.is_none_or(is_outdated));
        self.snapshot_ms = if takes { now_ms } else { self.snapshot_ms };
        takes.then_some(Due::Snapshot)
    }

    /// Takes the cluster's backups, oldest first. Those from the future are from before the clock was set back.
    pub fn found(&mut self, entries: impl Iterator<Item = Entry>, now_ms: u64) {
        self.newest = entries.filter(|it| it.time_ms() <= now_ms).last();
        self.is_listed = true;
    }

    pub fn ended(&mut self, succeeded: bool, now_ms: u64) {
        self.failures = if succeeded {
            0
        } else {
            self.failures.saturating_add(1)
        };
        self.ended_ms = now_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_spec::backups::Location;
    use quorate_state::ClusterRecord;
    use std::sync::Arc;

    const START: u64 = 1_000 * MINUTE_MS;

    fn at(minute: u64) -> u64 {
        START + minute * MINUTE_MS
    }

    fn snapshot(time_ms: u64) -> SnapshotInfo {
        SnapshotInfo {
            id: ulid::Ulid::from_parts(time_ms, 0).to_string(),
            etcd_version: "3.6".into(),
            ..SnapshotInfo::default()
        }
    }

    /// A cluster with a snapshot of this time on two members, and a schedule that has found a backup of that time.
    fn listed(snapshot_ms: u64, backup_ms: Option<u64>) -> (Target, Schedule) {
        let file =
            "{name: c, distribution: etcd, nodes: [{name: a, address: 192.0.2.1, roles: [etcd]}]}";
        let spec = quorate_spec::resolve::resolve(file, &Default::default(), &|_| None).unwrap();
        let target = Target {
            record: Arc::new(ClusterRecord::new("id".into(), spec)),
            is_ready: true,
            snapshots: ["a", "b"]
                .map(|it| (it.to_owned(), snapshot(snapshot_ms)))
                .into(),
        };
        let settings = Backups {
            location: Location::Folder("/a".into()),
            recipients: Vec::new(),
            keep_seconds: 1,
        };
        let recipients = digest(&settings.recipients);
        let mut schedule = Schedule::new(settings, START);
        assert_eq!(schedule.due(&target, START), Some(Due::List));
        let entry = backup_ms.map(|it| Entry {
            snapshot: snapshot(it),
            recipients,
            ..Entry::default()
        });
        schedule.found(entry.into_iter(), START);
        (target, schedule)
    }

    #[test]
    fn the_first_backup_takes_one_snapshot_however_long_its_upload_fails() {
        let (mut target, mut schedule) = listed(START - 2 * FRESH_MS, None);
        assert_eq!(schedule.due(&target, at(0)), Some(Due::Snapshot));
        assert_eq!(schedule.due(&target, at(1)), None);
        target.snapshots = listed(at(0), None).0.snapshots;
        for (minute, node) in [(2, "a"), (100, "b"), (200, "a")] {
            assert_eq!(
                schedule.due(&target, at(minute)),
                Some(Due::Upload(node.into(), snapshot(at(0))))
            );
            schedule.ended(false, at(minute));
            assert_eq!(schedule.due(&target, at(minute) + 1), None);
        }
    }

    #[test]
    fn a_change_of_the_cluster_is_backed_up_within_an_hour() {
        let (mut target, mut schedule) = listed(START, Some(START));
        assert_eq!(schedule.due(&target, at(100)), None);
        Arc::make_mut(&mut target.record).revision += 1;
        assert_eq!(schedule.due(&target, at(59)), None);
        assert_eq!(schedule.due(&target, at(61)), Some(Due::Snapshot));
    }

    #[test]
    fn the_snapshot_from_before_an_update_is_not_stored_with_the_new_file() {
        let (mut target, mut schedule) = listed(at(1), Some(START));
        Arc::make_mut(&mut target.record).update.snapshot = Some(("a".into(), snapshot(at(1)).id));
        assert_eq!(schedule.due(&target, at(2)), Some(Due::Snapshot));
    }

    #[test]
    fn a_half_restored_cluster_is_not_uploaded_for_a_day() {
        let (mut target, mut schedule) = listed(at(1), Some(START));
        Arc::make_mut(&mut target.record).restore = Some(snapshot(START).id);
        assert_eq!(schedule.due(&target, at(100)), None);
        Arc::make_mut(&mut target.record).restore = None;
        assert_eq!(schedule.due(&target, at(101)), Some(Due::Snapshot));
        Arc::make_mut(&mut target.record).restore = Some(snapshot(START).id);
        assert_eq!(schedule.due(&target, at(200)), None);
        assert_eq!(
            schedule.due(&target, at(200) + MAX_RESTORE_MS),
            Some(Due::Snapshot)
        );
    }

    #[test]
    fn a_clock_that_was_set_back_does_not_stop_the_backups() {
        let (target, mut schedule) = listed(at(9_000), Some(at(9_000)));
        assert_eq!(schedule.due(&target, at(0)), Some(Due::Snapshot));
    }
}
