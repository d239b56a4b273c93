//! The download cache, in which a file is named by its digest. An interrupted download continues where it stopped, also in a later run.

use crate::files::cache_folder;
use crate::progress;
use crate::streams::Streams;
use bytes::Bytes;
use digest_io::IoWrapper;
use nix::fcntl::{Flock, FlockArg};
use quorate_proto::token::is_pin;
use quorate_proto::v1::{Code, Problem};
use quorate_system::files::problem;
use quorate_text::error_chain;
use reqwest::{StatusCode, header};
use sha2::{Digest, Sha256};
use std::fs::{File, Permissions};
use std::io::{self, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;
use tokio_stream::{Stream, StreamExt};

pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
pub const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Attempts that bring no new data.
const MAX_STALLED: u32 = 3;
/// The index of a large chart repository has about 20 MiB.
const MAX_DOCUMENT_BYTES: usize = 64 * 1024 * 1024;

/// The response to a request for a file from an offset on.
pub struct Body {
    /// The server has honoured the offset.
    pub is_partial: bool,
    pub length: Option<u64>,
    pub chunks: Pin<Box<dyn Stream<Item = io::Result<Bytes>>>>,
}

pub struct Cache<'a> {
    pub streams: &'a Streams,
    pub folder: PathBuf,
    /// For the files of this run.
    pub scratch: tempfile::TempDir,
    client: reqwest::Client,
}

impl<'a> Cache<'a> {
    pub fn of_user(streams: &'a Streams) -> Result<Self, Problem> {
        let folder = cache_folder().ok_or_else(|| {
            Problem::new(Code::File, "there is no directory for downloads")
                .next("set XDG_CACHE_HOME")
        })?;
        Cache::open(streams, folder)
    }

