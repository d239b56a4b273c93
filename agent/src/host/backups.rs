//! Keeps numbered backups of a file before the agent replaces it, and restores them.

use super::files;
use crate::context::Context;
use quorate_proto::v1::Problem;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// How the backups of a file are named.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BackupKind {
    /// `NAME.quorate-backup`, `NAME.quorate-backup.2` and so on, made by [`back_up`] and kept until [`undo`].
    Permanent,
    /// `NAME.quorate-1`, `NAME.quorate-2` and so on. Old ones are deleted, so the numbers have gaps.
    Rotated,
}

impl BackupKind {
    pub fn path(self, file: &Path, number: u64) -> PathBuf {
        let suffix = match (self, number) {
            (BackupKind::Permanent, 1) => ".quorate-backup".to_owned(),
            (BackupKind::Permanent, _) => format!(".quorate-backup.{number}"),
            (BackupKind::Rotated, _) => format!(".quorate-{number}"),
        };
        files::with_suffix(file, &suffix)
    }

    /// The numbers and paths of the existing backups, oldest first.
    pub fn list(self, file: &Path) -> Result<Vec<(u64, PathBuf)>, Problem> {
        let backup = |number| (number, self.path(file, number));
        if self == BackupKind::Permanent {
            let all = (1..).map(backup);
            return Ok(all
                .take_while(|it| it.1.symlink_metadata().is_ok())
                .collect());
        }
        let folder = file.parent().unwrap_or(Path::new("/"));
        let parse = |name: &String| {
            Some(backup(name.rsplit_once('-')?.1.parse().ok()?))
                .filter(|it| it.1 == folder.join(name))
        };
        let mut backups: Vec<_> = files::entries(folder)?.iter().filter_map(parse).collect();
        backups.sort_unstable();
        Ok(backups)
    }

    /// Restores the content that a file had before it was replaced. If the newest backup has that content, it decides the owner and
    /// mode, and whether the file is a symbolic link.
    pub fn restore(self, file: &Path, content: &[u8], mode: u32) -> Result<(), Problem> {
        let newest = self.list(file)?.pop();
        match newest.filter(|it| files::read(&it.1).is_ok_and(|kept| kept == content)) {
            Some((_, kept)) => files::write_or_link_like(file, &kept, content),
            None => files::write_atomic(file, content, mode),
        }
    }
}

/// Gives a file that quorate has written its newest permanent backup back, or removes it if it has replaced nothing.
pub fn undo(file: &Path) -> Result<(), Problem> {
    match BackupKind::Permanent.list(file)?.pop() {
        Some((_, original)) => files::rename(&original, file),
        None => files::remove(file),
    }
}

/// Adds a permanent backup. It is a hard link, so it has the owner and mode of the original, and a symbolic link stays one.
/// Does nothing if the file does not exist, or if an interrupted run has kept it already.
pub fn back_up(context: &Context, file: &Path) -> Result<(), Problem> {
    let inode = |path: &Path| path.symlink_metadata().map(|it| it.ino()).ok();
    let (last, newest) = BackupKind::Permanent.list(file)?.pop().unwrap_or_default();
    if inode(file).is_none() || inode(&newest) == inode(file) {
        return Ok(());
    }
    let backup = BackupKind::Permanent.path(file, last + 1);
    std::fs::hard_link(file, &backup).map_err(files::cannot("back up a file", file))?;
    files::flush(&backup)?;
    context.say(format!(
        "kept the previous {} as {}",
        file.display(),
        backup.display()
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{mode, temp_context};

    #[test]
    fn every_version_is_kept_once_with_its_mode() {
        let (folder, context) = temp_context();
        let file = folder.path().join("fstab");
        back_up(&context, &file).unwrap();
        for text in ["one", "two"] {
            files::write_atomic(&file, text.as_bytes(), 0o600).unwrap();
            back_up(&context, &file).unwrap();
            back_up(&context, &file).unwrap();
        }
        let read = |(_, it): &(u64, PathBuf)| (files::read_text(it).unwrap(), mode(it));
        let kept: Vec<_> = BackupKind::Permanent
            .list(&file)
            .unwrap()
            .iter()
            .map(read)
            .collect();
        assert_eq!(kept, [("one".into(), 0o600), ("two".into(), 0o600)]);
    }

    #[test]
    fn a_symbolic_link_is_restored_as_a_link() {
        let (folder, context) = temp_context();
        let file = folder.path().join("config.toml");
        std::fs::write(folder.path().join("managed.toml"), "mine").unwrap();
        std::os::unix::fs::symlink("managed.toml", &file).unwrap();
        back_up(&context, &file).unwrap();
        let restore = |text: &[u8]| BackupKind::Permanent.restore(&file, text, 0o644).unwrap();
        restore(b"generated");
        assert!(!file.is_symlink());
        restore(b"mine");
        assert!(file.is_symlink());
        assert_eq!(files::read(&file).unwrap(), b"mine");
    }
}
