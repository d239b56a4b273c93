//! An S3 client. It uses only the credentials that it is given, and follows no redirect.

use super::Fill;
use bytes::Bytes;
use data_encoding::BASE64;
use md5::{Digest, Md5};
use quorate_spec::backups;
use reqwest::blocking::{Client, Response};
use reqwest::{Certificate, Method, StatusCode, Url, header, redirect};
use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use std::io::{self, Error, ErrorKind, Read, Write};
use std::thread::{Scope, ScopedJoinHandle};
use std::time::Duration;

/// S3 allows 10,000 parts. They double in size after each 2,000, so a file can have 484 GiB, and only a large one takes much memory.
const FIRST_PART_BYTES: usize = 8 * 1024 * 1024;
const PARTS_OF_ONE_SIZE: usize = 2_000;
const MAX_DOUBLINGS: usize = 4;
/// For each request and each read. A part arrives in time at 0.25 Mbit/s.
const TIMEOUT: Duration = Duration::from_secs(300);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(3_600);
/// The pauses before a request is repeated.
const RETRY_SECONDS: [u64; 2] = [1, 4];
const MAX_DOCUMENT_BYTES: u64 = 16 * 1024 * 1024;
const MAX_PAGES: usize = 1_000;

pub struct Bucket {
    bucket: rusty_s3::Bucket,
    prefix: String,
    credentials: Credentials,
    client: Client,
}

impl Bucket {
    pub fn new(settings: &backups::Bucket) -> io::Result<Self> {
        let name = settings.name.clone();
        let region = settings.region.clone();
        let endpoint = settings
            .endpoint
            .clone()
            .unwrap_or(format!("https://s3.{region}.amazonaws.com"));
        // A wildcard certificate does not cover a name with dots.
        let style = match settings.endpoint.is_none() && !name.contains('.') {
            true => UrlStyle::VirtualHost,
            false => UrlStyle::Path,
        };
        quorate_pki::install_provider();
        let mut client = Client::builder()
            .timeout(TIMEOUT)
            .connect_timeout(CONNECT_TIMEOUT)
            .redirect(redirect::Policy::none());
        if settings.ca_pem.is_some() || endpoint.starts_with("http://") {
            let cas = Certificate::from_pem_bundle(
                settings.ca_pem.as_deref().unwrap_or_default().as_bytes(),
            );
            client = client.tls_certs_only(cas.map_err(Error::other)?);
        }
        let url =
            Url::parse(&format!("{}/", endpoint.trim_end_matches('/'))).map_err(Error::other)?;
        let key = &settings.access_key_id;
        let secret = &settings.secret_access_key.0;
        Ok(Bucket {
            bucket: rusty_s3::Bucket::new(url, style, name, region).map_err(Error::other)?,
            prefix: settings.prefix.clone(),
            credentials: match &settings.session_token {
                Some(token) => Credentials::new_with_token(key, secret, &token.0),
                None => Credentials::new(key, secret),
            },
            client: client.build().map_err(Error::other)?,
        })
    }

