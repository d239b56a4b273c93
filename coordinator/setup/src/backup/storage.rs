//! Named files in a directory or an S3 bucket. Every call blocks, and must not be made on a thread of the async runtime.

mod bucket;
mod folder;

use bucket::Bucket;
use quorate_proto::v1::{Code, Problem};
use quorate_spec::backups::Location;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::PathBuf;

pub struct Storage {
    location: String,
    backend: Backend,
}

enum Backend {
    Folder(PathBuf),
    Bucket(Box<Bucket>),
}

/// Writes a file's content. After an error, the file does not exist.
pub type Fill<'a> = &'a mut dyn FnMut(&mut dyn Write) -> io::Result<()>;

impl Storage {
    pub fn open(location: &Location) -> Result<Self, Problem> {
        let backend = match location {
            Location::Folder(path) => fs::read_dir(path).map(|_| Backend::Folder(path.clone())),
            Location::Bucket(bucket) => Bucket::new(bucket).map(|it| Backend::Bucket(Box::new(it))),
        };
        let backend = backend.map_err(|error| problem("open", location.to_string(), error))?;
        Ok(Storage {
            location: location.to_string(),
            backend,
        })
    }

    pub fn url(&self, name: &str) -> String {
        format!("{}/{name}", self.location.trim_end_matches('/'))
    }

    /// The names of the files and directories in `folder`, which is empty or ends in a slash.
    pub fn list(&self, folder: &str) -> Result<Vec<String>, Problem> {
        let names = match &self.backend {
            Backend::Folder(root) => match fs::read_dir(root.join(folder)) {
                Ok(entries) => entries
                    .map(|it| Ok(it?.file_name().to_string_lossy().into_owned()))
                    .collect(),
                Err(error)
                    if [ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) =>
                {
                    Ok(Vec::new())
                }
                Err(error) => Err(error),
            },
            Backend::Bucket(bucket) => bucket.list(folder),
        };
        names.map_err(|error| self.failed("list", folder, error))
    }

    pub fn read(&self, name: &str) -> Result<Box<dyn Read + Send>, Problem> {
        let content = match &self.backend {
            Backend::Folder(root) => File::open(root.join(name)).map(|it| Box::new(it) as _),
            Backend::Bucket(bucket) => bucket.get(name).map(|it| Box::new(it) as _),
        };
        content.map_err(|error| self.failed("read", name, error))
    }

    pub fn write(&self, name: &str, fill: Fill<'_>) -> Result<(), Problem> {
        let written = match &self.backend {
            Backend::Folder(root) => folder::write(root, name, fill),
            Backend::Bucket(bucket) => bucket.put(name, fill),
        };
        written.map_err(|error| self.failed("write", name, error))
    }

    /// Opens a cluster's earlier backups to the other coordinators, as each write does.
    pub fn share(&self, cluster: &str) {
        if let Backend::Folder(root) = &self.backend {
            folder::share(root, cluster);
            if folder::is_open_to_all(root) {
                tracing::warn!(
                    location = self.location,
                    "any user can forge or delete the backups; give the directory a group and the mode 770"
                );
            }
        }
    }

    /// A file that does not exist is no error.
    pub fn delete(&self, name: &str) -> Result<(), Problem> {
        let deleted = match &self.backend {
            Backend::Folder(root) => fs::remove_file(root.join(name)),
            Backend::Bucket(bucket) => bucket.delete(name),
        };
        match deleted {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(self.failed("delete", name, error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    pub fn failed(&self, verb: &str, name: &str, error: io::Error) -> Problem {
        problem(verb, self.url(name), error)
    }
}

/// An error that wraps a [`Problem`] comes from the source of the content.
fn problem(verb: &str, url: String, error: io::Error) -> Problem {
    let error = match error.downcast::<Problem>() {
        Ok(problem) => return problem,
        Err(error) => error,
    };
    let next = if url.starts_with("s3://") && error.kind() == ErrorKind::InvalidData {
        "check that the endpoint is the address of an S3 API with ListObjectsV2, and not of a web console or a proxy"
    } else if url.starts_with("s3://") {
        "check the endpoint, the region, the credentials and that the bucket exists: man quorate-backups"
    } else if error.kind() == ErrorKind::ReadOnlyFilesystem {
        "mount it for writing below /mnt, /media, /srv or /var/backups; the service cannot write elsewhere"
    } else if error.kind() == ErrorKind::PermissionDenied {
        "let the user quorate write to the directory; if its ID differs between the coordinators, use a common group and the mode 770: man quorate-backups"
    } else if error.kind() == ErrorKind::StorageFull {
        "free up space, or lower backups.keepFor"
    } else {
        "check that the directory exists and is mounted, and that the user quorate may write to it"
    };
    Problem::new(Code::BackupLocation, format!("cannot {verb} backups"))
        .at(url)
        .because(quorate_text::error_chain(&error))
        .next(next)
}
