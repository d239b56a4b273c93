//! Sends the requests of `object_store`. It signs them, tells the [`Watch`] of their progress, and says which failures are worth a retry.

use super::refusal::{Refusal, element, unexpected};
use super::watch::Watch;
use bytes::Bytes;
use data_encoding::BASE64;
use http::header::{CONTENT_LENGTH, HeaderValue};
use http::{Method, Response};
use http_body_util::BodyExt;
use md5::{Digest, Md5};
use object_store::ClientOptions;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use reqwest::{Body, Client, Url};
use std::fmt;
use std::io::{self, Error, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

const MAX_DOCUMENT_BYTES: usize = 16 << 20;
/// An endpoint that has never answered is probably wrong, and its user is waiting to hear that.
const MAX_RETRIES_BEFORE_CONTACT: usize = 2;

#[derive(Clone)]
pub struct Transport(Arc<Shared>);

struct Shared {
    client: Client,
    credential: AwsCredential,
    region: String,
    has_answered: AtomicBool,
    failed_connections: AtomicUsize,
}

impl Transport {
    pub fn new(client: Client, credential: AwsCredential, region: &str) -> Self {
        Transport(Arc::new(Shared {
            client,
            credential,
            region: region.to_owned(),
            has_answered: AtomicBool::new(false),
            failed_connections: AtomicUsize::new(0),
        }))
    }

    async fn send(&self, request: HttpRequest, watch: &Watch) -> io::Result<HttpResponse> {
        let is_get = request.method() == Method::GET;
        let is_listing = is_get && request.uri().query().is_some();
        let request = self.prepare(request, watch).await?;
        let response = self.0.client.execute(request).await.map_err(broken)?;
        self.0.has_answered.store(true, Relaxed);
        let (head, mut body) = Response::<Body>::from(response).into_parts();
        if is_get && !is_listing && head.status.is_success() {
            let body = body.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error));
            return Ok(Response::from_parts(head, HttpResponseBody::new(body)));
        }

        let mut document = Vec::new();
        while let Some(frame) = body.frame().await {
            document.extend_from_slice(&frame.map_err(broken)?.into_data().unwrap_or_default());
            if document.len() > MAX_DOCUMENT_BYTES {
                return Err(unexpected("it is too long"));
            }
            if head.status.is_success() {
                watch.note_progress();
            }
        }
        let text = String::from_utf8_lossy(&document);
        // The completion of an upload can fail after it has sent the status 200.
        if !head.status.is_success() || text.contains("<Error>") {
            return Err(Refusal::new(head.status, &text).into());
        }
        if is_listing {
            check_listing(&text)?;
        }
        Ok(Response::from_parts(head, document.into()))
    }

    /// `object_store` cannot add Content-MD5, the only checksum that every store knows. A bucket with object lock requires it.
    async fn prepare(
        &self,
        mut request: HttpRequest,
        watch: &Watch,
    ) -> io::Result<reqwest::Request> {
        let mut chunks = Vec::<Bytes>::new();
        while let Some(frame) = request.body_mut().frame().await {
            chunks.extend(frame.map_err(Error::other)?.into_data());
        }
        let length: usize = chunks.iter().map(Bytes::len).sum();
        if [Method::PUT, Method::POST].contains(request.method()) {
            let digest = chunks.iter().fold(Md5::new(), Md5::chain_update).finalize();
            let digest = HeaderValue::try_from(BASE64.encode(&digest)).map_err(Error::other)?;
            request.headers_mut().insert("content-md5", digest);
            // Some stores require the length of an empty body too.
            request.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        AwsAuthorizer::new(&self.0.credential, "s3", &self.0.region)
            .with_sign_payload(false)
            .try_authorize(&mut request, None)
            .map_err(Error::other)?;

        let (head, _) = request.into_parts();
        let url = Url::parse(&head.uri.to_string()).map_err(Error::other)?;
        let mut request = reqwest::Request::new(head.method, url);
        *request.headers_mut() = head.headers;
        if length > 0 {
            let watch = watch.clone();
            let taken = chunks.into_iter().inspect(move |_| watch.note_progress());
            let stream = tokio_stream::iter(taken.map(Ok::<_, Error>));
            *request.body_mut() = Some(Body::wrap_stream(stream));
        }
        Ok(request)
    }

    fn may_pass(&self, error: &Error) -> bool {
        if let Some(refusal) = Refusal::of(error) {
            return refusal.may_pass();
        }
        error.kind() == ErrorKind::NotConnected
            && (self.0.has_answered.load(Relaxed)
                || self.0.failed_connections.fetch_add(1, Relaxed) < MAX_RETRIES_BEFORE_CONTACT)
    }
}

fn broken(error: reqwest::Error) -> Error {
    Error::new(ErrorKind::NotConnected, error.without_url())
}

/// `object_store` takes any XML for an empty list. A part of the list would hide the newest backups, and the artifacts that they need.
fn check_listing(document: &str) -> io::Result<()> {
    if !document.contains("<ListBucketResult") {
        return Err(unexpected("it has no ListBucketResult"));
    }
    let is_truncated = element(document, "IsTruncated") == Some("true");
    match is_truncated && element(document, "NextContinuationToken").is_none_or(str::is_empty) {
        true => Err(unexpected(
            "the list is incomplete and has no continuation token",
        )),
        false => Ok(()),
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let Some(watch) = Watch::current() else {
            let error = Error::other("the request has no time limit");
            return Err(HttpError::new(HttpErrorKind::InvalidRequest, error));
        };
        watch.note_attempt();
        let error = match self.send(request, &watch).await {
            Ok(response) => {
                watch.note_outcome(None);
                return Ok(response);
            }
            Err(error) => error,
        };
        // `object_store` repeats a request after the first kind, and never after the second. All of these requests are safe to repeat.
        let kind = match self.may_pass(&error) {
            true => HttpErrorKind::Request,
            false => HttpErrorKind::Unknown,
        };
        let summary = Error::other(error.to_string());
        watch.note_outcome(Some(error));
        Err(HttpError::new(kind, summary))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}
