//! Decides which earlier configurations are kept as `haproxy.cfg.quorate-N`, and restores the administrator's original. A symbolic link
//! is kept and restored as a link.

use super::config::intact_digest;
use crate::host::backups::BackupKind::Rotated;
use crate::host::files;
use quorate_proto::v1::Problem;
use std::path::{Path, PathBuf};

/// How many copies of quorate's own files are kept, and how many of those that were edited by hand.
const MAX_COPIES: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Author {
    Quorate,
    /// Written by quorate, then edited by hand.
    Edited,
    /// The administrator's or the package's. Such a copy is never deleted.
    Other,
}

/// Keeps a copy of the file that is about to be replaced, and drops the oldest copies of the same author.
pub fn back_up(file: &Path, content: &[u8]) -> Result<(), Problem> {
    let mut copies = Rotated.list(file)?;
    let is_same = |(_, kept): &(u64, PathBuf)| {
        kept.read_link().ok() == file.read_link().ok()
            && files::read(kept).is_ok_and(|kept| kept == content)
    };
    // An earlier run was killed before it replaced the file.
    if copies.last().is_some_and(is_same) {
        return Ok(());
    }
    let next = Rotated.path(file, copies.last().map_or(1, |it| it.0.saturating_add(1)));
    match file.exists() {
        // It may hold passwords that its mode protects.
        true => files::write_or_link_like(&next, file, content)?,
        false => files::write_atomic(&next, content, 0o644)?,
    }
    let written_by = author(content);
    if written_by == Author::Other {
        return Ok(());
    }
    copies.retain(|it| is_by(&it.1, written_by));
    let dropped = (copies.len() + 1).saturating_sub(MAX_COPIES);
    for (_, copy) in copies.into_iter().take(dropped) {
        files::remove(&copy)?;
    }
    Ok(())
}

/// Replaces quorate's configuration with the last one that quorate did not write, or removes it if there was none.
pub fn restore_original(file: &Path) -> Result<(), Problem> {
    let Some(present) = files::read_optional(file)? else {
        return Ok(());
    };
    match author(&present) {
        Author::Other => return Ok(()),
        Author::Edited => back_up(file, &present)?,
        Author::Quorate => {}
    }
    let mut copies = Rotated.list(file)?.into_iter().map(|it| it.1);
    match copies.rfind(|copy| is_by(copy, Author::Other)) {
        Some(original) => files::write_or_link_like(file, &original, &files::read(&original)?),
        None => files::remove(file),
    }
}

fn author(content: &[u8]) -> Author {
    let text = String::from_utf8_lossy(content);
    match intact_digest(&text) {
        Some(_) => Author::Quorate,
        None if text.starts_with("# Written by quorate-agent") => Author::Edited,
        None => Author::Other,
    }
}

fn is_by(copy: &Path, wanted: Author) -> bool {
    files::read(copy).is_ok_and(|content| author(&content) == wanted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::haproxy::config::{IpFamily, render};
    use crate::testing::temp_root::mode;
    use quorate_proto::v1::ConfigureLoadBalancer;

    const EDITED: &str = "# Written by quorate-agent; changes are overwritten.\nedit ";

    fn config_file() -> (tempfile::TempDir, std::path::PathBuf) {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("haproxy.cfg");
        (folder, file)
    }

    #[test]
    fn the_last_few_are_kept() {
        let (folder, file) = config_file();
        std::fs::write(folder.path().join("haproxy.cfg.quorate-draft"), "").unwrap();
        for change in 1..=9 {
            back_up(&file, format!("{EDITED}{change}").as_bytes()).unwrap();
        }
        let names = files::entries(folder.path()).unwrap();
        let expected =
            ["5", "6", "7", "8", "9", "draft"].map(|n| format!("haproxy.cfg.quorate-{n}"));
        assert_eq!(names, expected);
        let newest = std::fs::read_to_string(folder.path().join("haproxy.cfg.quorate-9"));
        assert_eq!(newest.unwrap(), format!("{EDITED}9"));
    }

    #[test]
    fn the_administrators_file_is_never_rotated_out() {
        let (folder, file) = config_file();
        back_up(&file, b"written by hand").unwrap();
        for change in 2..=9 {
            let order = ConfigureLoadBalancer {
                digest: format!("sha256:{change}"),
                ..ConfigureLoadBalancer::default()
            };
            let own = render(crate::haproxy::Instance::Balancer, &order, IpFamily::Both).unwrap();
            back_up(&file, own.as_bytes()).unwrap();
        }
        let copy = |number: &u64| folder.path().join(format!("haproxy.cfg.quorate-{number}"));
        let kept: Vec<u64> = (1..=9).filter(|it| copy(it).exists()).collect();
        assert_eq!(kept, [1, 5, 6, 7, 8, 9]);
    }

    #[test]
    fn the_administrators_file_is_restored_with_its_mode() {
        let (_folder, file) = config_file();
        files::write_atomic(&file, b"mine", 0o640).unwrap();
        for change in 0..9 {
            back_up(&file, &files::read(&file).unwrap()).unwrap();
            files::write_atomic(&file, format!("{EDITED}{change}").as_bytes(), 0o644).unwrap();
        }
        for _ in 0..2 {
            restore_original(&file).unwrap();
            assert_eq!(files::read(&file).unwrap(), b"mine");
            assert_eq!(mode(&file), 0o640);
        }
        let last_edit = files::read_text(&Rotated.path(&file, 10)).unwrap();
        assert_eq!(last_edit, format!("{EDITED}8"));
    }

    #[test]
    fn a_failed_change_does_not_expose_the_administrators_file() {
        let (_folder, file) = config_file();
        files::write_atomic(&file, b"mine", 0o600).unwrap();
        back_up(&file, b"mine").unwrap();
        files::write_atomic(&file, EDITED.as_bytes(), 0o644).unwrap();
        Rotated.restore(&file, b"mine", 0o644).unwrap();
        assert_eq!(files::read(&file).unwrap(), b"mine");
        assert_eq!(mode(&file), 0o600);
    }

    #[test]
    fn a_symbolic_link_is_restored_as_a_link() {
        let (folder, file) = config_file();
        std::fs::write(folder.path().join("managed.cfg"), "mine").unwrap();
        std::os::unix::fs::symlink("managed.cfg", &file).unwrap();
        for failed in [true, false] {
            back_up(&file, b"mine").unwrap();
            files::write_atomic(&file, EDITED.as_bytes(), 0o644).unwrap();
            match failed {
                true => Rotated.restore(&file, b"mine", 0o644).unwrap(),
                false => restore_original(&file).unwrap(),
            }
            assert_eq!(file.read_link().unwrap(), Path::new("managed.cfg"));
            assert_eq!(files::read(&file).unwrap(), b"mine");
        }
    }
}
