//! Tells whether the pods' commands for before a copy have written into the volumes.
//!
//! The pods run meanwhile, and a database may write the dump on its client's behalf, so only the files can tell. A dump is a file that
//! a command has created or replaced, and that has rested since. It must not be among the files that the pods write themselves.

use super::failure::{Limit, Result};
use super::tree::{Folder, Identity, Kind};
use std::collections::{HashMap, HashSet};
use std::ffi::CStr;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The times of files lag behind the clock by less than this.
const TICK: Duration = Duration::from_millis(20);
/// The pods are watched for this many times as long as the commands took, so that what they do by chance in that time shows.
const WATCH_FACTOR: u32 = 4;
const MIN_WATCH: Duration = Duration::from_secs(2);
const MAX_WATCH: Duration = Duration::from_secs(30);

/// A database's checkpoint creates a few smaller files.
const MIN_NEW_BYTES: u64 = 4096;
/// In a command, these words come before a file that it replaces.
const BEFORE_OUTPUT: [&str; 10] = [
    ">",
    "tee",
    "-f",
    "-o",
    "-cf",
    "-czf",
    "--file",
    "--output",
    "--result-file",
    ".backup",
];

/// A command that has run. Times are nanoseconds since 1970.
pub struct Run {
    span: Range<i128>,
    /// The names of the files that it says it replaces. Their times do not tell that from a change in place.
    outputs: Vec<String>,
}

impl Run {
    pub fn observe<T>(command: &[String], run: impl FnOnce() -> T) -> (T, Run) {
        let began = nanoseconds(SystemTime::now());
        std::thread::sleep(TICK);
        let result = run();
        let span = began..nanoseconds(SystemTime::now());
        let outputs = outputs(command);
        (result, Run { span, outputs })
    }

    fn has_replaced(&self, file: &Written) -> bool {
        let is_new = file.created.is_some_and(|it| self.span.contains(&it));
        let is_output = self.outputs.contains(&file.name);
        self.span.contains(&file.at) && (is_output || (is_new && file.size >= MIN_NEW_BYTES))
    }
}

fn outputs(command: &[String]) -> Vec<String> {
    let text = command.join(" ").replace(">>", " ").replace('>', " > ");
    let words = text.split(|it: char| it.is_whitespace() || "\"';&|()=".contains(it));
    let words = Vec::from_iter(words.filter(|it| !it.is_empty()));
    let pairs = words.windows(2).filter(|it| BEFORE_OUTPUT.contains(&it[0]));
    let names = pairs.filter_map(|it| it[1].rsplit('/').next());
    names.map(str::to_owned).collect()
}

fn nanoseconds(time: SystemTime) -> i128 {
    let since = time.duration_since(UNIX_EPOCH);
    since.unwrap_or_default().as_nanos() as i128
}

/// A file with content that has changed since the first command began.
#[derive(PartialEq)]
struct Written {
    name: String,
    /// The directory at the top of the volume that leads to it. `None` for a file at the top.
    area: Option<Identity>,
    size: u64,
    /// `None` if the file system does not record it.
    created: Option<i128>,
    at: i128,
}

/// Whether each command has left a dump in one of the volumes.
pub fn are_written(volumes: &[&Folder], commands: &[Run], limit: &Limit) -> Result<bool> {
    let spans = || commands.iter().map(|it| &it.span);
    let began = spans().map(|it| it.start).min().unwrap_or_default();
    let ended = spans().map(|it| it.end).max().unwrap_or_default();
    let took = Duration::from_nanos(u64::try_from(ended - began).unwrap_or_default());
    let watch = (took * WATCH_FACTOR).clamp(MIN_WATCH, MAX_WATCH);
    let look = || -> Result<HashMap<Identity, Written>> {
        wait(watch, limit)?;
        let mut found = HashMap::new();
        for volume in volumes {
            collect(volume, None, began, limit, &mut found)?;
        }
        Ok(found)
    };
    let first = look()?;
    let second = look()?;
    let mut resting = Vec::new();
    let mut areas_of_pods = HashSet::new();
    for (identity, file) in &second {
        let rests = first.get(identity) == Some(file);
        let is_in_command = spans().any(|span| span.contains(&file.at));
        if is_in_command && rests {
            resting.push(file);
        } else if rests || file.area.is_some() {
            // At the top, a dump may lie beside a file that is written all the time, but not beside those that are written once.
            areas_of_pods.insert(file.area);
        }
    }
    resting.retain(|file| !areas_of_pods.contains(&file.area));
    let has_dump = |command: &Run| resting.iter().any(|file| command.has_replaced(file));
    Ok(commands.iter().all(has_dump))
}

fn wait(time: Duration, limit: &Limit) -> Result<()> {
    for _ in 0..time.as_millis() / TICK.as_millis() {
        limit.check()?;
        std::thread::sleep(TICK);
    }
    Ok(())
}

/// `area` is `None` at the top of a volume.
fn collect(
    folder: &Folder,
    area: Option<Identity>,
    since: i128,
    limit: &Limit,
    found: &mut HashMap<Identity, Written>,
) -> Result<()> {
    for name in folder.unsorted_names()? {
        let name: &CStr = &name?;
        limit.check()?;
        let Some(status) = folder.status(name)? else {
            continue;
        };
        if status.kind == Kind::Directory {
            if let Some(inner) = folder.folder(name)? {
                collect(&inner, area.or(Some(status.identity)), since, limit, found)?;
            }
        } else if status.kind == Kind::File && status.size > 0 && status.changed >= since {
            let opened = folder.read(name)?;
            let created = opened.and_then(|(file, _)| file.metadata().ok()?.created().ok());
            let written = Written {
                name: name.to_string_lossy().into_owned(),
                area,
                size: status.size,
                created: created.map(nanoseconds),
                at: status.changed,
            };
            found.insert(status.identity, written);
        }
    }
    Ok(())
}
