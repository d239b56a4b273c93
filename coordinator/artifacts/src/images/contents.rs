//! Reads an image archive once, and keeps the digest of each file and the text of those that are JSON.

use digest_io::IoWrapper;
use flate2::bufread::MultiGzDecoder;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};

pub const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// A file in this directory is named after its digest.
const BLOBS: &str = "blobs/sha256/";
/// Far larger than any real index, manifest or configuration.
const MAX_DOCUMENT_BYTES: u64 = 4 * 1024 * 1024;
/// Far more than those of a thousand images take together.
const MAX_KEPT_BYTES: usize = 256 * 1024 * 1024;
/// Far more than a real archive has, because each layer is a single file.
const MAX_ENTRIES: usize = 100_000;
/// The architecture of attestations, which are not runnable images.
pub const NO_ARCHITECTURE: &str = "unknown";

/// Why a file is refused, with the cause.
#[derive(Debug)]
pub enum Flaw {
    /// It is something else than an image archive.
    Foreign(String),
    /// The archive or a file in it is not as it was written.
    Truncated(String),
    /// An image lacks a part.
    Incomplete(String),
}

/// An image's configuration. Other files lack `rootfs` or `architecture`.
#[derive(Deserialize)]
pub struct Configuration {
    pub architecture: String,
    rootfs: RootFileSystem,
}

#[derive(Deserialize)]
struct RootFileSystem {
    #[serde(default)]
    diff_ids: Option<Vec<String>>,
}

impl Configuration {
    /// The digests of the uncompressed layers. It fails unless the manifest of `image` lists as many.
    pub fn layers(&self, image: &str, listed: usize) -> Result<&[String], Flaw> {
        let layers = self.rootfs.diff_ids.as_deref().unwrap_or_default();
        match layers.len() == listed {
            true => Ok(layers),
            false => Err(Flaw::Incomplete(format!(
                "{image} has {} layers, and its manifest lists {listed}",
                layers.len()
            ))),
        }
    }
}

pub struct Member {
    /// The digest of the uncompressed content. It is `None` if that is not computed: for zstd, and for compressed files whose name has
    /// verified them.
    pub plain_digest: Option<String>,
    document: Option<Vec<u8>>,
}

#[derive(Default)]
pub struct Contents {
    files: BTreeMap<String, Member>,
    /// Docker stores a repeated layer as a symbolic link.
    links: BTreeMap<String, String>,
    /// The archive has entries, but not the empty blocks that end one.
    pub lacks_end: bool,
}

impl Contents {
    pub fn read(archive: impl Read) -> Result<Self, Flaw> {
        let mut contents = Contents::default();
        let mut archive = tar::Archive::new(archive);
        let mut kept_bytes = 0;
        let mut has_entries = false;
        let damaged = |error: io::Error| Flaw::Truncated(error.to_string());
        for (count, entry) in archive.entries().map_err(damaged)?.enumerate() {
            let entry = entry.map_err(|error| match count {
                0 => Flaw::Foreign(error.to_string()),
                _ => damaged(error),
            })?;
            has_entries = true;
            let name = cleaned(&String::from_utf8_lossy(&entry.path_bytes()));
            let kind = entry.header().entry_type();
            if let Some(target) = entry.link_name_bytes().filter(|_| kind.is_symlink()) {
                let target = format!("{name}/../{}", String::from_utf8_lossy(&target));
                contents.links.insert(name, cleaned(&target));
            } else if kind.is_file() {
                let member = Member::read(&name, entry.size(), entry)
                    .map_err(|error| Flaw::Truncated(format!("{name}: {error}")))?;
                kept_bytes += member.document.as_ref().map_or(0, Vec::len);
                contents.files.insert(name, member);
            }
            if count == MAX_ENTRIES || kept_bytes > MAX_KEPT_BYTES {
                return Err(Flaw::Foreign("it has too many entries".to_owned()));
            }
        }
        // gzip's checksum follows the end of the archive.
        let rest = io::copy(&mut archive.into_inner(), &mut io::sink()).map_err(damaged)?;
        contents.lacks_end = has_entries && rest == 0;
        Ok(contents)
    }

    pub fn get(&self, path: &str) -> Option<&Member> {
        let path = cleaned(path);
        self.files.get(self.links.get(&path).unwrap_or(&path))
    }

    pub fn has(&self, path: &str) -> bool {
        self.get(path).is_some()
    }

    pub fn has_parts_of_images(&self) -> bool {
        self.files.keys().any(|name| {
            name.starts_with(BLOBS)
                || name.ends_with("/layer.tar")
                || self.configuration(name).is_some()
        })
    }

    /// `None` if the archive lacks the file.
    pub fn parse<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Flaw> {
        let texts = self
            .get(path)
            .map(|it| it.document.as_deref().unwrap_or_default());
        let parsed = texts.map(serde_json::from_slice).transpose();
        parsed.map_err(|error| Flaw::Foreign(format!("{path}: {error}")))
    }

    pub fn configuration(&self, path: &str) -> Option<Configuration> {
        self.parse(path).ok()?
    }
}

impl Member {
    fn read(name: &str, size: u64, entry: impl Read) -> io::Result<Self> {
        let mut content = BufReader::new(entry.take(size));
        let mut start = Vec::new();
        let is_small = size <= MAX_DOCUMENT_BYTES;
        let wanted = if is_small {
            size
        } else {
            ZSTD_MAGIC.len() as u64
        };
        content.by_ref().take(wanted).read_to_end(&mut start)?;

        let named_digest = name.strip_prefix(BLOBS).map(|hex| format!("sha256:{hex}"));
        let is_gzip = start.starts_with(&GZIP_MAGIC);
        let unzips = is_gzip && named_digest.is_none();
        let whole = start.as_slice().chain(&mut content);
        let digest = match unzips {
            true => digest_of(MultiGzDecoder::new(whole))?,
            false => digest_of(whole)?,
        };
        if content.fill_buf()?.is_empty() && content.get_ref().limit() > 0 {
            return Err(io::Error::other("the archive ends within this file"));
        }
        if named_digest.is_some_and(|named| named != digest) {
            return Err(io::Error::other("its content does not have this digest"));
        }
        let is_plain = unzips || !(is_gzip || start.starts_with(&ZSTD_MAGIC));
        let is_json = matches!(start.trim_ascii_start(), [b'{' | b'[', ..]);
        Ok(Member {
            plain_digest: is_plain.then_some(digest),
            document: (is_small && is_json).then_some(start),
        })
    }
}

fn digest_of(mut content: impl Read) -> io::Result<String> {
    let mut hash = IoWrapper(Sha256::new());
    io::copy(&mut content, &mut hash)?;
    Ok(format!("sha256:{}", hex::encode(hash.0.finalize())))
}

/// The path without `.` and `..`.
fn cleaned(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    parts.join("/")
}
