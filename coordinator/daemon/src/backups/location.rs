//! A directory on the coordinator's own disks is lost with the machine, so it counts only if a person says that it is copied elsewhere.

use quorate_engine::Engine;
use quorate_proto::v1::{PlanRequest, Problem};
use quorate_setup::backup::blocking;
use quorate_setup::backup::off_site::ensure_away;
use quorate_spec::backups::{Backups, Location};
use quorate_spec::file;

/// For a location that is in use already, where backups go on. It blocks.
pub(super) fn warning(settings: &Backups) -> Option<Problem> {
    ensure_away(&settings.location, settings.copied_elsewhere).err()
}

/// Refuses a cluster file that names such a directory for the first time. A restore may read from any, and only an admin may name one.
pub async fn refusal(engine: &Engine, who: &str, request: &PlanRequest) -> Option<Problem> {
    if request.restore.is_some() || !who.starts_with("admin/") {
        return None;
    }
    let file = file::parse(&request.file).ok()?;
    let section = file.backups.filter(|it| it.location.starts_with('/'))?;
    let location = Location::Folder(section.location.into());
    let stored = engine.shared.cached_cluster(&file.name).ok()?;
    let in_use = stored.and_then(|it| it.record.spec.backups.clone());
    if in_use.is_some_and(|it| it.location == location) {
        return None;
    }
    let checked = blocking(move || ensure_away(&location, section.copied_elsewhere));
    checked.await.err()
}
