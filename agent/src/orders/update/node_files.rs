//! Writes the cluster file's `files`. A file that quorate did not write gets a backup, which is restored when the file leaves the list.

use crate::context::{Context, Done, Outcome, malformed};
use crate::host::backups::{self, BackupKind};
use crate::host::files;
use crate::state::rollback::Rollback;
use crate::state::{markers, written_files};
use quorate_proto::v1::{NodeFile, Problem, WriteFiles};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path};

pub fn run(context: &Context, order: &WriteFiles) -> Done {
    write(context, order, None)?;
    record(context, Some(order))?;
    Ok(Outcome::done())
}

/// Writes the files of an update. Without a list, the files stay as they are.
pub fn update(
    context: &Context,
    order: Option<&WriteFiles>,
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    order.map_or(Ok(()), |order| write(context, order, Some(rollback)))
}

/// Records the files marker.
pub fn record(context: &Context, order: Option<&WriteFiles>) -> Result<(), Problem> {
    match order {
        Some(order) => markers::update(&context.paths, |it| it.files.clone_from(&order.digest)),
        None => Ok(()),
    }
}

/// Removes or restores all files, for a reset.
pub fn remove_all(context: &Context) -> Result<(), Problem> {
    files::remove_tree(&written_files::copies(&context.paths))?;
    if !context.paths.written_files().exists() {
        return Ok(());
    }
    record(context, Some(&WriteFiles::default()))?;
    write(context, &WriteFiles::default(), None)
}

fn write(
    context: &Context,
    order: &WriteFiles,
    mut rollback: Option<&mut Rollback>,
) -> Result<(), Problem> {
    let record = context.paths.written_files();
    let mut keep = |file: &Path| match rollback.as_mut() {
        Some(rollback) => rollback.keep(file),
        None => Ok(()),
    };
    let keep_copy = |path: &str| {
        if order.keep_earlier
            && let Some(copy) = written_files::keep_copy(&context.paths, path)?
        {
            context.say(format!("kept the earlier {path} as {}", copy.display()));
        }
        Ok::<_, Problem>(())
    };
    let wanted = &order.files;
    let mut written = written_files::load(&context.paths)?;
    for entry in wanted {
        let content = content(context, entry)?;
        let mode = entry.mode & 0o777;
        let file = context.paths.at(&entry.path);
        if !written.contains_key(&entry.path) {
            keep(&record)?;
            let mut backup = None;
            if file.symlink_metadata().is_ok() {
                backups::back_up(context, &file)?;
                backup = BackupKind::Permanent.list(&file)?.pop().map(|it| it.0);
            }
            written.insert(entry.path.clone(), backup);
            files::write_json(&record, &written)?;
        } else if files::read_optional(&file)?.is_some_and(|it| it != content) {
            keep_copy(&entry.path)?;
        }
        let same_mode = file.metadata().is_ok_and(|it| it.mode() & 0o7777 == mode);
        if !same_mode || files::read(&file)? != content {
            keep(&file)?;
            files::write_atomic(&file, content, mode)?;
            context.say(format!("wrote {}", entry.path));
        }
    }
    for (path, backup) in written.clone() {
        if wanted.iter().any(|it| it.path == path) {
            continue;
        }
        let file = context.paths.at(&path);
        keep_copy(&path)?;
        keep(&record)?;
        keep(&file)?;
        let backup = backup.map(|number| BackupKind::Permanent.path(&file, number));
        match backup.filter(|it| it.symlink_metadata().is_ok()) {
            Some(backup) => {
                let original = files::read_optional(&backup)?.unwrap_or_default();
                files::write_or_link_like(&file, &backup, &original)?;
                context.say(format!("restored the original {path}"));
            }
            // The file could not be written, because its directory is something else.
            None if !file.parent().is_some_and(Path::is_dir) => {}
            None => {
                files::remove(&file)?;
                context.say(format!("removed {path}"));
            }
        }
        written.remove(&path);
        match written.is_empty() {
            true => files::remove(&record)?,
            false => files::write_json(&record, &written)?,
        }
    }
    Ok(())
}

fn content<'a>(context: &'a Context, file: &NodeFile) -> Result<&'a [u8], Problem> {
    let path = Path::new(&file.path);
    let climbs = path.components().any(|it| it == Component::ParentDir);
    if !path.is_absolute() || climbs || path.file_name().is_none() {
        return Err(malformed(format!(
            "{:?} is not the absolute path of a file",
            file.path
        )));
    }
    match context.material()?.files.get(&file.path) {
        Some(content) => Ok(content.as_slice()),
        None => Err(malformed(format!(
            "the order has no content for {}",
            file.path
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::material_of;
    use crate::testing::fixtures::strings;
    use crate::testing::temp_root::{temp_context, write_private};
    use std::sync::Arc;

    fn deliver(
        context: &mut Context,
        names: &[&str],
        content: &str,
        keep_earlier: bool,
    ) -> Result<(), Problem> {
        let contents = Vec::from_iter(names.iter().map(|name| (*name, content)));
        context.material = Some(Arc::new(material_of(&contents)));
        let file = |path| NodeFile { path, mode: 0o600 };
        let order = WriteFiles {
            files: strings(names).into_iter().map(file).collect(),
            keep_earlier,
            ..WriteFiles::default()
        };
        write(context, &order, None)
    }

    #[test]
    fn an_earlier_coordinators_files_are_kept_until_the_reset() {
        let (_root, mut context) = temp_context();
        let mut apply = |names: &[&str], content: &str, keep_earlier| {
            deliver(&mut context, names, content, keep_earlier).unwrap();
        };
        apply(&["/etc/a", "/etc/b", "/etc/c"], "first", false);
        apply(&["/etc/a", "/etc/b"], "earlier", false);
        apply(&["/etc/a"], "new", true);
        apply(&["/etc/a"], "newer", true);
        let copies = written_files::copies(&context.paths);
        let kept = || ["etc/a", "etc/b", "etc/c"].map(|it| files::text_or_empty(&copies.join(it)));
        assert_eq!(kept(), ["earlier", "earlier", ""]);
        assert!(!context.paths.at("/etc/b").exists());
        remove_all(&context).unwrap();
        assert!(!copies.exists());
    }

    #[test]
    fn the_administrators_file_returns_and_others_are_removed() {
        let (_root, mut context) = temp_context();
        let names = ["/etc/theirs", "/etc/ours"];
        let paths = context.paths.clone();
        write_private(&context.paths, names[0], "old");
        let read = |path: &str| files::read_text(&paths.at(path)).ok();
        for _ in 0..2 {
            deliver(&mut context, &names, "new", false).unwrap();
            assert_eq!(read(names[0]).as_deref(), Some("new"));
        }
        deliver(&mut context, &["/etc/theirs/file"], "", false).unwrap_err();
        remove_all(&context).unwrap();
        assert_eq!(names.map(read), [Some("old".to_owned()), None]);
        for path in ["etc/x", "/etc/../x", "/"] {
            let problem = deliver(&mut context, &[path], "", false).unwrap_err();
            assert!(problem.what.contains("absolute"), "{path}");
        }
    }
}
