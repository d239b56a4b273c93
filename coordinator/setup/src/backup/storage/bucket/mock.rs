//! An S3 server on loopback that is as strict as the strictest stores, and misbehaves on request.

use super::{Bucket, Limits};
use data_encoding::BASE64;
use md5::{Digest, Md5};
use quorate_spec::backups;
use quorate_spec::file::Secret;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub const PART_BYTES: usize = 100_000;

pub struct Request {
    pub method: String,
    pub path: String,
    pub query: BTreeMap<String, String>,
    pub headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

pub enum Conduct {
    Normal,
    Answer(u16, String),
    Silent,
    /// Sends this much of the body, and closes the connection.
    Cut(usize),
    /// Sends this much of the body, and leaves the connection open.
    Stall(usize),
    /// Pauses before each tenth of the body.
    Slow(Duration),
}

pub fn refuse(status: u16, code: &str) -> Conduct {
    let document =
        format!("<Error><Code>{code}</Code><AWSAccessKeyId>hunter2</AWSAccessKeyId></Error>");
    Conduct::Answer(status, document)
}

#[derive(Default)]
pub struct Content {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The parts of the unfinished upload.
    pub upload: Option<BTreeMap<usize, Vec<u8>>>,
    pub requests: usize,
}

pub struct Mock {
    address: SocketAddr,
    content: Arc<Mutex<Content>>,
}

type Script = dyn FnMut(&Request) -> Conduct + Send;

impl Mock {
    pub fn start(script: impl FnMut(&Request) -> Conduct + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Mock {
            address: listener.local_addr().unwrap(),
            content: Arc::default(),
        };
        let content = mock.content.clone();
        let script: Arc<Mutex<Script>> = Arc::new(Mutex::new(script));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (content, script) = (content.clone(), script.clone());
                std::thread::spawn(move || serve(&stream, &content, &script));
            }
        });
        mock
    }

    pub fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap()
    }

    /// The bucket `b` with the prefix `p/`. Both forms of its address lead to this server.
    pub fn bucket(&self, patience: Duration) -> Bucket {
        let settings = backups::Bucket {
            name: "b".to_owned(),
            prefix: "p/".to_owned(),
            endpoint: Some(format!("http://s3.test:{}", self.address.port())),
            region: "auto".to_owned(),
            access_key_id: "key".to_owned(),
            secret_access_key: Secret("secret".to_owned()),
            session_token: None,
            ca_pem: None,
        };
        let client = reqwest::Client::builder()
            .no_proxy()
            .resolve("s3.test", self.address)
            .resolve("b.s3.test", self.address);
        let limits = Limits {
            patience,
            part_bytes: PART_BYTES,
        };
        Bucket::with(&settings, client, limits).unwrap()
    }
}

fn serve(
    mut stream: &TcpStream,
    content: &Mutex<Content>,
    script: &Mutex<Script>,
) -> io::Result<()> {
    let request = receive(stream)?;
    content.lock().unwrap().requests += 1;
    let conduct = (*script.lock().unwrap())(&request);
    let (status, header, body) = if let Conduct::Answer(status, document) = &conduct {
        (*status, String::new(), document.clone().into_bytes())
    } else if let Conduct::Silent = conduct {
        return stream.read(&mut [0]).map(drop);
    } else {
        respond(request, &mut content.lock().unwrap())
    };
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} X\r\nConnection: close\r\nETag: \"e\"\r\nContent-Length: {length}\r\n{header}\r\n"
    );
    stream.write_all(head.as_bytes())?;
    match conduct {
        Conduct::Cut(count) => stream.write_all(&body[..count.min(length)]),
        Conduct::Stall(count) => {
            stream.write_all(&body[..count])?;
            stream.read(&mut [0]).map(drop)
        }
        Conduct::Slow(pause) => body.chunks(length.div_ceil(10)).try_for_each(|chunk| {
            std::thread::sleep(pause);
            stream.write_all(chunk)
        }),
        Conduct::Normal | Conduct::Answer(..) | Conduct::Silent => stream.write_all(&body),
    }
}