    pub fn open(streams: &'a Streams, folder: PathBuf) -> Result<Self, Problem> {
        // Images and charts may come from private registries. The scratch directory gets charts' values, and an existing cache may be open.
        let private = Permissions::from_mode(0o700);
        let scratch = std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder.join("blobs"))
            .and_then(|()| {
                tempfile::Builder::new()
                    .permissions(private)
                    .tempdir_in(&folder)
            });
        let scratch = scratch.map_err(|error| {
            problem("create", &folder, &error).next("set XDG_CACHE_HOME to a writable directory")
        })?;
        quorate_pki::install_provider();
        let client = reqwest::Client::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT);
        let client = client
            .user_agent(concat!("quorate/", env!("CARGO_PKG_VERSION")))
            .build()
            .map_err(|error| {
                Problem::new(Code::DownloadFailed, "cannot set up HTTPS")
                    .because(error_chain(&error))
                    .next("install the package ca-certificates")
            })?;
        Ok(Cache {
            streams,
            folder,
            scratch,
            client,
        })
    }

    /// Downloads a file, and compares it with the checksum in `URL.sha256sum`.
    pub async fn url_with_published_checksum(&self, url: &str) -> Result<PathBuf, Problem> {
        let line = self.document(&format!("{url}.sha256sum")).await?;
        let line = String::from_utf8_lossy(&line);
        let hex = line.split_whitespace().next().unwrap_or_default();
        self.url(url, &format!("sha256:{hex}")).await
    }

    /// Reads a small document whose digest is not known.
    pub async fn document(&self, url: &str) -> Result<Vec<u8>, Problem> {
        let body = self.send(url, 0).await;
        Self::content(url, body.map_err(|error| failed(url, error_chain(&error)))?).await
    }

    /// Like [`Self::document`], with `None` if the server does not have it. Servers in front of an object store say so with 403.
    pub async fn document_if_present(&self, url: &str) -> Result<Option<Vec<u8>>, Problem> {
        let absent = [StatusCode::NOT_FOUND, StatusCode::FORBIDDEN];
        match self.send(url, 0).await {
            Ok(body) => Self::content(url, body).await.map(Some),
            Err(error) if error.status().is_some_and(|it| absent.contains(&it)) => Ok(None),
            Err(error) => Err(failed(url, error_chain(&error))),
        }
    }

    async fn content(url: &str, mut body: Body) -> Result<Vec<u8>, Problem> {
        let mut content = Vec::new();
        while let Some(chunk) = body.chunks.next().await {
            content.extend(chunk.map_err(|error| failed(url, error_chain(&error)))?);
            if content.len() > MAX_DOCUMENT_BYTES {
                return Err(failed(url, "it is larger than 64 MiB".to_owned()));
            }
        }
        Ok(content)
    }

    pub async fn url(&self, url: &str, digest: &str) -> Result<PathBuf, Problem> {
        let open = async |offset| self.send(url, offset).await.map_err(|it| error_chain(&it));
        self.file(url, digest, open).await
    }

    async fn send(&self, url: &str, offset: u64) -> reqwest::Result<Body> {
        let mut request = self.client.get(url);
        if offset > 0 {
            request = request.header(header::RANGE, format!("bytes={offset}-"));
        }
        let response = request
            .send()
            .await
            .and_then(reqwest::Response::error_for_status);
        let response = response.map_err(reqwest::Error::without_url)?;
        Ok(Body {
            is_partial: response.status() == StatusCode::PARTIAL_CONTENT,
            length: response.content_length(),
            chunks: Box::pin(
                response
                    .bytes_stream()
                    .map(|it| it.map_err(|it| io::Error::other(it.without_url()))),
            ),
        })
    }

    /// Returns the file with this digest, and downloads what is missing of it. `open` takes the offset.
    pub async fn file(
        &self,
        label: &str,
        digest: &str,
        open: impl AsyncFn(u64) -> Result<Body, String>,
    ) -> Result<PathBuf, Problem> {
        let hex = digest.strip_prefix("sha256:").filter(|_| is_pin(digest));
        let path = self
            .folder
            .join("blobs")
            .join(hex.ok_or_else(|| failed(label, format!("{digest:?} is not a SHA-256 digest")))?);
        let io_failed = |error| problem("write", &path, &error);
        let file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .open(&path)
            .map_err(io_failed)?;
        // Another process may be downloading it, within its own timeouts.
        let mut file = Flock::lock(file, FlockArg::LockExclusive)
            .map_err(|(_, errno)| io_failed(errno.into()))?;
        let mut stalled = 0;
        let mut furthest = 0;
        let mut cause = String::new();
        while digest_of(&mut file).map_err(io_failed)? != digest {
            if stalled >= MAX_STALLED {
                return Err(failed(label, cause));
            }
            let offset = size(&path);
            let received = match open(offset).await {
                Ok(body) => self
                    .receive(label, body, &mut file)
                    .await
                    .map_err(io_failed)?,
                // A damaged file may be as long as the whole.
                Err(error) if error.contains("416") && offset > 0 => Ok(()),
                Err(error) => Err(error),
            };
            stalled = if size(&path) > furthest && received.is_err() {
                0
            } else {
                stalled + 1
            };
            furthest = furthest.max(size(&path));
            let actual = digest_of(&mut file).map_err(io_failed)?;
            cause = match received {
                Ok(()) if actual == digest => break,
                Ok(()) => {
                    file.set_len(0).map_err(io_failed)?;
                    format!("its digest is {actual}, not {digest}")
                }
                Err(error) => error,
            };
        }
        Ok(path)
    }

    /// The inner error is the network's.
    async fn receive(
        &self,
        label: &str,
        mut body: Body,
        file: &mut File,
    ) -> io::Result<Result<(), String>> {
        if !body.is_partial {
            file.set_len(0)?;
        }
        let offset = file.metadata()?.len();
        let bar = progress::bytes(
            self.streams,
            &without_credentials(label),
            body.length.map(|it| it + offset),
        )
        .with_position(offset);
        while let Some(chunk) = body.chunks.next().await {
            match chunk {
                Ok(chunk) if bar.position() < quorate_artifacts::MAX_ARTIFACT_BYTES => {
                    file.write_all(&chunk)?;
                    bar.inc(chunk.len() as u64);
                }
                Ok(_) => break,
                Err(error) => return Ok(Err(error_chain(&error))),
            }
        }
        Ok(Ok(()))
    }

    /// A path for a new file of this run.
    pub fn scratch_file(&self, name: &str) -> Result<PathBuf, Problem> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._+-".contains(c);
        let name = String::from_iter(
            name.chars()
                .map(|c| if is_plain(c) { c } else { '_' })
                .take(180),
        );
        let folder = tempfile::tempdir_in(&self.scratch)
            .map_err(|error| problem("write", self.scratch.path(), &error))?;
        Ok(folder.keep().join(name.trim_start_matches(['.', '-'])))
    }

    pub fn write_scratch(&self, name: &str, content: &[u8]) -> Result<PathBuf, Problem> {
        let path = self.scratch_file(name)?;
        std::fs::write(&path, content).map_err(|error| problem("write", &path, &error))?;
        Ok(path)
    }
}

fn size(path: &Path) -> u64 {
    path.metadata().map_or(0, |it| it.len())
}

fn digest_of(file: &mut File) -> io::Result<String> {
    file.rewind()?;
    let mut hash = IoWrapper(Sha256::new());
    io::copy(
        &mut io::BufReader::with_capacity(1024 * 1024, file),
        &mut hash,
    )?;
    Ok(format!("sha256:{}", hex::encode(hash.0.finalize())))
}

pub fn read(path: &Path) -> Result<Vec<u8>, Problem> {
    std::fs::read(path).map_err(|error| problem("read", path, &error))
}

fn without_credentials(url: &str) -> String {
    let authority =
        quorate_spec::split_url(url).and_then(|(authority, _)| authority.rsplit_once('@'));
    authority.map_or(url.to_owned(), |(credentials, _)| {
        url.replacen(&format!("{credentials}@"), "", 1)
    })
}

pub fn failed(what: &str, cause: String) -> Problem {
    Problem::new(Code::DownloadFailed, format!("cannot download {}", without_credentials(what)))
        .because(cause)
        .next("check the address and this machine's network (HTTPS_PROXY applies), then run the command again; downloads resume")
}
