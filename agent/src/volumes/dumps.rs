//! Tells whether the pods' commands for before a copy have written into the volumes.
//!
//! The pods run meanwhile, and a database may write the dump on its client's behalf, so only the times of the files can tell. A dump is
//! a file that changed while a command ran, and that has rested since. It must not be among files that the pods write once and then
//! leave, such as uploads, because it could be one of them.

use super::failure::{Limit, Result};
use super::tree::{Folder, Identity, Kind};
use std::collections::{HashMap, HashSet};
use std::ffi::CStr;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The times of files lag behind the clock by less than this.
const TICK: Duration = Duration::from_millis(20);
/// The pods are watched for this many times as long as the commands took, so that what they do by chance in that time shows.
const WATCH_FACTOR: u32 = 4;
const MIN_WATCH: Duration = Duration::from_secs(2);
const MAX_WATCH: Duration = Duration::from_secs(30);

/// When a command ran, in nanoseconds since 1970.
pub type Span = Range<i128>;

pub fn timed<T>(command: impl FnOnce() -> T) -> (T, Span) {
    let began = now();
    std::thread::sleep(TICK);
    let result = command();
    (result, began..now())
}

fn now() -> i128 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default().as_nanos() as i128
}

/// A file with content that has changed since the first command began.
#[derive(PartialEq)]
struct Written {
    /// The directory at the top of the volume that leads to it, or the volume itself for a file at its top.
    area: Identity,
    at: i128,
}

/// Whether each command has left a dump in one of the volumes.
pub fn are_written(volumes: &[&Folder], commands: &[Span], limit: &Limit) -> Result<bool> {
    let began = commands.iter().map(|it| it.start).min().unwrap_or_default();
    let ended = commands.iter().map(|it| it.end).max().unwrap_or_default();
    let took = Duration::from_nanos(u64::try_from(ended - began).unwrap_or_default());
    let watch = (took * WATCH_FACTOR).clamp(MIN_WATCH, MAX_WATCH);
    let look = || -> Result<HashMap<Identity, Written>> {
        wait(watch, limit)?;
        let mut found = HashMap::new();
        for volume in volumes {
            collect(volume, None, began, limit, &mut found)?;
        }
        Ok(found)
    };
    let first = look()?;
    let second = look()?;
    let resting = first
        .iter()
        .filter(|&(file, it)| second.get(file) == Some(it));
    let is_in_command = |it: &&Written| commands.iter().any(|span| span.contains(&it.at));
    let (candidates, of_pods): (Vec<_>, Vec<_>) =
        resting.map(|(_, it)| it).partition(is_in_command);
    let busy = HashSet::<Identity>::from_iter(of_pods.iter().map(|it| it.area));
    let has_dump = |span: &Span| {
        let is_dump = |it: &&Written| span.contains(&it.at) && !busy.contains(&it.area);
        candidates.iter().any(is_dump)
    };
    Ok(commands.iter().all(has_dump))
}

fn wait(time: Duration, limit: &Limit) -> Result<()> {
    for _ in 0..time.as_millis() / TICK.as_millis() {
        limit.check()?;
        std::thread::sleep(TICK);
    }
    Ok(())
}

/// `area` is `None` at the top of a volume.
fn collect(
    folder: &Folder,
    area: Option<Identity>,
    since: i128,
    limit: &Limit,
    found: &mut HashMap<Identity, Written>,
) -> Result<()> {
    for name in folder.unsorted_names()? {
        let name: &CStr = &name?;
        limit.check()?;
        let Some(status) = folder.status(name)? else {
            continue;
        };
        if status.kind == Kind::Directory {
            if let Some(inner) = folder.folder(name)? {
                collect(&inner, area.or(Some(status.identity)), since, limit, found)?;
            }
        } else if status.kind == Kind::File && status.size > 0 && status.changed >= since {
            let written = Written {
                area: area.unwrap_or(folder.status.identity),
                at: status.changed,
            };
            found.insert(status.identity, written);
        }
    }
    Ok(())
}
