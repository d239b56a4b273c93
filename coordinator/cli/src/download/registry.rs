//! Reads manifests and blobs from OCI registries, with the mirrors, CAs and credentials of the cluster file.

use super::cache::{Body, CONNECT_TIMEOUT, Cache, READ_TIMEOUT, failed};
use super::logins;
use oci_client::client::{
    BlobResponse, Certificate, CertificateEncoding, ClientConfig, ClientProtocol,
};
use oci_client::errors::OciDistributionError;
use oci_client::manifest::{
    IMAGE_MANIFEST_LIST_MEDIA_TYPE, IMAGE_MANIFEST_MEDIA_TYPE, OCI_IMAGE_INDEX_MEDIA_TYPE,
    OCI_IMAGE_MEDIA_TYPE,
};
use oci_client::secrets::RegistryAuth;
use oci_client::{Client, Reference};
use quorate_artifacts::oci::Document;
use quorate_proto::v1::{PlanRequest, Problem, Registry};
use quorate_spec::{access, file, split_url};
use quorate_text::error_chain;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;

const MEDIA_TYPES: [&str; 4] = [
    OCI_IMAGE_INDEX_MEDIA_TYPE,
    IMAGE_MANIFEST_LIST_MEDIA_TYPE,
    OCI_IMAGE_MEDIA_TYPE,
    IMAGE_MANIFEST_MEDIA_TYPE,
];

pub struct Registries<'a> {
    pub cache: &'a Cache<'a>,
    settings: BTreeMap<String, Registry>,
    /// The mirrors that cannot be reached from this machine, with the reason. They may be inside the air gap.
    unreachable: RefCell<BTreeMap<String, String>>,
}

/// A repository on one server.
pub struct Repository<'a> {
    cache: &'a Cache<'a>,
    client: Client,
    reference: Reference,
    auth: RegistryAuth,
    name: String,
}

impl<'a> Registries<'a> {
    /// With the settings of the cluster file. If those are invalid, that is reported when the file is resolved.
    pub fn new(cache: &'a Cache<'a>, request: &PlanRequest) -> Self {
        let file = file::parse(&request.file).ok();
        let access = file.and_then(|file| access::resolve(&file, &request.attachments).ok());
        Registries {
            cache,
            settings: access.unwrap_or_default().registries,
            unreachable: RefCell::default(),
        }
    }

    /// Tries the mirrors and then the registry itself, as containerd does. `name` is fully qualified.
    pub async fn find(&self, name: &str) -> Result<(Repository<'a>, Document), Problem> {
        let wanted: Reference = name
            .parse()
            .map_err(|error| failed(name, error_chain(&error)))?;
        let mirrors = self
            .settings
            .get(wanted.registry())
            .map(|it| it.mirrors.clone());
        let mut errors = Vec::new();
        let mut is_refused = false;
        for server in mirrors
            .into_iter()
            .flatten()
            .chain([format!("https://{}", wanted.registry())])
        {
            if let Some(reason) = self.unreachable.borrow().get(&server) {
                errors.push(reason.clone());
                continue;
            }
            let repository = self.repository(&server, &wanted, name)?;
            let error = match repository.document(&repository.reference).await {
                Ok(document) => return Ok((repository, document)),
                Err(error) => error,
            };
            let reason = format!("{server}: {}", error_chain(&error));
            if matches!(&error, OciDistributionError::RequestError(it) if it.is_connect()) {
                self.unreachable.borrow_mut().insert(server, reason.clone());
            }
            is_refused |= matches!(
                error,
                OciDistributionError::UnauthorizedError { .. }
                    | OciDistributionError::AuthenticationFailure(_)
            );
            errors.push(reason);
        }
        let problem = failed(name, errors.join("\n"));
        Err(match is_refused {
            true => problem.next(format!(
                "check the name; if it is private, put a login for {} into `registries` in the cluster file, or run `helm registry login` or `docker login` as this user, without a credential helper",
                wanted.registry()
            )),
            false => problem,
        })
    }

    fn repository(
        &self,
        server: &str,
        wanted: &Reference,
        name: &str,
    ) -> Result<Repository<'a>, Problem> {
        let (host, prefix) = split_url(server).unwrap_or_default();
        let settings = self.settings.get(host).cloned().unwrap_or_default();
        let end = "-----END CERTIFICATE-----";
        let certificates = settings
            .ca_pem
            .split_inclusive(end)
            .filter(|it| it.ends_with(end));
        let config = ClientConfig {
            protocol: if server.starts_with("http://") {
                ClientProtocol::Http
            } else {
                ClientProtocol::Https
            },
            extra_root_certificates: certificates
                .map(|it| Certificate {
                    encoding: CertificateEncoding::Pem,
                    data: it.into(),
                })
                .collect(),
            connect_timeout: Some(CONNECT_TIMEOUT),
            read_timeout: Some(READ_TIMEOUT),
            ..ClientConfig::default()
        };
        let prefix = prefix
            .strip_prefix("/v2")
            .filter(|it| it.is_empty() || it.starts_with('/'))
            .unwrap_or(prefix);
        let path = format!("{prefix}/{}", wanted.repository())
            .trim_start_matches('/')
            .to_owned();
        Ok(Repository {
            cache: self.cache,
            client: Client::try_from(config).map_err(|error| failed(name, error_chain(&error)))?,
            reference: match wanted.digest() {
                Some(digest) => Reference::with_digest(host.to_owned(), path, digest.to_owned()),
                None => Reference::with_tag(
                    host.to_owned(),
                    path,
                    wanted.tag().unwrap_or("latest").to_owned(),
                ),
            },
            auth: match settings.username.is_empty() {
                true => logins::stored(host).unwrap_or(RegistryAuth::Anonymous),
                false => RegistryAuth::Basic(settings.username, settings.password),
            },
            name: name.to_owned(),
        })
    }
}

impl Repository<'_> {
    /// The client verifies the content against a digest in the reference.
    async fn document(&self, reference: &Reference) -> Result<Document, OciDistributionError> {
        let (bytes, _) = self
            .client
            .pull_manifest_raw(reference, &self.auth, &MEDIA_TYPES)
            .await?;
        Ok(Document {
            digest: format!("sha256:{}", hex::encode(Sha256::digest(&bytes))),
            json: serde_json::from_slice(&bytes)?,
            bytes,
        })
    }

    /// The manifest that an entry of an index describes.
    pub async fn manifest(&self, descriptor: &Value) -> Result<Document, Problem> {
        let reference = self
            .reference
            .clone_with_digest(digest(descriptor).to_owned());
        self.document(&reference)
            .await
            .map_err(|error| failed(&self.name, error_chain(&error)))
    }

    pub async fn blob(&self, descriptor: &Value) -> Result<PathBuf, Problem> {
        let client = &self.client;
        let digest = digest(descriptor);
        let open = async |offset| {
            let response = match offset {
                0 => client
                    .pull_blob_stream(&self.reference, digest)
                    .await
                    .map(BlobResponse::Full),
                _ => {
                    client
                        .pull_blob_stream_partial(&self.reference, digest, offset, None)
                        .await
                }
            };
            let response = response.map_err(|error| error_chain(&error))?;
            let is_partial = matches!(response, BlobResponse::Partial(_));
            let (BlobResponse::Full(stream) | BlobResponse::Partial(stream)) = response;
            Ok(Body {
                is_partial,
                length: stream.content_length,
                chunks: Box::pin(stream),
            })
        };
        self.cache.file(&self.name, digest, open).await
    }
}

pub fn digest(descriptor: &Value) -> &str {
    descriptor["digest"].as_str().unwrap_or_default()
}