fn receive(stream: &TcpStream) -> io::Result<Request> {
    let mut reader = BufReader::new(stream);
    let lines = (&mut reader).lines().map_while(Result::ok);
    let lines = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let (first, headers) = lines.split_first().ok_or(io::ErrorKind::UnexpectedEof)?;
    let words = Vec::from_iter(first.split(' '));
    let url = reqwest::Url::parse(&format!("http://s3.test{}", words[1])).unwrap();
    let headers = headers.iter().filter_map(|it| it.split_once(": "));
    let headers =
        BTreeMap::from_iter(headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())));
    let length = headers
        .get("content-length")
        .map_or(0, |it| it.parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok(Request {
        method: words[0].to_owned(),
        path: url.path().to_owned(),
        query: url.query_pairs().into_owned().collect(),
        headers,
        body,
    })
}

/// Returns the status, a header's line and the body.
fn respond(request: Request, content: &mut Content) -> (u16, String, Vec<u8>) {
    let Request {
        method,
        path,
        query,
        headers,
        body,
    } = request;
    let plain = |status, document: &str| (status, String::new(), Vec::from(document));
    let key = match headers["host"].starts_with("b.") {
        true => &path[1..],
        false => path["/b".len()..].trim_start_matches('/'),
    };
    let signature = &headers["authorization"];
    let has_digest = headers.get("content-md5") == Some(&BASE64.encode(&Md5::digest(&body)))
        && signature.contains("content-md5");
    if !signature.contains("Credential=key/") || method == "PUT" && !has_digest {
        return plain(400, "");
    }
    match (method.as_str(), query.keys().next().map(String::as_str)) {
        ("GET", Some(_)) => plain(200, &listing(content, &query)),
        ("GET", None) => {
            let Some(object) = content.objects.get(key) else {
                return plain(404, "");
            };
            let Some(range) = headers.get("range") else {
                return (200, String::new(), object.clone());
            };
            let start: usize = range.split(['=', '-']).nth(1).unwrap().parse().unwrap();
            let size = object.len();
            let header = format!("Content-Range: bytes {start}-{}/{size}\r\n", size - 1);
            (206, header, object[start..].to_vec())
        }
        ("PUT", None) => {
            content.objects.insert(key.to_owned(), body);
            plain(200, "")
        }
        ("DELETE", None) => plain(content.objects.remove(key).map_or(404, |_| 204), ""),
        ("POST", Some("uploads")) => {
            content.upload = Some(BTreeMap::new());
            plain(
                200,
                "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>",
            )
        }
        ("PUT", Some("partNumber")) => {
            let parts = content.upload.get_or_insert_default();
            parts.insert(query["partNumber"].parse().unwrap(), body);
            plain(200, "")
        }
        ("POST", Some("uploadId")) => {
            let parts = Vec::from_iter(content.upload.take().unwrap().into_values());
            if parts.iter().rev().skip(1).any(|it| it.len() != PART_BYTES) {
                return plain(400, "");
            }
            content.objects.insert(key.to_owned(), parts.concat());
            plain(
                200,
                "<CompleteMultipartUploadResult><ETag>e</ETag></CompleteMultipartUploadResult>",
            )
        }
        ("DELETE", Some("uploadId")) => plain(content.upload.take().map_or(404, |_| 204), ""),
        _ => plain(501, ""),
    }
}

/// Each page has one name, and the namespace of Google Cloud Storage.
fn listing(content: &Content, query: &BTreeMap<String, String>) -> String {
    let prefix = &query["prefix"];
    let names = content
        .objects
        .keys()
        .filter_map(|it| it.strip_prefix(prefix));
    let mut names = names.filter_map(|it| it.split_inclusive('/').next());
    let after = query.get("continuation-token").map_or("", String::as_str);
    let page = names.find(|it| *it > after).map(|name| {
        let item = match name.ends_with('/') {
            true => format!("<CommonPrefixes><Prefix>{prefix}{name}</Prefix></CommonPrefixes>"),
            false => format!("<Contents><Key>{prefix}{name}</Key><Generation>1</Generation><LastModified>2026-01-01T00:00:00Z</LastModified><Size>1</Size></Contents>"),
        };
        format!("<IsTruncated>true</IsTruncated><NextContinuationToken>{name}</NextContinuationToken>{item}")
    });
    let page = page.unwrap_or_default();
    format!(
        "<?xml version='1.0'?><ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'>{page}</ListBucketResult>"
    )
}
