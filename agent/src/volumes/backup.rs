//! What a backup needs of the node: a cache for each claim, and room for the changes of its pause.

use super::failure::{Failure, Limit, Result};
use super::instant::Replica;
use super::room::Room;
use super::tree::Folder;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::Code;
use quorate_proto::volumes::is_uid;
use quorate_volume::backup::Backup;
use quorate_volume::writers::Writers;
use std::time::{Duration, Instant};

/// This is longer than any interval between two backups.
const CACHE_KEPT: Duration = Duration::from_secs(40 * 24 * 3600);

/// Deletes the caches of the claims that are no longer backed up here.
pub fn tidy_caches(paths: &Paths) -> Result<()> {
    for cache in files::readable_entries(&paths.backup_caches()) {
        let age = cache.metadata().and_then(|it| it.modified()).ok();
        let is_cache = is_uid(&cache.file_name().to_string_lossy());
        if is_cache && age.and_then(|it| it.elapsed().ok()) > Some(CACHE_KEPT) {
            files::remove_tree(&cache.path())?;
        }
    }
    Ok(())
}

/// The volume's own disk or the agent's, whichever has more room.
pub fn scratch(paths: &Paths, source: &Folder) -> Result<(Folder, Room)> {
    files::make_folder(&paths.backup_caches(), 0o700)?;
    let own = Folder::top(&paths.backup_caches())?;
    let (on_own, on_source) = (Room::of(paths, &own)?, Room::of(paths, source)?);
    match on_source.spare_bytes()? > on_own.spare_bytes()? && source.make_nameless().is_ok() {
        true => Ok((source.again()?, on_source)),
        false => Ok((own, on_own)),
    }
}

impl Replica for Backup<'_> {
    fn source(&self) -> &Folder {
        Backup::source(self)
    }

    fn pass(&mut self, writers: &Writers, limit: &Limit) -> Result<()> {
        Backup::pass(self, writers, limit)
    }

    fn local_pass(&mut self, writers: &Writers, limit: &Limit) -> Result<()> {
        match self.capture(writers, limit) {
            Err(Failure::Problem(problem)) if problem.code == Code::VolumeNoRoom => {
                Backup::pass(self, writers, limit)
            }
            captured => captured.map(drop),
        }
    }

    fn settle(&mut self, limit: &Limit) -> Result<()> {
        Backup::settle(self, limit)
    }

    fn last_pass(&mut self, writers: &Writers, limit: &Limit) -> Result<bool> {
        self.capture(writers, limit)
    }

    fn rehearse(&mut self, writers: &Writers, limit: &Limit, deadline: Instant) -> Result<()> {
        let captured = self.capture(writers, &limit.until(deadline));
        self.discard_clones();
        match captured {
            Err(Failure::Stopped) => limit.check(),
            captured => captured.map(drop),
        }
    }
}
