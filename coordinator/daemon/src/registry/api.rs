//! The endpoints of the distribution specification.

use super::refusal::Refusal;
use super::repository::{MAX_MANIFEST_BYTES, Repository, document};
use super::staging::{Received, Staging};
use crate::coordinators::Coordinators;
use axum::body::Body;
use http::header::{self, HeaderName};
use http::request::Parts;
use http::response::Builder;
use http::{Method, Response, StatusCode};
use quorate_access::auth::TokenRecord;
use quorate_artifacts::oci::{self, Blob};
use quorate_proto::token::is_pin;
use quorate_spec::images::{is_repository, is_tag};
use std::collections::BTreeSet;
use std::io::{Seek, SeekFrom};
use tokio::io::AsyncReadExt;
use tokio_util::io::ReaderStream;
use ulid::Ulid;

const DIGEST: &str = "docker-content-digest";
const CHUNK_BYTES: usize = 256 * 1024;

type Answer = Result<Response<Body>, Refusal>;

#[derive(Clone, Copy)]
enum Endpoint {
    Uploads,
    Blobs,
    Manifests,
    Tags,
}

const ENDPOINTS: [(&str, Endpoint); 4] = [
    ("/blobs/uploads", Endpoint::Uploads),
    ("/blobs", Endpoint::Blobs),
    ("/manifests", Endpoint::Manifests),
    ("/tags", Endpoint::Tags),
];

#[derive(Default, serde::Deserialize)]
struct Query {
    digest: Option<String>,
    n: Option<usize>,
    last: Option<String>,
}

pub fn answer(
    coordinators: &Coordinators,
    staging: &Staging,
    token: &TokenRecord,
    head: &Parts,
    body: &mut Received,
) -> Answer {
    let path = head
        .uri
        .path()
        .strip_prefix("/v2/")
        .unwrap_or_default()
        .replace("%3A", ":");
    if path.is_empty() {
        return finish(Response::builder(), "{}");
    }
    // A 404 also tells clients to keep their own list of referrers.
    let (start, reference) = path.rsplit_once('/').ok_or(Refusal::NoManifest)?;
    let found = ENDPOINTS
        .iter()
        .find_map(|(suffix, endpoint)| Some((start.strip_suffix(suffix)?, *endpoint)));
    let (name, endpoint) = found.ok_or(Refusal::NoManifest)?;
    if !is_repository(name) {
        return Err(Refusal::Name);
    }
    if !format!("{name}/").starts_with(&format!("{}/", token.push)) {
        // The answer to a HEAD has no message, so the client is to go on to a request whose answer has.
        return Err(if head.method == Method::HEAD {
            Refusal::NoBlob
        } else {
            Refusal::OutsidePrefix(token.push.clone())
        });
    }
    let repository = Repository {
        coordinators,
        staging,
        token,
        name,
    };
    let query: Query =
        serde_urlencoded::from_str(head.uri.query().unwrap_or_default()).unwrap_or_default();
    match (endpoint, &head.method) {
        (Endpoint::Uploads, _) => upload(&repository, reference, query.digest, head, body),
        (Endpoint::Blobs, &Method::GET | &Method::HEAD) => blob(
            repository.blob(reference)?.ok_or(Refusal::NoBlob)?,
            reference,
            text(head, header::RANGE),
        ),
        (Endpoint::Manifests, _) if reference.is_empty() => Err(Refusal::Name),
        (Endpoint::Manifests, &Method::GET | &Method::HEAD) => {
            let manifest = repository.manifest(reference)?;
            let response = Response::builder()
                .header(header::CONTENT_TYPE, oci::media_type(&manifest.json))
                .header(header::CONTENT_LENGTH, manifest.bytes.len());
            finish(response.header(DIGEST, manifest.digest), manifest.bytes)
        }
        (Endpoint::Manifests, &Method::PUT) => put_manifest(&repository, reference, body),
        (Endpoint::Manifests, &Method::DELETE) => {
            repository.delete(reference)?;
            finish(Response::builder().status(StatusCode::ACCEPTED), ())
        }
        (Endpoint::Tags, &Method::GET) => {
            let all = BTreeSet::from_iter(
                repository
                    .pushes()?
                    .into_iter()
                    .map(|(_, pushed)| pushed.tag),
            );
            let last = query.last.unwrap_or_default();
            let mut later = all.iter().filter(|tag| **tag > last);
            let tags = Vec::from_iter(later.by_ref().take(query.n.unwrap_or(usize::MAX)));
            let mut response = Response::builder().header(header::CONTENT_TYPE, "application/json");
            if let Some(last) = later.next().and(tags.last()) {
                response = response.header(
                    header::LINK,
                    format!(
                        r#"</v2/{name}/tags/list?n={}&last={last}>; rel="next""#,
                        tags.len()
                    ),
                );
            }
            finish(
                response,
                serde_json::json!({"name": name, "tags": tags}).to_string(),
            )
        }
        (Endpoint::Blobs | Endpoint::Manifests | Endpoint::Tags, _) => Err(Refusal::Unsupported),
    }
}

