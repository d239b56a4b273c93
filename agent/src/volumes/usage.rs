//! Measures the room that a tree takes on its file system.

use super::failure::{Limit, Result};
use super::tree::{Folder, Identity, Kind};
use std::collections::HashSet;

/// The allocated bytes. A file with several names counts once.
pub fn of(top: &Folder, limit: &Limit) -> Result<u64> {
    below(top, limit, &mut HashSet::new())
}

fn below(folder: &Folder, limit: &Limit, linked: &mut HashSet<Identity>) -> Result<u64> {
    let mut bytes = folder.status.allocated;
    for name in folder.names()? {
        limit.check()?;
        let Some(status) = folder.status(&name)? else {
            continue;
        };
        if status.kind == Kind::Directory {
            if let Some(inner) = folder.folder(&name)? {
                bytes += below(&inner, limit, linked)?;
            }
        } else if !status.is_linked() || linked.insert(status.identity) {
            bytes += status.allocated;
        }
    }
    Ok(bytes)
}
