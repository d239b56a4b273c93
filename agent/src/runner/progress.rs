//! Delivers progress lines. An in-process order writes to the outbox, and a unit writes to a file that the agent follows.

use crate::context::Progress;
use crate::host::files;
use crate::link::outbox::Outbox;
use crate::paths::Paths;
use quorate_proto::sync::lock;
use quorate_proto::v1::{Activity, OrderProgress, Problem};
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// The size limit of one order's progress file, which is in memory (tmpfs).
const MAX_FILE: u64 = 1024 * 1024;
/// The longest line, in bytes.
const MAX_LINE: usize = 1024;
/// Precedes an activity in the file. No line contains a control character.
const ACTIVITY: char = '\t';

pub fn file(paths: &Paths, id: &str) -> PathBuf {
    paths.runtime().join("progress").join(id)
}

pub fn discard(paths: &Paths, id: &str) {
    if let Err(problem) = files::remove(&file(paths, id)) {
        tracing::warn!(order = id, %problem, "cannot remove the progress file");
    }
}

/// Numbers the lines and queues them for the coordinator.
pub struct OutboxProgress {
    id: String,
    outbox: Arc<Outbox>,
    sequence: AtomicU64,
}

impl OutboxProgress {
    pub fn new(id: &str, outbox: Arc<Outbox>) -> Self {
        OutboxProgress {
            id: id.to_owned(),
            outbox,
            sequence: AtomicU64::new(0),
        }
    }

    /// Passes on what [`Tail`] has read.
    pub fn forward(&self, entry: &str) {
        match entry.strip_prefix(ACTIVITY).map(serde_json::from_str) {
            Some(Ok(activity)) => self.activity(activity),
            Some(Err(_)) => {}
            None => self.line(entry),
        }
    }
}

impl Progress for OutboxProgress {
    fn line(&self, text: &str) {
        self.outbox.progress(OrderProgress {
            id: self.id.clone(),
            sequence: self.sequence.fetch_add(1, Ordering::Relaxed) + 1,
            line: one_line(text),
            activity: None,
        });
    }

    fn activity(&self, activity: Activity) {
        self.outbox.progress(OrderProgress {
            id: self.id.clone(),
            activity: Some(activity),
            ..OrderProgress::default()
        });
    }
}

/// Appends the lines to the file that the agent follows.
pub struct FileProgress {
    inner: Mutex<(File, u64)>,
}

impl FileProgress {
    pub fn create(paths: &Paths, id: &str) -> Result<Self, Problem> {
        let path = file(paths, id);
        if let Some(folder) = path.parent() {
            files::make_folder(folder, 0o700)?;
        }
        // A restarted order appends to the existing file, so that line numbers stay unique.
        let opened = File::options()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path)
            .and_then(|file| Ok((file.metadata()?.len(), file)));
        let (size, file) = opened.map_err(files::cannot("open the progress file", &path))?;
        Ok(FileProgress {
            inner: Mutex::new((file, size)),
        })
    }

    /// Writes nothing that would make the file larger than `limit`.
    fn append(&self, entry: String, limit: u64) {
        let line = entry + "\n";
        let mut inner = lock(&self.inner);
        let (file, size) = &mut *inner;
        if *size + line.len() as u64 > limit {
            return;
        }
        *size += line.len() as u64;
        // Progress is only informational, so a failed write does not fail the order.
        if file.write_all(line.as_bytes()).is_err() {
            *size = MAX_FILE;
        }
    }
}

impl Progress for FileProgress {
    fn line(&self, text: &str) {
        self.append(one_line(text), MAX_FILE);
    }

    /// Half of the file holds an hour of activities, and the rest is left to the lines.
    fn activity(&self, activity: Activity) {
        if let Ok(json) = serde_json::to_string(&activity) {
            self.append(format!("{ACTIVITY}{json}"), MAX_FILE / 2);
        }
    }
}

/// Follows a progress file.
#[derive(Default)]
pub struct Tail {
    offset: u64,
}

impl Tail {
    /// Returns the complete lines written since the last call. A partial line is left for the next call.
    pub fn read(&mut self, paths: &Paths, id: &str) -> Vec<String> {
        let left = MAX_FILE.saturating_sub(self.offset);
        let bytes = files::read_at(&file(paths, id), self.offset, left).unwrap_or_default();
        let newline = bytes.iter().rposition(|byte| *byte == b'\n');
        let complete = &bytes[..newline.map_or(0, |at| at + 1)];
        self.offset += complete.len() as u64;
        let text = String::from_utf8_lossy(complete);
        text.lines().map(str::to_owned).collect()
    }
}

/// Truncates the text and replaces control characters, which would break lines and terminals.
fn one_line(text: &str) -> String {
    let mut line = String::new();
    // The cause and the next step of a problem are on indented lines.
    for character in text.trim_end().replace("\n  ", "; ").chars() {
        if line.len() + character.len_utf8() > MAX_LINE {
            break;
        }
        line.push(if character.is_control() {
            ' '
        } else {
            character
        });
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn a_file_is_followed_line_by_line() {
        let (_folder, paths) = temp_paths();
        let mut tail = Tail::default();
        assert!(tail.read(&paths, "x").is_empty());
        let writer = FileProgress::create(&paths, "x").expect("created");
        writer.line("one");
        writer.line("two\x1b[2J\nmore");
        assert_eq!(tail.read(&paths, "x"), ["one", "two [2J more"]);
        let mut raw = File::options()
            .append(true)
            .open(file(&paths, "x"))
            .expect("open");
        raw.write_all(b"half").expect("written");
        assert!(tail.read(&paths, "x").is_empty());
        raw.write_all(b" whole\n").expect("written");
        assert_eq!(tail.read(&paths, "x"), ["half whole"]);
    }

    #[test]
    fn only_the_last_activity_is_queued_and_no_line_is_lost_to_activities() {
        let (_folder, paths) = temp_paths();
        let writer = FileProgress::create(&paths, "x").expect("created");
        let activity = |done| crate::activity::Task::PullImages.at(done, 20_000, "etcd");
        writer.line("\tfirst");
        (0..20_000).for_each(|done| writer.activity(activity(done)));
        writer.line("last");
        let outbox = Arc::new(Outbox::default());
        let progress = OutboxProgress::new("x", outbox.clone());
        for entry in Tail::default().read(&paths, "x") {
            progress.forward(&entry);
        }
        use quorate_proto::v1::agent_message::Message::Progress;
        let queued = outbox.take(usize::MAX).0;
        let [Progress(first), Progress(between), Progress(last)] = &queued[..] else {
            panic!("{queued:?}");
        };
        assert_eq!((first.sequence, first.line.as_str()), (1, " first"));
        assert!(between.activity.as_ref().is_some_and(|it| it.done > 3_600));
        assert_eq!((last.sequence, last.line.as_str()), (2, "last"));
    }

    #[test]
    fn file_and_lines_are_bounded() {
        let (_folder, paths) = temp_paths();
        let writer = FileProgress::create(&paths, "x").expect("created");
        for _ in 0..3000 {
            writer.line(&"ä".repeat(5000));
        }
        let size = std::fs::metadata(file(&paths, "x")).expect("there").len();
        assert!(size <= MAX_FILE);
        assert!(
            Tail::default()
                .read(&paths, "x")
                .iter()
                .all(|line| line.len() <= MAX_LINE)
        );
    }
}