    pub fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let folder = self.key(folder);
        let mut names = Vec::new();
        let mut action = self.bucket.list_objects_v2(self.login());
        action.with_prefix(&folder);
        action.with_delimiter("/");
        let mut next = action.clone();
        for _ in 0..MAX_PAGES {
            let listing = document(self.send(next, None)?, "ListBucketResult")?;
            let page = ListObjectsV2::parse_response(&listing).map_err(unexpected)?;
            let keys = page
                .contents
                .iter()
                .map(|it| &it.key)
                .chain(page.common_prefixes.iter().map(|it| &it.prefix));
            names.extend(
                keys.filter_map(|it| {
                    Some(it.strip_prefix(&folder)?.trim_end_matches('/').to_owned())
                }),
            );
            let Some(token) = page.next_continuation_token.filter(|it| !it.is_empty()) else {
                // A part of the list would hide the newest backups, and the artifacts that they need.
                return match listing.contains("<IsTruncated>true") {
                    true => Err(unexpected(
                        "the list is incomplete and has no continuation token",
                    )),
                    false => Ok(names),
                };
            };
            next = action.clone();
            next.with_continuation_token(token);
        }
        Err(Error::other("it has too many objects"))
    }

    pub fn get(&self, name: &str) -> io::Result<Response> {
        self.send(self.bucket.get_object(self.login(), &self.key(name)), None)
    }

    pub fn delete(&self, name: &str) -> io::Result<()> {
        self.send(
            self.bucket.delete_object(self.login(), &self.key(name)),
            None,
        )
        .map(drop)
    }

    pub fn put(&self, name: &str, fill: Fill<'_>) -> io::Result<()> {
        let key = self.key(name);
        // The scope waits for the last part, which must not arrive after the abort.
        let (done, id) = std::thread::scope(|scope| {
            let mut upload = Upload {
                to: self,
                key: &key,
                scope,
                buffer: Vec::new(),
                id: None,
                sending: None,
                etags: Vec::new(),
            };
            let done = fill(&mut upload).and_then(|()| upload.finish());
            (done, upload.id)
        });
        if let (Err(_), Some(id)) = (&done, &id) {
            // The first error is the one that matters.
            let _ = self.send(
                self.bucket.abort_multipart_upload(self.login(), &key, id),
                None,
            );
        }
        done
    }

    fn begin_upload(&self, key: &str) -> io::Result<String> {
        let action = self.bucket.create_multipart_upload(self.login(), key);
        let created = self.send(action, Some(Vec::new().into()))?;
        let created = document(created, "InitiateMultipartUploadResult")?;
        let created = CreateMultipartUpload::parse_response(&created).map_err(unexpected)?;
        Ok(created.upload_id().to_owned())
    }

    /// Returns the part's ETag.
    fn upload_part(&self, key: &str, id: &str, number: u16, part: Body) -> io::Result<String> {
        let action = self.bucket.upload_part(self.login(), key, number, id);
        let response = self.send(action, Some(part))?;
        let etag = response.headers().get(header::ETAG);
        let etag = etag.and_then(|it| it.to_str().ok()).map(str::to_owned);
        etag.ok_or(Error::other("the response has no ETag"))
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn login(&self) -> Option<&Credentials> {
        Some(&self.credentials)
    }

    fn send<'a, A: S3Action<'a>>(&self, mut action: A, body: Option<Body>) -> io::Result<Response> {
        let method: Method = A::METHOD.to_str().parse().map_err(Error::other)?;
        if let Some(body) = &body {
            action.headers_mut().insert("content-md5", body.md5.clone());
        }
        let mut pauses = RETRY_SECONDS.into_iter();
        loop {
            let mut request = self
                .client
                .request(method.clone(), action.sign(SIGNATURE_VALIDITY));
            if let Some(Body { content, md5 }) = &body {
                // Some stores require the length of an empty body too.
                request = request
                    .header(header::CONTENT_LENGTH, content.len())
                    .header("content-md5", md5)
                    .body(content.clone());
            }
            let (may_pass, error) = match request.send() {
                Ok(response) if response.status().is_success() => return Ok(response),
                Ok(response) => (response.status().is_server_error(), refusal(response)),
                // The URL holds the signature.
                Err(error) => (true, Error::other(error.without_url())),
            };
            match pauses.next().filter(|_| may_pass) {
                Some(seconds) => std::thread::sleep(Duration::from_secs(seconds)),
                None => return Err(error),
            }
        }
    }
}

struct Body {
    content: Bytes,
    /// The store checks the content against it, and requires it in a bucket with object lock.
    md5: String,
}

impl From<Vec<u8>> for Body {
    fn from(content: Vec<u8>) -> Self {
        Body {
            md5: BASE64.encode(&Md5::digest(&content)),
            content: content.into(),
        }
    }
}

/// Sends a small file in one request, and a larger one in parts. A thread sends one part while the next is filled.
struct Upload<'scope, 'a> {
    to: &'a Bucket,
    key: &'a str,
    scope: &'scope Scope<'scope, 'a>,
    buffer: Vec<u8>,
    id: Option<String>,
    sending: Option<ScopedJoinHandle<'scope, io::Result<String>>>,
    etags: Vec<String>,
}

impl Upload<'_, '_> {
    /// The size of the part that is being filled.
    fn part_bytes(&self) -> usize {
        let earlier = self.etags.len() + usize::from(self.sending.is_some());
        FIRST_PART_BYTES << (earlier / PARTS_OF_ONE_SIZE).min(MAX_DOUBLINGS)
    }

    fn send_part(&mut self) -> io::Result<()> {
        let to = self.to;
        let key = self.key;
        let id = match &self.id {
            Some(id) => id.clone(),
            None => self.id.insert(to.begin_upload(key)?).clone(),
        };
        let part = Body::from(std::mem::take(&mut self.buffer));
        self.await_part()?;
        let number = u16::try_from(self.etags.len() + 1).map_err(Error::other)?;
        let send = move || to.upload_part(key, &id, number, part);
        self.sending = Some(self.scope.spawn(send));
        Ok(())
    }

    fn await_part(&mut self) -> io::Result<()> {
        if let Some(thread) = self.sending.take() {
            let sent = thread.join();
            let etag = sent.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            self.etags.push(etag);
        }
        Ok(())
    }

