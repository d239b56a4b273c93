//! The files at a location, as the history of restore points uses them. The simulation has them in memory.

use super::layout;
use super::storage::{Fill, Object, Storage};
use quorate_proto::v1::Problem;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::Read;
use std::ops::Range;
use std::panic::resume_unwind;
use std::thread;

/// The entry of a point with the most claims is smaller.
const MAX_JSON_BYTES: u64 = 16 * 1024 * 1024;

/// Every call blocks. [`Storage`] describes them.
pub trait Files: Sync {
    fn url(&self, name: &str) -> String;
    fn list(&self, folder: &str) -> Result<Vec<String>, Problem>;
    fn objects(&self, folder: &str) -> Result<Vec<Object>, Problem>;
    fn read_small(&self, name: &str) -> Result<Vec<u8>, Problem>;
    fn read_range(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, Problem>;
    fn write(&self, name: &str, fill: Fill<'_>) -> Result<(), Problem>;
    fn delete(&self, name: &str) -> Result<(), Problem>;

    /// How many small files are best read at the same time.
    fn readers(&self) -> usize {
        1
    }
}

impl Files for Storage {
    fn url(&self, name: &str) -> String {
        Storage::url(self, name)
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, Problem> {
        Storage::list(self, folder)
    }

    fn objects(&self, folder: &str) -> Result<Vec<Object>, Problem> {
        Storage::objects(self, folder)
    }

    fn read_range(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, Problem> {
        Storage::read_range(self, name, range)
    }

    fn read_small(&self, name: &str) -> Result<Vec<u8>, Problem> {
        let mut content = Vec::new();
        let mut file = self.read(name)?.take(MAX_JSON_BYTES);
        let read = file.read_to_end(&mut content);
        read.map_err(|error| self.failed("read", name, error))?;
        Ok(content)
    }

    fn write(&self, name: &str, fill: Fill<'_>) -> Result<(), Problem> {
        Storage::write(self, name, fill)
    }

    fn delete(&self, name: &str) -> Result<(), Problem> {
        Storage::delete(self, name)
    }

    fn readers(&self) -> usize {
        Storage::readers(self)
    }
}

/// What has become of a file that was listed.
pub(super) enum Json<T> {
    Read(T),
    /// It is damaged, or from a later release.
    Unreadable,
    /// Its site has deleted it meanwhile.
    Gone,
}

pub(super) fn read_json<T: DeserializeOwned>(
    files: &dyn Files,
    folder: &str,
    file: &str,
) -> Result<Json<T>, Problem> {
    let name = format!("{folder}{file}");
    let text = match files.read_small(&name) {
        Ok(text) => text,
        // The file may have been created since the first read, as a new site's heartbeat is.
        Err(_) if files.list(folder)?.iter().any(|it| it == file) => files.read_small(&name)?,
        Err(_) => return Ok(Json::Gone),
    };
    Ok(serde_json::from_slice(&text).map_or(Json::Unreadable, Json::Read))
}

/// Reads those of a folder's files that are named as entries are, and adds the URLs of the invalid ones to `unreadable`.
pub(super) fn entries<T: DeserializeOwned + Send>(
    files: &dyn Files,
    folder: &str,
    unreadable: &mut Vec<String>,
    is_valid: impl Fn(&T, &str) -> bool,
) -> Result<Vec<T>, Problem> {
    let mut names = files.list(folder)?;
    names.retain(|name| layout::is_entry(name));
    names.sort();
    let contents = read_each(&names, files.readers(), |file| {
        read_json::<T>(files, folder, file)
    })?;
    let mut entries = Vec::new();
    for (file, content) in names.iter().zip(contents) {
        let name = format!("{folder}{file}");
        match content {
            Json::Read(entry) if is_valid(&entry, &name) => entries.push(entry),
            Json::Read(_) | Json::Unreadable => unreadable.push(files.url(&name)),
            Json::Gone => {}
        }
    }
    Ok(entries)
}

/// Divides the names among at most `readers` threads, and returns the results in the order of the names.
fn read_each<T: Send>(
    names: &[String],
    readers: usize,
    read: impl Fn(&str) -> Result<T, Problem> + Sync,
) -> Result<Vec<T>, Problem> {
    let read_share = |share: &[String]| -> Result<Vec<T>, Problem> {
        share.iter().map(|name| read(name.as_str())).collect()
    };
    if readers <= 1 || names.len() <= 1 {
        return read_share(names);
    }
    let read_share = &read_share;
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for share in names.chunks(names.len().div_ceil(readers)) {
            threads.push(scope.spawn(move || read_share(share)));
        }
        let mut all = Vec::new();
        for thread in threads {
            all.extend(thread.join().unwrap_or_else(|panic| resume_unwind(panic))?);
        }
        Ok(all)
    })
}

pub(super) fn write_json(
    files: &dyn Files,
    name: &str,
    value: &impl Serialize,
) -> Result<(), Problem> {
    files.write(name, &mut |to| Ok(serde_json::to_writer_pretty(to, value)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Code;
    use std::collections::HashSet;

    #[test]
    fn a_few_readers_share_the_files_and_keep_their_order() {
        let names = Vec::from_iter((0..100).map(|number: u32| number.to_string()));
        for readers in [1, 4] {
            let read = |name: &str| Ok((name.to_owned(), thread::current().id()));
            let all = read_each(&names, readers, read).unwrap();
            assert!(all.iter().map(|it| &it.0).eq(&names));
            let threads: HashSet<_> = all.iter().map(|it| it.1).collect();
            assert_eq!(threads.len(), readers);

            let failing = |name: &str| match name {
                "70" => Err(Problem::new(Code::BackupLocation, name)),
                _ => Ok(()),
            };
            assert_eq!(read_each(&names, readers, failing).unwrap_err().what, "70");
        }
    }

    /// Its one file appears when the folder is listed.
    #[derive(Default)]
    struct Late(std::sync::OnceLock<Vec<u8>>);

    impl Files for Late {
        fn list(&self, _: &str) -> Result<Vec<String>, Problem> {
            self.0.get_or_init(|| b"7".to_vec());
            Ok(vec![layout::HEARTBEAT.to_owned()])
        }
        fn read_small(&self, name: &str) -> Result<Vec<u8>, Problem> {
            self.0.get().cloned().ok_or_else(|| Problem::internal(name))
        }
        fn url(&self, _: &str) -> String {
            unreachable!()
        }
        fn objects(&self, _: &str) -> Result<Vec<Object>, Problem> {
            unreachable!()
        }
        fn read_range(&self, _: &str, _: Range<u64>) -> Result<Option<Vec<u8>>, Problem> {
            unreachable!()
        }
        fn write(&self, _: &str, _: Fill<'_>) -> Result<(), Problem> {
            unreachable!()
        }
        fn delete(&self, _: &str) -> Result<(), Problem> {
            unreachable!()
        }
    }

    #[test]
    fn a_file_that_is_created_just_after_the_first_read_is_no_failure() {
        let read = read_json::<u8>(&Late::default(), "site/", layout::HEARTBEAT);
        assert!(matches!(read, Ok(Json::Read(7))));
    }
}
