//! Measures the room that a tree takes on its file system.

use super::failure::{Limit, Result};
use super::tree::{Folder, Identity, Kind};
use std::collections::HashSet;

/// Bounds the memory. Further files count once for each of their names.
const MAX_LINKED: usize = 500_000;

/// The allocated bytes. A file with several names counts once.
pub fn of(top: &Folder, limit: &Limit) -> Result<u64> {
    below(top, limit, &mut HashSet::new())
}

fn below(folder: &Folder, limit: &Limit, linked: &mut HashSet<Identity>) -> Result<u64> {
    let mut bytes = folder.status.allocated;
    for name in folder.unsorted_names()? {
        let name = name?;
        limit.check()?;
        let Some(status) = folder.status(&name)? else {
            continue;
        };
        if status.kind == Kind::Directory {
            if let Some(inner) = folder.folder(&name)? {
                bytes += below(&inner, limit, linked)?;
            }
        } else if !linked.contains(&status.identity) {
            bytes += status.allocated;
            if status.is_linked() && linked.len() < MAX_LINKED {
                linked.insert(status.identity);
            }
        }
    }
    Ok(bytes)
}