    fn finish(&mut self) -> io::Result<()> {
        let to = self.to;
        let credentials = self.to.login();
        let Some(id) = self.id.clone() else {
            let whole = Body::from(std::mem::take(&mut self.buffer));
            let action = to.bucket.put_object(credentials, self.key);
            return to.send(action, Some(whole)).map(drop);
        };
        self.send_part()?;
        self.await_part()?;
        let action = to.bucket.complete_multipart_upload(
            credentials,
            self.key,
            &id,
            self.etags.iter().map(String::as_str),
        );
        let body = action.clone().body().map_err(unexpected)?.into_bytes();
        // This call can fail after it has sent the status 200.
        let answer = text(to.send(action, Some(body.into()))?)?;
        match answer.contains("<Error>") {
            true => Err(Error::other(reason(&answer))),
            false => Ok(()),
        }
    }
}

impl Write for Upload<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == self.part_bytes() && !bytes.is_empty() {
            self.send_part()?;
            self.buffer.reserve_exact(self.part_bytes());
        }
        let taken = bytes.len().min(self.part_bytes() - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn text(response: Response) -> io::Result<String> {
    io::read_to_string(response.take(MAX_DOCUMENT_BYTES))
}

/// The response with the namespace of AWS, which the parser requires. Other stores have another one, or none.
fn document(response: Response, root: &str) -> io::Result<String> {
    let text = text(response)?;
    let (_, content) = text
        .split_once(&format!("<{root}"))
        .and_then(|(_, rest)| rest.split_once('>'))
        .ok_or_else(|| unexpected(format!("it has no {root}")))?;
    Ok(format!(
        r#"<{root} xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{content}"#
    ))
}

fn unexpected(cause: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorKind::InvalidData,
        format!("unexpected response: {cause}"),
    )
}

fn refusal(response: Response) -> Error {
    let status = response.status();
    let kind = if status == StatusCode::NOT_FOUND {
        ErrorKind::NotFound
    } else {
        ErrorKind::Other
    };
    Error::new(
        kind,
        format!("{status}{}", reason(&text(response).unwrap_or_default())),
    )
}

/// The rest of an error document may quote the credentials.
fn reason(document: &str) -> String {
    let element = |name| {
        let (_, rest) = document.split_once(&format!("<{name}>"))?;
        Some(format!(": {:.300}", rest.split('<').next()?))
    };
    ["Code", "Message"]
        .into_iter()
        .filter_map(element)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufRead;

    /// Lists a bucket on a local server that answers with these pages.
    fn list(pages: Vec<String>) -> io::Result<Vec<String>> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        let url = Url::parse(&format!("http://{}", listener.local_addr()?)).unwrap();
        std::thread::spawn(move || {
            for page in pages {
                let (mut stream, _) = listener.accept().unwrap();
                let request = io::BufReader::new(&stream).lines().map_while(Result::ok);
                request.take_while(|line| !line.is_empty()).for_each(drop);
                write!(stream, "HTTP/1.0 200 OK\r\n\r\n{page}").unwrap();
            }
        });
        quorate_pki::install_provider();
        let bucket = Bucket {
            bucket: rusty_s3::Bucket::new(url, UrlStyle::Path, "b", "auto").unwrap(),
            prefix: String::new(),
            credentials: Credentials::new("key", "secret"),
            client: Client::builder().no_proxy().build().unwrap(),
        };
        bucket.list("c/")
    }

    #[test]
    fn a_list_is_read_in_any_namespace_and_only_whole() {
        const FILE: &str = "<IsTruncated>true</IsTruncated><Contents><Key>c/a.json</Key><Generation>1</Generation><LastModified>2026-01-01T00:00:00Z</LastModified><ETag>e</ETag><Size>1</Size></Contents>";
        for namespace in ["", " xmlns='http://doc.s3.amazonaws.com/2006-03-01'"] {
            let page = |content: &str| {
                format!(
                    "<?xml version='1.0'?><ListBucketResult{namespace}>{content}</ListBucketResult>"
                )
            };
            let first = page(&format!(
                "{FILE}<NextContinuationToken>t</NextContinuationToken>"
            ));
            let last = page("<CommonPrefixes><Prefix>c/artifacts/</Prefix></CommonPrefixes>");
            assert_eq!(list(vec![first, last]).unwrap(), ["a.json", "artifacts"]);
            for wrong in [page(FILE), "<html></html>".to_owned()] {
                assert_eq!(
                    list(vec![wrong]).unwrap_err().kind(),
                    ErrorKind::InvalidData
                );
            }
        }
    }
}
