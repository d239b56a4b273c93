//! Caches directories that are slow to create, for all labs and later runs.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};

use super::layout::{Layout, digest};
use super::lock;

const DIGEST_DIGITS: usize = 16;
const UNFINISHED: &str = "unfinished";

/// The directory for this kind and key. If it does not exist, `make` fills an empty one, which is renamed into place
/// only on success.
pub fn folder(kind: &str, key: &[&str], make: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let layout = Layout::from_env()?;
    let folder = layout
        .home()
        .join(format!("{kind}-{:0DIGEST_DIGITS$x}", digest(key)));
    let _lock = lock::shared_resource(&layout, &folder)?;
    if folder.is_dir() {
        return Ok(folder);
    }
    let unfinished = folder.with_extension(UNFINISHED);
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished)?;
    }
    fs::create_dir(&unfinished)?;
    eprintln!("lab: creating {} (first use only)", folder.display());
    make(&unfinished).with_context(|| format!("cannot create {}", folder.display()))?;
    fs::rename(&unfinished, &folder)?;
    Ok(folder)
}

/// Large directories whose keys change often. Each name has one of them, and only the most recently used are kept.
pub struct Recent {
    pub kind: &'static str,
    pub kept: usize,
}

impl Recent {
    /// Like [`folder`].
    pub fn folder(
        &self,
        name: &str,
        key: &[&str],
        make: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<PathBuf> {
        let kind = format!("{}-{name}", self.kind);
        let found = folder(&kind, key, |new| {
            let mut others = self.finished()?;
            others.sort_by_key(|other| Reverse(other.used));
            let (replaced, others): (Vec<_>, _) =
                others.into_iter().partition(|other| other.kind == kind);
            let surplus = others.iter().skip(self.kept - 1);
            replaced
                .iter()
                .chain(surplus)
                .try_for_each(Finished::remove)?;
            make(new)
        })?;
        File::open(&found)?.set_modified(SystemTime::now())?;
        Ok(found)
    }

    pub fn clear(&self) -> Result<()> {
        self.finished()?.iter().try_for_each(Finished::remove)
    }

    fn finished(&self) -> Result<Vec<Finished>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(Layout::from_env()?.home())
            .into_iter()
            .flatten()
        {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let kind = kind_of(&name).filter(|kind| kind.split('-').next() == Some(self.kind));
            if let Some(kind) = kind {
                found.push(Finished {
                    kind: kind.to_owned(),
                    used: entry.metadata()?.modified()?,
                    path: entry.path(),
                });
            }
        }
        Ok(found)
    }
}

struct Finished {
    kind: String,
    used: SystemTime,
    path: PathBuf,
}

impl Finished {
    /// It is renamed first, so that an interruption leaves no half of it in use.
    fn remove(&self) -> Result<()> {
        let doomed = self.path.with_extension(UNFINISHED);
        match fs::rename(&self.path, &doomed) {
            // A test beside this one has removed it.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            renamed => Ok(renamed.and_then(|()| fs::remove_dir_all(doomed))?),
        }
    }
}

/// `None` for a lock, and for a directory that is being made.
fn kind_of(name: &str) -> Option<&str> {
    let (kind, digest) = name.rsplit_once('-')?;
    let is_digest = digest.len() == DIGEST_DIGITS && u64::from_str_radix(digest, 16).is_ok();
    is_digest.then_some(kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finished_directory_has_a_kind() {
        let name = "saved-load-balancers-0ca8f13733b215a7";
        assert_eq!(kind_of(name), Some("saved-load-balancers"));
        assert_eq!(kind_of(&format!("{name}.{UNFINISHED}")), None);
        assert_eq!(kind_of(&format!("{name}.lock")), None);
        assert_eq!(kind_of("beside-1"), None);
    }
}
