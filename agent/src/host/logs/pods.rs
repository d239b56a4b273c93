//! Reads the files that the container runtime writes: `/var/log/pods/NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log`.
//!
//! Each line has the CRI format `TIME STREAM TAG TEXT`. The tag `P` marks text that continues in the next line.

use super::{MAX_BYTES, Page, PageBuilder, Range};
use crate::host::files::{read_at, readable_entries};
use crate::host::kubelet_settings;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Bytes read for the last lines. It is more than a page holds, because a page has no CRI prefixes.
const TAIL_BYTES: u64 = 2 * MAX_BYTES as u64;
/// Bytes read after a cursor. The rest is left for the next page.
const FOLLOW_BYTES: u64 = MAX_BYTES as u64 / 2;

#[derive(Clone, Copy, Debug)]
pub struct Container<'a> {
    pub namespace: &'a str,
    pub pod: &'a str,
    pub name: &'a str,
    /// Whether `pod` may be the part of the name before a dash, so that `etcd` finds `etcd-cp1`.
    pub is_prefix: bool,
}

impl<'a> Container<'a> {
    /// A component in kube-system whose pod and container are named after it, such as kube-apiserver or kube-proxy.
    pub fn system(component: &'a str) -> Self {
        Container {
            namespace: "kube-system",
            pod: component,
            name: component,
            is_prefix: true,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    Newest,
    /// The run before the last restart.
    Previous,
}

struct LogFile {
    path: PathBuf,
    metadata: Metadata,
    attempt: u32,
    /// The kubelet renames a full file to `ATTEMPT.log.TIMESTAMP`.
    rotated: bool,
}

/// Fails with the code `log-absent` if the container has no such attempt on this node.
pub fn read(
    paths: &Paths,
    container: Container<'_>,
    attempt: Attempt,
    range: Range<'_>,
) -> Result<Page, Problem> {
    let files = files(paths, container);
    let mut attempts = files.iter().rev().filter(|file| !file.rotated);
    let (file, qualifier) = match attempt {
        Attempt::Newest => (attempts.next(), ""),
        Attempt::Previous => (attempts.nth(1), "previous "),
    };
    let Some(file) = file else {
        let what = format!("there is no {qualifier}log of {}", container.name);
        return Err(Problem::new(Code::LogAbsent, what));
    };
    let (file, start, limit) = match range {
        Range::Last(_) => {
            let start = file.metadata.len().saturating_sub(TAIL_BYTES);
            (file, start, TAIL_BYTES)
        }
        Range::After(cursor) => {
            let (file, start) = resume(&files, cursor).unwrap_or((file, 0));
            (file, start, FOLLOW_BYTES)
        }
    };
    let bytes = read_at(&file.path, start, limit).map_err(|error| {
        Problem::new(Code::LogUnreadable, format!("cannot read a log: {error}"))
            .at(file.path.display().to_string())
    })?;
    // An unfinished line is left for the next page, unless it is so long that it would block all later lines.
    let complete = bytes.iter().rposition(|byte| *byte == b'\n');
    let complete = complete.map_or(0, |newline| newline + 1);
    let consumed = match complete == 0 && bytes.len() as u64 == limit {
        true => limit,
        false => complete as u64,
    };
    let mut builder = PageBuilder::new(range);
    add_records(&mut builder, &String::from_utf8_lossy(&bytes[..complete]));
    let mut page = builder.page;
    if let Range::Last(_) = range {
        page.truncated |= start > 0 && page.lines.len() < builder.max_lines;
    }
    page.cursor = format!("{}:{}", file.metadata.ino(), start + consumed);
    Ok(page)
}

/// The newest run of a container.
pub struct NewestAttempt {
    /// The directory of the container's logs, which differs for each pod.
    pub folder: PathBuf,
    pub restarts: u32,
    /// When the log was last written, or created if it is empty.
    pub modified_ms: i64,
}

impl Container<'_> {
    pub fn newest_attempt(self, paths: &Paths) -> Option<NewestAttempt> {
        let file = files(paths, self).pop()?;
        Some(NewestAttempt {
            folder: file.path.parent()?.to_owned(),
            restarts: file.attempt,
            modified_ms: file.metadata.mtime() * 1_000 + file.metadata.mtime_nsec() / 1_000_000,
        })
    }
}

/// The file and offset at which a cursor continues. After a restart or a rotation, the rest of the old file comes first.
fn resume<'a>(files: &'a [LogFile], cursor: &str) -> Option<(&'a LogFile, u64)> {
    let (inode, offset) = cursor.split_once(':')?;
    let (inode, offset): (u64, u64) = (inode.parse().ok()?, offset.parse().ok()?);
    let position = files.iter().position(|file| file.metadata.ino() == inode)?;
    let file = &files[position];
    if offset > file.metadata.len() {
        return Some((file, 0));
    }
    let has_more = read_at(&file.path, offset, FOLLOW_BYTES)
        .is_ok_and(|rest| rest.contains(&b'\n') || rest.len() as u64 == FOLLOW_BYTES);
    match files.get(position + 1) {
        Some(next) if !has_more => Some((next, 0)),
        Some(_) | None => Some((file, offset)),
    }
}

