//! Keeps a file of the host before the installation replaces it, as `NAME.quorate-backup`, then `NAME.quorate-backup.2` and so on.
//! A backup is a hard link, so it has the owner and mode of the original, and a symbolic link stays one.

use crate::context::Context;
use crate::host::files;
use quorate_proto::v1::Problem;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const SUFFIX: &str = ".quorate-backup";

fn numbered(file: &Path, number: usize) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(SUFFIX);
    if number > 1 {
        name.push(format!(".{number}"));
    }
    name.into()
}

/// The backups of a file, oldest first.
pub fn of(file: &Path) -> Vec<PathBuf> {
    let names = (1..).map(|number| numbered(file, number));
    names
        .take_while(|name| name.symlink_metadata().is_ok())
        .collect()
}

/// Does nothing if the file does not exist, or if an interrupted run has kept it already.
pub fn keep(context: &Context, file: &Path) -> Result<(), Problem> {
    let inode = |path: &Path| path.symlink_metadata().map(|it| it.ino()).ok();
    let backups = of(file);
    if inode(file).is_none() || backups.last().is_some_and(|it| inode(it) == inode(file)) {
        return Ok(());
    }
    let backup = numbered(file, backups.len() + 1);
    std::fs::hard_link(file, &backup).map_err(|error| {
        Problem::new("file", format!("cannot back up a file: {error}"))
            .at(file.display().to_string())
    })?;
    files::flush(&backup)?;
    context.say(format!(
        "kept the previous {} as {}",
        file.display(),
        backup.display()
    ));
    Ok(())
}

/// Restores the content that a file had before it was replaced. If the newest backup has that content, it decides the owner and mode, and
/// whether the file is a symbolic link.
pub fn put_back(file: &Path, content: &[u8], mode: u32) -> Result<(), Problem> {
    let newest = of(file).pop();
    match newest.filter(|it| files::read(it).is_ok_and(|kept| kept == content)) {
        Some(kept) => files::write_or_link_like(file, &kept, content),
        None => files::write_atomic(file, content, mode),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::install::testing::{Folder, context};

    #[test]
    fn every_version_is_kept_once_with_its_mode() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("fstab");
        let (context, _) = context(Folder::of(&[]));
        keep(&context, &file).unwrap();
        for text in ["one", "two"] {
            files::write_atomic(&file, text.as_bytes(), 0o600).unwrap();
            keep(&context, &file).unwrap();
            keep(&context, &file).unwrap();
        }
        let read = |it: &PathBuf| {
            let mode = it.metadata().unwrap().mode() & 0o777;
            (files::read_text(it).unwrap(), mode)
        };
        let kept: Vec<_> = of(&file).iter().map(read).collect();
        assert_eq!(kept, [("one".into(), 0o600), ("two".into(), 0o600)]);
    }

    #[test]
    fn a_symbolic_link_comes_back_as_a_link() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("config.toml");
        std::fs::write(folder.path().join("managed.toml"), "mine").unwrap();
        std::os::unix::fs::symlink("managed.toml", &file).unwrap();
        keep(&context(Folder::of(&[])).0, &file).unwrap();
        put_back(&file, b"generated", 0o644).unwrap();
        assert!(!file.is_symlink());
        put_back(&file, b"mine", 0o644).unwrap();
        assert!(file.is_symlink());
        assert_eq!(files::read(&file).unwrap(), b"mine");
    }
}
