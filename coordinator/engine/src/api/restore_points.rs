//! What `status`, `check` and the metrics say of a cluster's restore points. An age is that of the oldest data that a restore would bring.

use super::Engine;
use super::backups::Known;
use quorate_planner::history::age::lacks_a_claim;
use quorate_planner::model::{Claim, Time};
use quorate_proto::v1::{
    BackupStatus, CheckName, Code, Finding, ListRestorePointsRequest, ListRestorePointsResponse,
    Problem, Severity, SnapshotInfo,
};
use quorate_state::ClusterRecord;
use quorate_state::backups::{gaps, restore_point, snapshot_info, unix_ms};
use quorate_text::units::duration;
use std::time::Duration;

impl Engine {
    pub async fn list_restore_points(
        &self,
        _caller: &str,
        request: ListRestorePointsRequest,
    ) -> Result<ListRestorePointsResponse, Problem> {
        let record = self.shared.cluster_entry(&request.cluster)?.value;
        let known = Known::of(&self.shared, &record);
        let history = known.report.history.as_ref();
        let mut points = Vec::from_iter(history.iter().flat_map(|it| it.newest_first()));
        points.sort_by_key(|point| point.site.id != known.identity.site);
        let describe = |point| {
            let mut described = restore_point(point, known.observer());
            // Hundreds of points with thousands of claims would not fit into a response.
            described.volumes.clear();
            described.gaps.truncate(3);
            described
        };
        Ok(ListRestorePointsResponse {
            points: points.into_iter().map(describe).collect(),
            known: history.is_some(),
            cluster_id: record.id,
            site: known.identity.site.clone(),
            stored_bytes: known.report.stored_bytes,
            origin: known.identity.origin.clone().unwrap_or_default(),
        })
    }
}

pub fn status(known: &Known, record: &ClusterRecord, claims: &[Claim]) -> Option<BackupStatus> {
    let settings = record.spec.backups.as_ref()?;
    let location = settings.location.to_string();
    let report = &known.report;
    let observer = known.observer();
    let newest = known.newest().filter(|point| point.archive.is_some());
    let with_all_claims =
        newest.filter(|point| settings.without_volumes || !lacks_a_claim(point, claims));
    let unfinished_restore = || {
        let what = "the restore has not finished, which holds uploads back for a day";
        let problem = Problem::new(Code::BackupOverdue, what)
            .at(&location)
            .next("run quorate cluster restore again, or apply the cluster file");
        (record.restore.is_some() && record.operation.is_none()).then_some(problem)
    };
    // The next point is on its way while a backup runs.
    let incomplete = || {
        let point = newest.filter(|it| !it.is_complete() && report.progress.is_none())?;
        let gap = gaps(point, observer).into_iter().next()?;
        let problem = Problem::new(
            Code::BackupIncomplete,
            "the newest restore point is incomplete",
        );
        let next = format!("quorate volume backup --cluster {}", record.name);
        Some(problem.at(&location).because(gap).next(next))
    };
    let unreadable = || {
        let problem = Problem::new(
            Code::BackupDamaged,
            "a restore point cannot be read, so no data is deleted",
        )
        .at(report.unreadable.as_ref()?)
        .because("its file is damaged, or from a later release");
        Some(problem.next(format!(
            "delete that file, then: quorate volume backup --cluster {}",
            record.name
        )))
    };
    let failure = (report.failures.point.clone())
        .or_else(|| report.failures.claims.values().next().cloned())
        .or_else(|| report.notice.clone());
    let problem = failure
        .or_else(unfinished_restore)
        .or_else(incomplete)
        .or_else(unreadable);
    let progress = report.progress.clone().unwrap_or_default();
    Some(BackupStatus {
        newest: newest.map(|point| SnapshotInfo {
            taken_unix_ms: unix_ms(observer.time_of_snapshot(point)),
            ..snapshot_info(&point.snapshot)
        }),
        data_unix_ms: unix_ms(with_all_claims.and_then(|point| observer.oldest(point))),
        activity: progress.activity,
        uploaded_bytes: progress.sent_bytes,
        total_bytes: progress.total_bytes,
        problem: problem.filter(|_| !record.is_rehearsal()),
        stored_bytes: report.stored_bytes,
        without_data: settings.without_volumes,
        location,
    })
}

pub fn finding(record: &ClusterRecord, status: &BackupStatus, now_ms: u64) -> Finding {
    let cause = match status.activity.is_empty() {
        true => "a restore point is taken only while no operation runs and etcd has a quorum",
        false => "a backup is running",
    };
    let overdue = overdue(record, status, Time(now_ms)).map(|what| {
        Problem::new(Code::BackupOverdue, what)
            .at(&status.location)
            .because(cause)
            .next(format!("quorate status {}", record.name))
    });
    let problem = (status.problem.clone()).or(overdue.filter(|_| !record.is_rehearsal()));
    let severity = match problem {
        Some(_) => Severity::Warning,
        None => Severity::Ok,
    };
    Finding::new(CheckName::Backups, severity, problem)
}

fn overdue(record: &ClusterRecord, status: &BackupStatus, now: Time) -> Option<String> {
    let Some(newest) = &status.newest else {
        return Some("there is no backup yet".to_owned());
    };
    if status.data_unix_ms == 0 {
        return Some("some of the data has no backup yet".to_owned());
    }
    let age_if_stale = |taken_unix_ms: i64, stale_after_ms: u64| {
        let age_ms = now.since(Time(taken_unix_ms.unsigned_abs()));
        let is_stale = age_ms > stale_after_ms;
        (is_stale && record.active.shutdown().is_none())
            .then(|| duration(Duration::from_millis(age_ms)))
    };
    let of_snapshots = record.spec.snapshots.every_seconds;
    let of_cluster =
        of_snapshots.and_then(|every| age_if_stale(newest.taken_unix_ms, 2_000 * u64::from(every)));
    let has_older_data = status.data_unix_ms < newest.taken_unix_ms;
    let schedule = record.spec.volume_schedule().filter(|_| has_older_data);
    let of_data = schedule.and_then(|it| age_if_stale(status.data_unix_ms, it.stale_after_ms()));
    let age = of_data.or(of_cluster)?;
    Some(format!("the newest backup is {age} old"))
}
