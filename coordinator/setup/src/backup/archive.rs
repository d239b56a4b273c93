//! One backup of a cluster: a compressed tar file that is encrypted with age, so that `age --decrypt | tar --zstd -x` opens it without quorate.
//!
//! ```text
//! coordinator.backup    <- what `quorate coordinator backup` writes
//! cluster.yaml
//! attachments.json      <- the files that cluster.yaml references, by path
//! keys/...              <- the CAs and the service account key
//! files.json            <- lists the files that the control planes' flags name
//! files/...             <- their contents, by path
//! snapshot.db           <- last, so that it can be streamed
//! ```

use quorate_proto::v1::{Code, FlagFile, Problem, SnapshotInfo};
use quorate_spec::backups::encryptor;
use quorate_spec::file::{self, ClusterFile};
use quorate_system::files::tar_header;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::{self, Error, Read, Write};
use zeroize::Zeroize;

const COORDINATOR: &str = "coordinator.backup";
const FILE: &str = "cluster.yaml";
const ATTACHMENTS: &str = "attachments.json";
const KEYS: &str = "keys/";
const FILE_LIST: &str = "files.json";
const FILES: &str = "files";
const SNAPSHOT: &str = "snapshot.db";
/// For all that is read into memory.
const MAX_CONTENTS_BYTES: u64 = 1024 * 1024 * 1024;

/// Everything but the snapshot.
#[derive(Default)]
pub struct Contents {
    pub coordinator: Vec<u8>,
    pub file: String,
    pub attachments: BTreeMap<String, String>,
    pub keys: BTreeMap<String, Vec<u8>>,
    pub flag_files: Vec<FlagFile>,
}

impl Contents {
    pub fn cluster_file(&self) -> Result<ClusterFile, Problem> {
        parse(&self.file)
    }
}

/// Parses a cluster file for a restore.
pub fn parse(text: &str) -> Result<ClusterFile, Problem> {
    file::parse(text).map_err(|cause| {
        Problem::new(Code::FileSyntax, "cannot parse the cluster file")
            .because(cause)
            .next("correct the file, or install the release of quorate that has written the backup")
    })
}

impl Drop for Contents {
    fn drop(&mut self) {
        self.coordinator.zeroize();
        self.keys.values_mut().for_each(Zeroize::zeroize);
        self.flag_files
            .iter_mut()
            .for_each(|file| file.content.zeroize());
    }
}

pub fn encrypt(
    recipients: &[String],
    to: &mut dyn Write,
    fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let mut encrypted = encryptor(recipients)
        .map_err(Error::other)?
        .wrap_output(to)?;
    fill(&mut encrypted)?;
    encrypted.finish().map(drop)
}

/// Fails unless the snapshot is what `info` describes.
pub fn write(
    to: &mut dyn Write,
    contents: &Contents,
    info: &SnapshotInfo,
    snapshot: impl Read,
) -> io::Result<()> {
    let mut archive = tar::Builder::new(zstd::Encoder::new(to, zstd::DEFAULT_COMPRESSION_LEVEL)?);
    let mut append = |name: &str, size: u64, content: &mut dyn Read| {
        let mut header = tar_header(size, 0o600, info.taken_unix_ms.unsigned_abs() / 1_000);
        archive.append_data(&mut header, name, content)
    };
    let attachments = serde_json::to_vec(&contents.attachments)?;
    let mut list = contents.flag_files.clone();
    list.iter_mut().for_each(|file| file.content.zeroize());
    let list = serde_json::to_vec(&list)?;
    let files = contents
        .flag_files
        .iter()
        .filter(|file| !file.content.is_empty());
    let small = [
        (COORDINATOR, &*contents.coordinator),
        (FILE, contents.file.as_bytes()),
        (ATTACHMENTS, &attachments),
        (FILE_LIST, &list),
    ];
    let keys = contents
        .keys
        .iter()
        .map(|(name, it)| (format!("{KEYS}{name}"), &**it));
    for (name, mut content) in small
        .map(|(name, it)| (name.to_owned(), it))
        .into_iter()
        .chain(keys)
        .chain(files.map(|file| (format!("{FILES}{}", file.path), &*file.content)))
    {
        append(&name, content.len() as u64, &mut content)?;
    }
    append(
        SNAPSHOT,
        info.bytes,
        &mut Verified::new(snapshot, info.bytes, &info.sha256),
    )?;
    archive.into_inner()?.finish().map(drop)
}

/// Reads the contents, and passes them to `then` with the snapshot.
pub fn read<T>(
    from: impl Read,
    then: impl FnOnce(Contents, &mut dyn Read) -> io::Result<T>,
) -> io::Result<T> {
    let mut archive = tar::Archive::new(from);
    let mut contents = Contents::default();
    let mut room = MAX_CONTENTS_BYTES;
    for file in archive.entries()? {
        let mut file = file?;
        let name = String::from_utf8_lossy(&file.path_bytes()).into_owned();
        if name == SNAPSHOT {
            return then(contents, &mut file);
        }
        room = room
            .checked_sub(file.size())
            .ok_or(Error::other("the archive is too large"))?;
        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        match (name.as_str(), name.strip_prefix(KEYS)) {
            (COORDINATOR, _) => contents.coordinator = content,
            (FILE, _) => contents.file = String::from_utf8(content).map_err(Error::other)?,
            (ATTACHMENTS, _) => contents.attachments = serde_json::from_slice(&content)?,
            (FILE_LIST, _) => contents.flag_files = serde_json::from_slice(&content)?,
            (_, Some(key)) => drop(contents.keys.insert(key.to_owned(), content)),
            // A later release may add other files.
            (_, None) => {
                let path = name.strip_prefix(FILES);
                if let Some(file) = contents
                    .flag_files
                    .iter_mut()
                    .find(|file| path == Some(file.path.as_str()))
                {
                    file.content = content;
                }
            }
        }
    }
    Err(Error::other("the archive has no snapshot"))
}

/// Reads at most `bytes`, and fails at the end unless it has read the expected content.
pub struct Verified<'a, R> {
    from: io::Take<R>,
    hash: Sha256,
    sha256: &'a str,
}

impl<'a, R: Read> Verified<'a, R> {
    pub fn new(from: R, bytes: u64, sha256: &'a str) -> Self {
        Verified {
            from: from.take(bytes),
            hash: Sha256::new(),
            sha256,
        }
    }
}

impl<R: Read> Read for Verified<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(buffer)?;
        self.hash.update(&buffer[..read]);
        if read == 0
            && !buffer.is_empty()
            && hex::encode(self.hash.clone().finalize()) != self.sha256
        {
            let problem = Problem::new(
                Code::BackupDamaged,
                "a file of the backup does not match its checksum",
            );
            return Err(Error::other(problem.at(format!("sha256:{}", self.sha256))));
        }
        Ok(read)
    }
}