/// The request owns the upload while it runs, so any failure deletes it. A request to mount a blob opens an ordinary upload.
fn upload(
    repository: &Repository<'_>,
    id: &str,
    digest: Option<String>,
    head: &Parts,
    body: &mut Received,
) -> Answer {
    let Repository { staging, name, .. } = repository;
    let (id, mut upload) = match head.method {
        Method::POST => (Ulid::generate().to_string(), staging.begin(0)?),
        _ if is_pin(id) => return Err(Refusal::NoUpload),
        _ => (
            id.to_owned(),
            staging.take(name, id).ok_or(Refusal::NoUpload)?,
        ),
    };
    let start =
        text(head, header::CONTENT_RANGE).map(|range| range.split('-').next()?.parse::<u64>().ok());
    let status = match head.method {
        Method::DELETE => return finish(Response::builder().status(StatusCode::NO_CONTENT), ()),
        Method::GET | Method::HEAD => StatusCode::NO_CONTENT,
        _ if start.is_some_and(|start| start != Some(upload.size)) => {
            StatusCode::RANGE_NOT_SATISFIABLE
        }
        _ => {
            staging.append(name, &mut upload, body)?;
            if digest.is_some() || head.method == Method::PUT {
                let digest = verified(&digest.unwrap_or_default(), upload.digest())?;
                staging.put(name, &digest, upload)?;
                return created(&format!("{name}/blobs"), &digest);
            }
            StatusCode::ACCEPTED
        }
    };
    let response = Response::builder()
        .status(status)
        .header(header::LOCATION, format!("/v2/{name}/blobs/uploads/{id}"))
        .header(
            header::RANGE,
            format!("0-{}", upload.size.saturating_sub(1)),
        );
    staging.put(name, &id, upload)?;
    finish(response, ())
}

fn put_manifest(repository: &Repository<'_>, reference: &str, body: &mut Received) -> Answer {
    let mut bytes = Vec::new();
    for chunk in body {
        bytes.extend_from_slice(&chunk?);
        if bytes.len() as u64 > MAX_MANIFEST_BYTES {
            return Err(Refusal::TooLarge(MAX_MANIFEST_BYTES));
        }
    }
    let manifest = document(bytes)?;
    let (tag, digest) = match reference.contains(':') {
        true => ("", verified(reference, manifest.digest.clone())?),
        false if is_tag(reference) => (reference, manifest.digest.clone()),
        false => return Err(Refusal::Name),
    };
    repository.publish(tag, manifest)?;
    created(&format!("{}/manifests", repository.name), &digest)
}

fn blob(blob: Blob, digest: &str, range: Option<&str>) -> Answer {
    let size = blob.limit();
    let mut file = blob.into_inner();
    let mut response = Response::builder()
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(DIGEST, digest);
    let mut length = size;
    if let Some(range) = range {
        let (first, last) = byte_range(range, size).ok_or(Refusal::Range(size))?;
        file.seek(SeekFrom::Current(first as i64))?;
        length = last - first + 1;
        response = response.status(StatusCode::PARTIAL_CONTENT).header(
            header::CONTENT_RANGE,
            format!("bytes {first}-{last}/{size}"),
        );
    }
    let content =
        ReaderStream::with_capacity(tokio::fs::File::from_std(file).take(length), CHUNK_BYTES);
    finish(
        response.header(header::CONTENT_LENGTH, length),
        Body::from_stream(content),
    )
}

/// The first and the last byte that a Range header asks for.
fn byte_range(range: &str, size: u64) -> Option<(u64, u64)> {
    let end = size.checked_sub(1)?;
    let (first, last) = match range.strip_prefix("bytes=")?.split_once('-')? {
        ("", count) => (size.saturating_sub(count.parse().ok()?), end),
        (first, "") => (first.parse().ok()?, end),
        (first, last) => (first.parse().ok()?, end.min(last.parse().ok()?)),
    };
    (first <= last).then_some((first, last))
}

fn verified(declared: &str, actual: String) -> Result<String, Refusal> {
    match is_pin(declared) {
        true if declared == actual => Ok(actual),
        true => Err(Refusal::Digest {
            declared: declared.to_owned(),
            actual,
        }),
        false => Err(Refusal::DigestForm),
    }
}

fn text(head: &Parts, name: HeaderName) -> Option<&str> {
    head.headers.get(name)?.to_str().ok()
}

fn created(collection: &str, digest: &str) -> Answer {
    let response = Response::builder()
        .status(StatusCode::CREATED)
        .header(DIGEST, digest);
    finish(
        response.header(header::LOCATION, format!("/v2/{collection}/{digest}")),
        (),
    )
}

fn finish(response: Builder, body: impl Into<Body>) -> Answer {
    Ok(response.body(body.into()).map_err(std::io::Error::other)?)
}
