//! Reads the containerd configuration that the host had before quorate wrote its own, with the files that it imports.

use super::CONFIG;
use super::config::{HostConfig, Import, is_generated};
use super::config_versions::{CRI_V1, IMAGES_V2};
use super::toml_tables::{strings, take};
use crate::host::backups::BackupKind;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use toml_edit::{DocumentMut, Table};

/// The host's own settings: the current file unless quorate generated it, and otherwise the newest backup.
pub fn load(paths: &Paths) -> Result<HostConfig, Problem> {
    let config = paths.at(CONFIG);
    let older = BackupKind::Permanent
        .list(&config)?
        .into_iter()
        .rev()
        .map(|it| it.1);
    for file in std::iter::once(config.clone()).chain(older) {
        if files::read_optional(&file)?.is_some_and(|text| !is_generated(&text)) {
            let mut host = read(paths, &file)?;
            if let Ok(running) = read(paths, &config) {
                drop_unused_storage(&mut host, &running);
            }
            return Ok(host);
        }
    }
    Ok(HostConfig::default())
}

/// Drops the backup's storage settings that are not in effect. Earlier releases replaced the host's file, so their nodes use containerd's
/// default storage. Changing it now would cut containerd off from its images and running containers.
fn drop_unused_storage(backup: &mut HostConfig, running: &HostConfig) {
    for key in ["root", "state"] {
        if running.setting(&[key]).is_none() {
            backup.main.remove(key);
        }
    }
    if running.snapshotter().is_none() {
        for cri in ["cri", CRI_V1] {
            take(
                &mut backup.main,
                &["plugins", cri, "containerd", "snapshotter"],
            );
        }
        take(&mut backup.main, &["plugins", IMAGES_V2, "snapshotter"]);
    }
}

/// The settings that containerd reads now, whether quorate generated them or not. Empty if they cannot be read.
pub fn current(paths: &Paths) -> HostConfig {
    read(paths, &paths.at(CONFIG)).unwrap_or_default()
}

fn read(paths: &Paths, file: &Path) -> Result<HostConfig, Problem> {
    let mut reader = Reader {
        paths,
        seen: BTreeSet::from([file.to_owned(), paths.at(CONFIG)]),
        private: false,
    };
    let main = reader.parse(file)?;
    let mut imports = Vec::new();
    for pattern in strings(&main, &["imports"]) {
        let files = reader.import(file, &pattern)?;
        imports.push(Import { pattern, files });
    }
    Ok(HostConfig {
        main,
        imports,
        private: reader.private,
    })
}

struct Reader<'a> {
    paths: &'a Paths,
    /// Files may import each other.
    seen: BTreeSet<PathBuf>,
    private: bool,
}

impl Reader<'_> {
    fn parse(&mut self, file: &Path) -> Result<Table, Problem> {
        let unusable = |reason: String| {
            let what = format!("the host's containerd configuration cannot be read: {reason}");
            Problem::new(Code::ContainerdConfig, what)
                .at(file.display().to_string())
                .next("correct or remove the file on the node, then apply again")
        };
        let text = std::fs::read_to_string(file).map_err(|it| unusable(it.to_string()))?;
        let mode = file.metadata().map(|it| it.permissions().mode());
        self.private |= mode.is_ok_and(|mode| mode & 0o004 == 0);
        // Only the line number is shown, since the line may hold a registry password.
        let document = text.parse::<DocumentMut>().map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start));
            let line = before.unwrap_or_default().matches('\n').count() + 1;
            unusable(format!("line {line}: {}", error.message()))
        })?;
        Ok(document.into_table())
    }

    /// The files that one entry of `imports` names, each followed by those that it imports itself.
    fn import(&mut self, parent: &Path, pattern: &str) -> Result<Vec<Table>, Problem> {
        let start = match pattern.starts_with('/') {
            true => self.paths.root(),
            false => parent.parent().unwrap_or(parent),
        };
        let mut tables = Vec::new();
        for file in expand(start, pattern) {
            if !self
                .seen
                .insert(file.canonicalize().unwrap_or(file.clone()))
            {
                continue;
            }
            let table = self.parse(&file)?;
            let nested = strings(&table, &["imports"]);
            tables.push(table);
            for pattern in nested {
                tables.extend(self.import(&file, &pattern)?);
            }
        }
        Ok(tables)
    }
}

/// The paths that match a pattern with `*`, sorted. A path without `*` is returned even if it does not exist.
fn expand(start: &Path, pattern: &str) -> Vec<PathBuf> {
    let mut found = vec![start.to_owned()];
    for part in pattern.split('/').filter(|part| !part.is_empty()) {
        if !part.contains('*') {
            found.iter_mut().for_each(|path| path.push(part));
            continue;
        }
        let entries = found.iter().flat_map(std::fs::read_dir).flatten().flatten();
        let matching = entries.filter(|it| matches(part, &it.file_name().to_string_lossy()));
        found = matching.map(|it| it.path()).collect();
    }
    found.retain(|path| !pattern.contains('*') || path.is_file());
    found.sort();
    found
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else {
        return pattern == name;
    };
    name.strip_prefix(prefix).is_some_and(|name| {
        let mut tails = (0..=name.len()).filter_map(|at| name.get(at..));
        tails.any(|tail| matches(rest, tail))
    })
}

#[cfg(test)]
mod tests;