/// A line without the CRI prefix is skipped: reading began in the middle of it.
fn add_records(builder: &mut PageBuilder, text: &str) {
    let mut message = String::new();
    let mut unix_ms = 0;
    for line in text.lines() {
        let mut fields = line.splitn(4, ' ');
        let time = fields.next().and_then(|time| time.parse().ok());
        let (Some::<jiff::Timestamp>(time), Some("stdout" | "stderr"), Some(tag)) =
            (time, fields.next(), fields.next())
        else {
            continue;
        };
        unix_ms = time.as_millisecond();
        message.push_str(fields.next().unwrap_or_default());
        if !tag.starts_with('P') {
            builder.push(unix_ms, &without_colors(&std::mem::take(&mut message)));
        }
    }
    if !message.is_empty() {
        builder.push(unix_ms, &without_colors(&message));
    }
}

/// Many programs color their log even without a terminal. Any other escape sequence stays, and is shown as text.
fn without_colors(message: &str) -> String {
    const START: &str = "\x1b[";
    let mut parts = message.split(START);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|it: char| it.is_ascii_digit() || it == ';');
        match rest.strip_prefix('m') {
            Some(rest) => text.push_str(rest),
            None => text.extend([START, part]),
        }
    }
    text
}

/// The container's log files, oldest first. The folders of replaced pods remain for a while, so there can be several pods.
fn files(paths: &Paths, container: Container<'_>) -> Vec<LogFile> {
    let prefix = format!("{}_{}", container.namespace, container.pod);
    let mut pods = Vec::new();
    for (name, folder) in entries(&root(paths)) {
        let rest = name.strip_prefix(&prefix);
        let is_match =
            |rest: &str| rest.starts_with('_') || (container.is_prefix && rest.starts_with('-'));
        if !rest.is_some_and(is_match) {
            continue;
        }
        // The UID of a static pod is a hash without dashes.
        let is_static = name.rsplit('_').next().is_some_and(|id| !id.contains('-'));
        let mut files: Vec<LogFile> = entries(&folder.join(container.name))
            .filter_map(|(name, path)| log_file(&name, path))
            .collect();
        files.sort_by_key(|file| (file.attempt, !file.rotated, file.path.clone()));
        if let Some(last) = files.last() {
            pods.push((is_static, last.metadata.modified().ok(), files));
        }
    }
    // A workload such as etcd-backup must not be taken for the static pod etcd.
    let any_static = pods.iter().any(|(is_static, ..)| *is_static);
    pods.retain(|(is_static, ..)| *is_static == any_static);
    pods.sort_by_key(|(_, modified, _)| *modified);
    pods.into_iter().flat_map(|(.., files)| files).collect()
}

fn log_file(name: &str, path: PathBuf) -> Option<LogFile> {
    let (attempt, suffix) = name.split_once(".log")?;
    if suffix.ends_with(".gz") || suffix.ends_with(".tmp") {
        return None;
    }
    Some(LogFile {
        attempt: attempt.parse().ok()?,
        rotated: !suffix.is_empty(),
        metadata: fs::metadata(&path).ok().filter(Metadata::is_file)?,
        path,
    })
}

fn entries(folder: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let entries = readable_entries(folder);
    entries.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())))
}

/// The kubelet's `podLogsDir`.
fn root(paths: &Paths) -> PathBuf {
    match kubelet_settings::read(paths).pod_logs_dir.as_str() {
        "" => paths.at("/var/log/pods"),
        folder => paths.at(folder),
    }
}
