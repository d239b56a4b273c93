//! Compares packs with their digests, a share at a time, and marks those that differ. The next backup sends their living chunks again.

use super::files::Files;
use super::packs::{Pack, Packs, mark_path};
use quorate_planner::model::Reading;
use quorate_proto::packs::PackId;
use quorate_proto::v1::Problem;
use std::collections::BTreeSet;

/// Each pack is read once in this time. A bucket charges for what is read.
const ROUND_MS: u64 = 30 * 24 * 3_600_000;
const MIN_SHARE_BYTES: u64 = 16 << 20;
/// What a small pack counts for, because each is a request.
const MIN_PACK_BYTES: u64 = 256 << 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Extent {
    /// The packs whose turn it is, and those whose files have been touched.
    #[default]
    Share,
    All,
}

/// A restart forgets it, and the round then continues at any pack.
#[derive(Default)]
pub struct Scrub {
    last: Option<Reading>,
    /// The path of the last pack whose turn it was.
    position: Option<String>,
    /// The paths and times of the touched files that have been read since.
    cleared: BTreeSet<(String, i64)>,
}

impl Scrub {
    /// Returns whether it has changed a mark. A pack that cannot be read now is left for its next turn.
    pub fn run(
        &mut self,
        files: &dyn Files,
        packs: &Packs,
        extent: Extent,
        now: Reading,
    ) -> Result<bool, Problem> {
        let turn = self.turn(packs, now);
        let mut has_changed = false;
        for (prefix, id, pack) in packs.all() {
            let Some(file) = &pack.content else {
                continue;
            };
            let is_touched = pack
                .files()
                .all(|it| it.name == file.name || it.modified_ms < file.modified_ms)
                && !self
                    .cleared
                    .contains(&(file.name.clone(), file.modified_ms));
            if extent == Extent::Share && !is_touched && !turn.contains(&file.name) {
                continue;
            }
            match check(files, prefix, id, pack) {
                Ok(changed) => has_changed |= changed,
                Err(problem) if extent == Extent::All => return Err(problem),
                Err(problem) => {
                    tracing::warn!(%problem, "cannot check a pack");
                    break;
                }
            }
            self.cleared
                .extend(is_touched.then(|| (file.name.clone(), file.modified_ms)));
        }
        Ok(has_changed)
    }

    fn turn<'a>(&mut self, packs: &'a Packs, now: Reading) -> BTreeSet<&'a String> {
        let mut all = Vec::from_iter(packs.all().filter_map(|(.., pack)| pack.content.as_ref()));
        let start = match &self.position {
            Some(last) => all.partition_point(|file| file.name <= *last),
            None => now.wall.0 as usize % all.len().max(1),
        };
        all.rotate_left(start);
        let elapsed_ms = self
            .last
            .replace(now)
            .map_or(0, |last| now.at_least_since(last));
        let total: u64 = all.iter().map(|file| file.bytes.max(MIN_PACK_BYTES)).sum();
        let share = u128::from(total) * u128::from(elapsed_ms.min(ROUND_MS)) / u128::from(ROUND_MS);
        let mut left = (share as u64).max(MIN_SHARE_BYTES);
        let mut chosen = BTreeSet::new();
        for file in all {
            if left == 0 {
                break;
            }
            left = left.saturating_sub(file.bytes.max(MIN_PACK_BYTES));
            self.position = Some(file.name.clone());
            chosen.insert(&file.name);
        }
        chosen
    }
}

/// Returns whether it has changed the pack's mark.
fn check(files: &dyn Files, prefix: &str, id: PackId, pack: &Pack) -> Result<bool, Problem> {
    let (Some(file), Some((_, expected))) = (&pack.content, &pack.index) else {
        return Ok(false);
    };
    let content = files.read_range(&file.name, 0..super::shelf::MAX_FILE_BYTES)?;
    let is_sound = content.is_some_and(|it| blake3::hash(&it) == expected.digest);
    match (is_sound, &pack.mark) {
        (true, Some(mark)) => files.delete(&mark.name).map(|()| true),
        (false, None) => {
            tracing::warn!(pack = files.url(&file.name), "a pack is damaged");
            files
                .write(&mark_path(prefix, id), &mut |_| Ok(()))
                .map(|()| true)
        }
        (true, None) | (false, Some(_)) => Ok(false),
    }
}
