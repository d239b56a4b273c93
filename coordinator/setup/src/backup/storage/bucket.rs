//! An S3 bucket, through `object_store`. It uses only the credentials that it is given, and follows no redirect.

mod download;
#[cfg(test)]
mod mock;
mod refusal;
#[cfg(test)]
mod tests;
mod transport;
mod upload;
mod watch;

use super::{Fill, Object};
use download::Download;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{BackoffConfig, ObjectStoreExt, RetryConfig, StaticCredentialProvider};
use quorate_spec::backups;
use refusal::Refusal;
use reqwest::{Certificate, Client, ClientBuilder, Url, redirect};
use std::io::{self, Error, ErrorKind, Read};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use transport::Transport;
use upload::Upload;
use watch::Watch;

const LIMITS: Limits = Limits {
    // An upload takes a quarter more to clean up.
    patience: Duration::from_secs(76),
    // S3 allows 10,000 parts, so a file can have 488 GiB. Cloudflare R2 requires that all but the last have one size.
    part_bytes: 50 << 20,
};
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RETRIES: usize = 10;
const MAX_PAGES: usize = 1_000;

#[derive(Clone, Copy)]
struct Limits {
    /// The time that a request may spend without progress, over all of its attempts.
    patience: Duration,
    part_bytes: usize,
}

pub struct Bucket {
    prefix: String,
    limits: Limits,
    usual: AmazonS3,
    /// The bucket as a host name below a custom endpoint, which some stores require.
    virtual_hosted: Option<AmazonS3>,
    chosen: OnceLock<AmazonS3>,
}

impl Bucket {
    pub fn new(settings: &backups::Bucket) -> io::Result<Self> {
        Self::with(settings, Client::builder(), LIMITS)
    }

    fn with(settings: &backups::Bucket, client: ClientBuilder, limits: Limits) -> io::Result<Self> {
        let client = http_client(settings, client)?;
        let at = |address: String| store(settings, address, client.clone(), limits.patience);
        let (usual, virtual_hosted) = addresses(settings)?;
        Ok(Bucket {
            prefix: settings.prefix.clone(),
            limits,
            usual: at(usual)?,
            virtual_hosted: virtual_hosted.map(at).transpose()?,
            chosen: OnceLock::new(),
        })
    }

    pub fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let (files, folders) = self.entries(folder)?;
        Ok(files
            .into_iter()
            .map(|file| file.name)
            .chain(folders)
            .collect())
    }

    pub fn objects(&self, folder: &str) -> io::Result<Vec<Object>> {
        Ok(self.entries(folder)?.0)
    }

    /// The files, and the names of the directories.
    fn entries(&self, folder: &str) -> io::Result<(Vec<Object>, Vec<String>)> {
        let store = self.store()?;
        let folder = format!("{}{folder}", self.prefix);
        let name = |key: &Path| Some(key.as_ref().strip_prefix(&folder)?.to_owned());
        let (mut files, mut folders) = (Vec::new(), Vec::new());
        let mut options = PaginatedListOptions::default();
        for _ in 0..MAX_PAGES {
            let page = self.page(store, &folder, options.clone())?;
            files.extend(page.result.objects.iter().filter_map(|it| {
                Some(Object {
                    name: name(&it.location)?,
                    bytes: it.size,
                    modified_ms: it.last_modified.timestamp_millis(),
                })
            }));
            folders.extend(page.result.common_prefixes.iter().filter_map(name));
            options.page_token = page.page_token.filter(|it| !it.is_empty());
            if options.page_token.is_none() {
                return Ok((files, folders));
            }
        }
        Err(Error::other("it has too many objects"))
    }

    pub fn get_range(&self, name: &str, range: Range<u64>) -> io::Result<Vec<u8>> {
        let (store, key) = (self.store()?, self.key(name)?);
        let mut content = Vec::new();
        match Download::start(
            store.clone(),
            key.clone(),
            Some(range.clone()),
            self.limits.patience,
        ) {
            Ok(mut download) => download.read_to_end(&mut content).map(|_| content),
            Err(error) if [ErrorKind::NotFound, ErrorKind::TimedOut].contains(&error.kind()) => {
                Err(error)
            }
            // A store refuses a range that begins behind the object's end.
            Err(error) => match Watch::new(self.limits.patience).block_on(store.head(&key)) {
                Ok(object) if object.size <= range.start => Ok(content),
                Ok(_) | Err(_) => Err(error),
            },
        }
    }

    pub fn get(&self, name: &str) -> io::Result<impl Read + Send + use<>> {
        Download::start(
            self.store()?.clone(),
            self.key(name)?,
            None,
            self.limits.patience,
        )
    }

    pub fn delete(&self, name: &str) -> io::Result<()> {
        Watch::new(self.limits.patience).block_on(self.store()?.delete(&self.key(name)?))
    }

    pub fn put(&self, name: &str, fill: Fill<'_>) -> io::Result<()> {
        let mut upload = Upload::new(self.store()?.clone(), self.key(name)?, self.limits);
        let done = fill(&mut upload).and_then(|()| upload.finish());
        done.inspect_err(|_| upload.abort())
    }

    fn key(&self, name: &str) -> io::Result<Path> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(Error::other)
    }

    fn page(
        &self,
        store: &AmazonS3,
        folder: &str,
        mut options: PaginatedListOptions,
    ) -> io::Result<PaginatedListResult> {
        options.delimiter = Some("/".into());
        Watch::new(self.limits.patience).block_on(store.list_paginated(Some(folder), options))
    }

    /// Finds the form of address that the store accepts.
    fn store(&self) -> io::Result<&AmazonS3> {
        let Some(virtual_hosted) = &self.virtual_hosted else {
            return Ok(&self.usual);
        };
        if let Some(chosen) = self.chosen.get() {
            return Ok(chosen);
        }
        let store = self.choose(virtual_hosted)?;
        Ok(self.chosen.get_or_init(|| store.clone()))
    }

    /// Only a listing can tell safely, because a store that ignores the host name takes the first part of a key for the bucket.
    fn choose<'a>(&'a self, virtual_hosted: &'a AmazonS3) -> io::Result<&'a AmazonS3> {
        let options = PaginatedListOptions {
            max_keys: Some(1),
            ..PaginatedListOptions::default()
        };
        let Err(first) = self.page(&self.usual, &self.prefix, options.clone()) else {
            return Ok(&self.usual);
        };
        let Some(refusal) = Refusal::of(&first).filter(|it| it.may_concern_the_address()) else {
            return Err(first);
        };
        let Err(second) = self.page(virtual_hosted, &self.prefix, options) else {
            return Ok(virtual_hosted);
        };
        if refusal.is_by_policy() && second.kind() != ErrorKind::TimedOut {
            // The key may be allowed to list only a cluster's own directory.
            return Ok(&self.usual);
        }
        Err(match Refusal::of(&second) {
            Some(second) => Error::other(format!(
                "{first}; with the bucket in the host name: {second}"
            )),
            None => first,
        })
    }
}

