//! Named files in a directory or an S3 bucket. Every call blocks, and must not be made on a thread of the async runtime.
//! A call on a location that has gone silent fails within 100 seconds.

mod bucket;
mod folder;

use bucket::Bucket;
use folder::Folder;
use quorate_proto::v1::{Code, Problem};
use quorate_spec::backups::Location;
use std::io::{self, ErrorKind, Read, Write};
use std::ops::Range;

/// Each read from a bucket waits for a round trip, and a site may have hundreds of restore points.
const BUCKET_READERS: usize = 16;

pub struct Storage {
    location: String,
    backend: Backend,
}

enum Backend {
    Folder(Folder),
    Bucket(Box<Bucket>),
}

/// A file in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    pub name: String,
    pub bytes: u64,
    /// By the location's clock.
    pub modified_ms: i64,
}

/// Writes a file's content. After an error, the file does not exist.
pub type Fill<'a> = &'a mut dyn FnMut(&mut dyn Write) -> io::Result<()>;

/// Whether the location is a directory on a file system that is lost with this machine.
pub fn is_on_this_machine(location: &Location) -> Result<bool, Problem> {
    match location {
        Location::Folder(path) => Folder::new(path)
            .is_on_this_machine()
            .map_err(|error| problem("open", location.to_string(), error)),
        Location::Bucket(_) => Ok(false),
    }
}

impl Storage {
    pub fn open(location: &Location) -> Result<Self, Problem> {
        let backend = match location {
            Location::Folder(path) => {
                let folder = Folder::new(path);
                folder.ensure_readable().map(|()| Backend::Folder(folder))
            }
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

    /// How many small files are best read at the same time. A directory has one reader, because each call on a hung mount leaves a thread.
    pub fn readers(&self) -> usize {
        match self.backend {
            Backend::Folder(_) => 1,
            Backend::Bucket(_) => BUCKET_READERS,
        }
    }

    /// The names of the files and directories in `folder`, which is empty or ends in a slash.
    pub fn list(&self, folder: &str) -> Result<Vec<String>, Problem> {
        let names = match &self.backend {
            Backend::Folder(root) => root.list(folder),
            Backend::Bucket(bucket) => bucket.list(folder),
        };
        names.map_err(|error| self.failed("list", folder, error))
    }

    /// The files in `folder`, with their sizes.
    pub fn objects(&self, folder: &str) -> Result<Vec<Object>, Problem> {
        let objects = match &self.backend {
            Backend::Folder(root) => root.objects(folder),
            Backend::Bucket(bucket) => bucket.objects(folder),
        };
        objects.map_err(|error| self.failed("list", folder, error))
    }

    /// It is shorter if the file ends before the range does. `None` if the file is missing, or its disk cannot read that part.
    pub fn read_range(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, Problem> {
        let content = match &self.backend {
            Backend::Folder(root) => root.read_range(name, range),
            Backend::Bucket(bucket) => match bucket.get_range(name, range) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                content => content.map(Some),
            },
        };
        content.map_err(|error| self.failed("read", name, error))
    }

    pub fn read(&self, name: &str) -> Result<Box<dyn Read + Send>, Problem> {
        let content = match &self.backend {
            Backend::Folder(root) => root.read(name).map(|it| Box::new(it) as _),
            Backend::Bucket(bucket) => bucket.get(name).map(|it| Box::new(it) as _),
        };
        content.map_err(|error| self.failed("read", name, error))
    }

    /// Fails with [`Code::BackupLocationFull`] if the file does not fit.
    pub fn write(&self, name: &str, fill: Fill<'_>) -> Result<(), Problem> {
        let written = match &self.backend {
            Backend::Folder(root) => root.write(name, fill),
            Backend::Bucket(bucket) => bucket.put(name, fill),
        };
        written.map_err(|error| self.failed("write", name, error))
    }

    /// Opens a cluster's earlier backups to the other coordinators, and removes what abandoned uploads have left.
    pub fn share(&self, cluster: &str) {
        if let Backend::Folder(root) = &self.backend
            && root
                .share(cluster)
                .is_ok_and(|is_open_to_all| is_open_to_all)
        {
            tracing::warn!(
                location = self.location,
                "any user can forge or delete the backups; give the directory a group and the mode 770"
            );
        }
    }

    /// A file that does not exist is no error.
    pub fn delete(&self, name: &str) -> Result<(), Problem> {
        let deleted = match &self.backend {
            Backend::Folder(root) => root.delete(name),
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
    let kind = error.kind();
    let (code, next) = if [ErrorKind::StorageFull, ErrorKind::QuotaExceeded].contains(&kind) {
        let next = "give the location more room, or lower backups.keepFor";
        (Code::BackupLocationFull, next)
    } else if url.starts_with("s3://") {
        (Code::BackupLocation, bucket_advice(kind))
    } else {
        (Code::BackupLocation, folder_advice(kind))
    };
    Problem::new(code, format!("cannot {verb} backups"))
        .at(url)
        .because(quorate_text::error_chain(&error))
        .next(next)
}

fn bucket_advice(kind: ErrorKind) -> &'static str {
    if kind == ErrorKind::InvalidData {
        "check that the endpoint is the address of an S3 API with ListObjectsV2, and not of a web console or a proxy"
    } else if kind == ErrorKind::TimedOut {
        "check that the store is running, and the firewalls and proxies on the way to it"
    } else {
        "check the endpoint, the region, the credentials and that the bucket exists: man quorate-backups"
    }
}

fn folder_advice(kind: ErrorKind) -> &'static str {
    if kind == ErrorKind::ReadOnlyFilesystem {
        "mount it for writing below /mnt, /media, /srv or /var/backups; the service cannot write elsewhere"
    } else if kind == ErrorKind::PermissionDenied && nix::unistd::geteuid().is_root() {
        "the share denies root; on NFS, export it to this machine with no_root_squash, or copy the backups to a local directory as their owner"
    } else if kind == ErrorKind::PermissionDenied {
        "let the user quorate write to the directory; if its ID differs between the coordinators, use a common group and the mode 770, \
         and on an NFS server set manage-gids=n in /etc/nfs.conf: man quorate-backups"
    } else if kind == ErrorKind::TimedOut {
        "check that the share's server is running, and that this machine can reach it"
    } else {
        "check that the directory exists and is mounted, and that the user quorate may write to it"
    }
}
