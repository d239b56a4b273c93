//! Files in a directory, which is usually a network mount. Each call runs on a [`worker`], because such a mount can hang.

mod modes;
mod mount;
mod owner;
mod part;
mod reserve;
#[cfg(test)]
mod tests;
mod worker;

use super::{Fill, Object};
use mount::Mount;
use owner::or_as_owner;
use part::Part;
use quorate_proto::sync::lock;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;
use worker::Worker;

/// An NFS server that has restarted lets its clients wait this long.
const PATIENCE: Duration = Duration::from_secs(90);
/// Each is written and synced in one call, which ends in time at 0.4 Mbit/s.
const WRITE_BYTES: usize = 4 << 20;
const READ_BYTES: usize = 256 << 10;
/// Each may be a request to a server.
const STATS_PER_CALL: usize = 1_000;
/// The pace that is expected of a file system which sends a file only at its end.
const LATE_BYTES_PER_SECOND: u64 = 1 << 20;

pub struct Folder {
    root: PathBuf,
    patience: Duration,
    /// The directories that have been searched for what a crash has left.
    tidied: Mutex<BTreeSet<PathBuf>>,
}

impl Folder {
    pub fn new(root: &Path) -> Self {
        Folder {
            root: root.to_owned(),
            patience: PATIENCE,
            tidied: Mutex::default(),
        }
    }

    pub fn ensure_readable(&self) -> io::Result<()> {
        self.call("", |path| or_as_owner(path, names).map(drop))
    }

    pub fn is_on_this_machine(&self) -> io::Result<bool> {
        self.call("", |path| Ok(Mount::of(path)?.is_on_this_machine()))
    }

    pub fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        empty_if_absent(self.call(folder, |path| or_as_owner(path, names)))
    }

    pub fn objects(&self, folder: &str) -> io::Result<Vec<Object>> {
        let mut all = Vec::new();
        for names in self.list(folder)?.chunks(STATS_PER_CALL) {
            let names = names.to_vec();
            all.extend(self.call(folder, move |path| {
                or_as_owner(path, |path| objects(path, &names))
            })?);
        }
        Ok(all)
    }

    /// A share that is away gives the same errors as a lost file does, so the file counts as lost only while its directory answers.
    pub fn read_range(&self, name: &str, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        for _ in 0..2 {
            match self.try_range(name, range.clone()) {
                Err(error)
                    if error.kind() == ErrorKind::NotFound
                        || error.raw_os_error() == Some(nix::libc::EIO) => {}
                content => return content.map(Some),
            }
            self.call(name, |path| {
                or_as_owner(path.parent().unwrap_or(path), |it| {
                    fs::read_dir(it)?.next().transpose().map(drop)
                })
            })?;
        }
        Ok(None)
    }

    fn try_range(&self, name: &str, range: Range<u64>) -> io::Result<Vec<u8>> {
        let path = self.root.join(name);
        let open = move || {
            let mut file = or_as_owner(&path, |path| File::open(path))?;
            file.seek(SeekFrom::Start(range.start))?;
            Ok(file.take(range.end - range.start))
        };
        let mut file = Worker::open(&self.root, self.patience, open)?;
        let mut content = Vec::new();
        loop {
            let before = content.len();
            content = file.run(move |file| {
                content.reserve(file.limit() as usize);
                file.take(WRITE_BYTES as u64).read_to_end(&mut content)?;
                Ok(content)
            })?;
            if content.len() - before < WRITE_BYTES {
                return Ok(content);
            }
        }
    }

    pub fn read(&self, name: &str) -> io::Result<impl Read + Send + use<>> {
        let path = self.root.join(name);
        let open = move || or_as_owner(&path, |path| File::open(path));
        let file = Worker::open(&self.root, self.patience, open)?;
        Ok(BufReader::with_capacity(READ_BYTES, Reading(file)))
    }

    pub fn write(&self, name: &str, fill: Fill<'_>) -> io::Result<()> {
        let (root, name) = (self.root.clone(), name.to_owned());
        let tidies = Path::new(&name)
            .parent()
            .is_none_or(|it| lock(&self.tidied).insert(it.to_owned()));
        let writing = Writing {
            part: Worker::open(&self.root, self.patience, move || {
                Part::create(&root, &name, tidies)
            })?,
            unsynced_bytes: 0,
        };
        let mut out = BufWriter::with_capacity(WRITE_BYTES, writing);
        let filled = fill(&mut out).and_then(|()| out.flush());
        // Dropping the buffer would try to write it after an error.
        let (writing, _) = out.into_parts();
        filled.and_then(|()| writing.finish())
    }

    pub fn delete(&self, name: &str) -> io::Result<()> {
        self.call(name, |path| fs::remove_file(path))
    }

    /// Also removes the parts that were abandoned anywhere in the cluster's directory. Returns whether any user may write to the location.
    pub fn share(&self, cluster: &str) -> io::Result<bool> {
        let root = self.root.clone();
        self.call(cluster, move |cluster| {
            modes::share(&root, cluster);
            modes::walk(cluster, &mut part::remove_if_abandoned);
            Ok(modes::is_open_to_all(&root))
        })
    }

    fn call<T: Send + 'static>(
        &self,
        name: &str,
        job: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let path = self.root.join(name);
        worker::once(&self.root, self.patience, move || job(&path))
    }
}

fn empty_if_absent(names: io::Result<Vec<String>>) -> io::Result<Vec<String>> {
    const ABSENT: [ErrorKind; 2] = [ErrorKind::NotFound, ErrorKind::NotADirectory];
    match names {
        Err(error) if ABSENT.contains(&error.kind()) => Ok(Vec::new()),
        names => names,
    }
}

fn objects(folder: &Path, names: &[String]) -> io::Result<Vec<Object>> {
    let mut objects = Vec::new();
    for name in names {
        match fs::metadata(folder.join(name)) {
            Ok(file) => objects.push(Object {
                name: name.clone(),
                bytes: file.len(),
                modified_ms: file.mtime().saturating_mul(1_000) + file.mtime_nsec() / 1_000_000,
            }),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(objects)
}

fn names(folder: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(folder)?.map(|it| Ok(it?.file_name().to_string_lossy().into_owned()));
    let mut names: Vec<_> = names.collect::<io::Result<_>>()?;
    names.retain(|name| !name.starts_with(part::PREFIX));
    Ok(names)
}

struct Reading(Worker<File>);

impl Read for Reading {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut chunk = vec![0; into.len().min(READ_BYTES)];
        let chunk = self.0.run(move |file| {
            let count = file.read(&mut chunk)?;
            chunk.truncate(count);
            Ok(chunk)
        })?;
        chunk.as_slice().read(into)
    }
}

struct Writing {
    part: Worker<Part>,
    unsynced_bytes: u64,
}

impl Writing {
    /// The rename is a call of its own, so that a sync which ends after its caller has given up publishes nothing.
    fn finish(mut self) -> io::Result<()> {
        let extra = Duration::from_secs(self.unsynced_bytes / LATE_BYTES_PER_SECOND);
        self.part.run_longer(extra, Part::sync)?;
        self.part.run_longer(extra, Part::publish)
    }
}

impl Write for Writing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = bytes[..bytes.len().min(WRITE_BYTES)].to_vec();
        let count = chunk.len();
        self.unsynced_bytes = self.part.run(move |part| part.append(&chunk))?;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
