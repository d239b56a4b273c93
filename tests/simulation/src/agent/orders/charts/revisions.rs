//! The revisions of the model's release, as the agent labels and reads them.

use quorate_agent::helm::decide;
use quorate_model::helm::{Chart, Labels, Release, Revision, Status};

const DIGEST_LABEL: &str = "digest";
const REVISION_LABEL: &str = "revision";

pub fn labels(digest: &str, number: u64) -> Labels {
    Labels::from([
        (DIGEST_LABEL.to_owned(), digest.to_owned()),
        (REVISION_LABEL.to_owned(), number.to_string()),
    ])
}

pub fn list(release: &Release) -> Vec<decide::Revision> {
    release.history.values().map(read).collect()
}

fn read(revision: &Revision) -> decide::Revision {
    let label = |key| revision.labels.get(key).cloned().unwrap_or_default();
    decide::Revision {
        number: revision.number,
        status: match revision.status_label {
            Status::Deployed => decide::Status::Deployed,
            Status::Superseded => decide::Status::Superseded,
            Status::Failed => decide::Status::Failed,
            Status::PendingInstall => decide::Status::PendingInstall,
            Status::PendingUpgrade => decide::Status::PendingUpgrade,
            Status::PendingRollback => decide::Status::PendingRollback,
        },
        digest: label(DIGEST_LABEL),
        is_own: label(REVISION_LABEL) == revision.number.to_string(),
        created: None,
    }
}

/// For the trace.
pub fn describe(release: &Release) -> String {
    let lines = list(release).into_iter().map(|revision| {
        let owner = if revision.is_own { "own" } else { "copy" };
        let decide::Revision { number, status, .. } = revision;
        format!("{number} {status:?} {} {owner}", revision.digest)
    });
    format!("[{}]", Vec::from_iter(lines).join(", "))
}

/// 0 if the release does not exist.
pub fn newest_number(release: &Release) -> u64 {
    release.newest().map_or(0, |newest| newest.number)
}

/// Empty if the release does not exist.
pub fn newest_chart(release: &Release) -> Chart {
    let newest = release.newest();
    newest.map_or_else(Chart::default, |newest| newest.chart.clone())
}

pub fn mark_newest_failed(release: &mut Release) {
    if let Some(newest) = release.history.values_mut().next_back() {
        newest.set_status(Status::Failed);
    }
}