/// The bucket's usual address, and its virtual-hosted one if that is another.
fn addresses(settings: &backups::Bucket) -> io::Result<(String, Option<String>)> {
    let backups::Bucket { name, region, .. } = settings;
    let Some(endpoint) = &settings.endpoint else {
        // A wildcard certificate does not cover a name with dots.
        let address = match name.contains('.') {
            true => format!("https://s3.{region}.amazonaws.com/{name}"),
            false => format!("https://{name}.s3.{region}.amazonaws.com"),
        };
        return Ok((address, None));
    };
    let url = Url::parse(endpoint).map_err(Error::other)?;
    let endpoint = url.as_str().trim_end_matches('/');
    let virtual_hosted = url
        .domain()
        .map(|_| endpoint.replacen("://", &format!("://{name}."), 1));
    Ok((format!("{endpoint}/{name}"), virtual_hosted))
}

/// It takes its proxy from `HTTPS_PROXY`.
fn http_client(settings: &backups::Bucket, client: ClientBuilder) -> io::Result<Client> {
    quorate_pki::install_provider();
    let mut client = client
        // HTTP/2 would hide the progress of a part behind its own buffers.
        .http1_only()
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(redirect::Policy::none());
    let endpoint = settings.endpoint.as_deref().unwrap_or_default();
    if settings.ca_pem.is_some() || endpoint.starts_with("http://") {
        let pem = settings.ca_pem.as_deref().unwrap_or_default();
        let cas = Certificate::from_pem_bundle(pem.as_bytes()).map_err(Error::other)?;
        client = client.tls_certs_only(cas);
    }
    client.build().map_err(Error::other)
}

fn store(
    settings: &backups::Bucket,
    address: String,
    client: Client,
    patience: Duration,
) -> io::Result<AmazonS3> {
    let credential = || AwsCredential {
        key_id: settings.access_key_id.clone(),
        secret_key: settings.secret_access_key.0.clone(),
        token: settings.session_token.as_ref().map(|it| it.0.clone()),
    };
    let retry = RetryConfig {
        backoff: BackoffConfig {
            init_backoff: patience / 150,
            max_backoff: patience / 8,
            base: 3.0,
        },
        max_retries: MAX_RETRIES,
        // It would count the time of a slow transfer too, which the watch does not.
        retry_timeout: Duration::MAX,
    };
    let builder = AmazonS3Builder::new()
        .with_bucket_name(&settings.name)
        // With this style, the endpoint is taken as the bucket's whole address.
        .with_virtual_hosted_style_request(true)
        .with_endpoint(address)
        // The transport signs. Without credentials, the builder would still prepare to ask a metadata service.
        .with_credentials(Arc::new(StaticCredentialProvider::new(credential())))
        .with_skip_signature(true)
        .with_http_connector(Transport::new(client, credential(), &settings.region))
        // Google Cloud Storage lacks DeleteObjects.
        .with_disable_bulk_delete(true)
        .with_retry(retry);
    builder.build().map_err(Error::other)
}
