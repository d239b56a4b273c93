//! Lets `imagePullPolicy: Always` succeed for an imported image when no registry provides it.
//!
//! containerd downloads no content that it has, so a pull needs only the digest of a name. The agent tells it on loopback, and serves no
//! content. It uses TLS, so that no other process can take over the port and choose what a name means.

use crate::containerd::config::FALLBACK_HOSTS;
use crate::containerd::cri::Cri;
use crate::containerd::hosts_file::{self, Hosts, Position};
use crate::containerd::images::ImageDigests;
use crate::containerd::{CONFIG, UNIT, host_config, leases};
use crate::host::{files, variables};
use crate::net::dial::{DialResult, connect};
use crate::net::proxy::{self, Address};
use crate::paths::Paths;
use http::{Method, Request, Response, StatusCode, header};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use quorate_pki::{Ca, Leaf, Name, Usage};
use quorate_proto::sync::lock;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsAcceptor;

/// How soon an import, or an edit of the host's settings, takes effect.
const INTERVAL: Duration = Duration::from_secs(2);
/// A registry that neither accepts nor refuses a connection within this time counts as silent.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// The kubelet pulls one image at a time by default.
const MAX_CONNECTIONS: usize = 32;
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
/// The path of the agent's URL in [`Position::First`].
const FIRST: &str = "/first";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    media_type: Option<String>,
    manifests: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
}

struct Fallback {
    paths: Paths,
    url: String,
    tls: TlsAcceptor,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The time of the configuration that the next two come from.
    configured: Option<SystemTime>,
    folders: Vec<PathBuf>,
    blobs: PathBuf,
    images: ImageDigests,
    /// By registry.
    positions: BTreeMap<String, Position>,
}

pub async fn run(paths: Paths) {
    loop {
        withdraw(&paths);
        while super::kept(&paths).is_none_or(|images| images.is_empty()) {
            sleep(INTERVAL).await;
        }
        if let Err(error) = serve(&paths).await {
            tracing::warn!(%error, "cannot answer containerd's pulls of imported images");
        }
        sleep(INTERVAL).await;
    }
}

/// Leaves containerd with the other folders of its `config_path`.
pub fn withdraw(paths: &Paths) {
    if let Err(problem) = files::remove_tree(&paths.at(FALLBACK_HOSTS)) {
        tracing::warn!(%problem, "cannot remove the agent from containerd's registry hosts");
    }
}

async fn serve(paths: &Paths) -> anyhow::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let fallback = Arc::new(Fallback {
        paths: paths.clone(),
        url: format!("https://{}", listener.local_addr()?),
        tls: acceptor(paths)?,
        state: Mutex::default(),
    });
    let mut ticks = tokio::time::interval(INTERVAL);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => fallback.write_hosts()?,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                connections.spawn(timeout(CONNECTION_TIMEOUT, fallback.clone().connection(accepted?.0)));
            }
        }
    }
}

fn ca_file(paths: &Paths) -> PathBuf {
    paths.runtime().join("images-ca.crt")
}

/// The keys end with the process, and the certificates hold whatever the clock is set to later.
fn acceptor(paths: &Paths) -> anyhow::Result<TlsAcceptor> {
    let since = UNIX_EPOCH + 30 * YEAR;
    let validity = 99 * YEAR;
    let ca = Ca::create("quorate-agent", validity, since)?;
    let mut leaf = Leaf::new("imported images", Usage::Server, validity - YEAR);
    leaf.names.push(Name::Ip(Ipv4Addr::LOCALHOST.into()));
    let pair = ca.issue(&leaf, since)?;
    files::write_atomic(&ca_file(paths), ca.cert_pem().as_bytes(), 0o600)?;
    Ok(Arc::new(quorate_pki::https_server_config(
        &pair.issued.cert_pem,
        &pair.key_pem,
    )?)
    .into())
}

impl Fallback {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Keeps a folder for each registry that an imported image names, and for no other.
    fn write_hosts(&self) -> anyhow::Result<()> {
        let paths = &self.paths;
        let state = &mut *self.state();
        let configured = paths
            .at(CONFIG)
            .metadata()
            .and_then(|file| file.modified())
            .ok();
        if std::mem::replace(&mut state.configured, configured) != configured {
            let config = host_config::current(paths);
            let folders = config.config_path();
            state.folders = folders
                .iter()
                .flat_map(|list| list.split(':'))
                .map(|folder| paths.at(folder))
                .collect();
            state.blobs = paths
                .at(&config.root())
                .join("io.containerd.content.v1.content/blobs");
        }
        state.images = super::kept(paths).unwrap_or_default();
        let named = state
            .images
            .keys()
            .filter_map(|image| Some(image.split_once('/')?.0));
        let named = BTreeSet::from_iter(
            named.filter(|registry| registry.starts_with(char::is_alphanumeric)),
        );
        let root = paths.at(FALLBACK_HOSTS);
        let mut positions = BTreeMap::new();
        for registry in named {
            let Some(hosts) = Hosts::read(&state.folders, registry) else {
                continue;
            };
            let position = state.positions.get(registry).copied().unwrap_or_default();
            let url = [
                self.url.as_str(),
                if position == Position::First {
                    FIRST
                } else {
                    ""
                },
            ]
            .concat();
            let text = hosts.with_agent(&url, &ca_file(paths), position);
            // An empty folder would hide the host's, so a new one appears with its file.
            let folder = root.join(registry);
            let draft = if folder.exists() {
                folder.clone()
            } else {
                root.join(".new")
            };
            if files::write_if_changed(&draft.join(hosts_file::NAME), text.as_bytes(), 0o600)? {
                std::fs::rename(draft, folder)?;
            }
            positions.insert(registry.to_owned(), position);
        }
        for registry in state
            .positions
            .keys()
            .filter(|registry| !positions.contains_key(*registry))
        {
            files::remove_tree(&root.join(registry))?;
        }
        state.positions = positions;
        Ok(())
    }

    async fn connection(self: Arc<Self>, stream: TcpStream) -> anyhow::Result<()> {
        stream.set_nodelay(true)?;
        let stream = TokioIo::new(self.tls.accept(stream).await?);
        let service = hyper::service::service_fn(move |request| self.clone().respond(request));
        let served = hyper::server::conn::http1::Builder::new()
            .keep_alive(false)
            .serve_connection(stream, service);
        Ok(served.await?)
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> std::io::Result<Response<String>> {
        let (request, _) = request.into_parts();
        let is_first = request.uri.path().starts_with(FIRST);
        if let Some((registry, image)) =
            requested(&request.uri).filter(|_| request.method == Method::HEAD)
            && let Some(response) = self.resolve(registry, &image, is_first).await
        {
            return Ok(response);
        }
        // The pod's events must show the registry's error. containerd 2 ranks a 404 above it, and containerd 1 anything else.
        let client = request
            .headers
            .get(header::USER_AGENT)
            .and_then(|value| value.to_str().ok());
        let version = client
            .unwrap_or_default()
            .trim_start_matches(|letter: char| !letter.is_ascii_digit());
        if request.method == Method::HEAD && !is_first && !version.starts_with("1.") {
            return Err(std::io::ErrorKind::NotFound.into());
        }
        Response::builder()
            .status(StatusCode::NOT_FOUND)
            .body(String::new())
            .map_err(std::io::Error::other)
    }

    async fn resolve(
        self: Arc<Self>,
        registry: String,
        image: &str,
        is_first: bool,
    ) -> Option<Response<String>> {
        let (hosts, images, blobs) = {
            let state = self.state();
            state.positions.get(&registry)?;
            (
                Hosts::read(&state.folders, &registry)?,
                state.images.clone(),
                state.blobs.clone(),
            )
        };
        let hops = first_hops(&self.paths, &hosts.urls()).await;
        let probe = tokio::spawn(self.clone().probe(registry, hops));
        let is_reachable = matches!(timeout(PROBE_TIMEOUT, probe).await, Ok(Ok(true)));
        let digest = match image.split_once('@') {
            Some((_, digest)) => images
                .values()
                .any(|top| contains(&blobs, top, digest))
                .then(|| digest.to_owned())?,
            None => {
                let imported = images.get(image)?;
                let current = leases::digest_of(&mut Cri::new(&self.paths), image)
                    .await
                    .unwrap_or_else(|| imported.clone());
                // A registry that is back may have a newer image. One that has provided a newer image may deny it to this pod.
                let is_up_to_registry = is_reachable && (is_first || current != *imported);
                (!is_up_to_registry).then_some(current)?
            }
        };
        let (manifest, size) = manifest(&blobs, &digest)?;
        let implied = match manifest.manifests.is_some() {
            true => "application/vnd.oci.image.index.v1+json",
            false => "application/vnd.oci.image.manifest.v1+json",
        };
        tracing::info!(
            image,
            digest,
            "no registry provides the image, so the node's copy is used"
        );
        let media_type = manifest.media_type.as_deref().unwrap_or(implied);
        let response = Response::builder()
            .header(header::CONTENT_TYPE, media_type)
            .header(header::CONTENT_LENGTH, size)
            .header("docker-content-digest", digest);
        response.body(String::new()).ok()
    }

    /// Chooses the agent's position, and returns whether containerd may reach one of the hops. It runs only during a pull, so an idle
    /// node dials no registry.
    async fn probe(self: Arc<Self>, registry: String, hops: Option<BTreeSet<Address>>) -> bool {
        let mut is_reachable = hops.is_none();
        let begun = Instant::now();
        let mut dials = JoinSet::new();
        for (host, port) in hops.unwrap_or_default() {
            dials.spawn(async move { connect(&host, port.into()).await });
        }
        while !is_reachable && let Some(dialed) = dials.join_next().await {
            is_reachable = matches!(dialed, Ok(DialResult::Accepted));
        }
        let is_silent = !is_reachable && begun.elapsed() > PROBE_TIMEOUT;
        if let Some(position) = self.state().positions.get_mut(&registry) {
            *position = if is_silent {
                Position::First
            } else {
                Position::Last
            };
        }
        is_reachable
    }
}

/// The servers of the URLs, or in their place the proxies that containerd uses for them. `None` if that is unknown.
async fn first_hops(paths: &Paths, urls: &[String]) -> Option<BTreeSet<Address>> {
    let variables = variables::of_unit(paths, UNIT)
        .await
        .inspect_err(
            |problem| tracing::warn!(%problem, "cannot tell whether containerd has a proxy"),
        )
        .ok()?;
    let settings = proxy::Settings::of(&variables);
    urls.iter().map(|url| settings.first_hop(url)).collect()
}

/// The registry, and the image's full name.
fn requested(uri: &http::Uri) -> Option<(String, String)> {
    let registry = uri.query()?.strip_prefix("ns=")?.replace("%3A", ":");
    let (repository, reference) = uri
        .path()
        .split_once("/v2/")?
        .1
        .rsplit_once("/manifests/")?;
    let separator = if reference.contains(':') { '@' } else { ':' };
    let image = format!("{registry}/{repository}{separator}{reference}");
    Some((registry, image))
}

/// Whether `digest` is the image `top`, or one of its platforms.
fn contains(blobs: &Path, top: &str, digest: &str) -> bool {
    let platforms = || manifest(blobs, top).and_then(|(index, _)| index.manifests);
    top == digest || platforms().is_some_and(|all| all.iter().any(|entry| entry.digest == digest))
}

/// A manifest in containerd's content store, and its size.
fn manifest(blobs: &Path, digest: &str) -> Option<(Manifest, usize)> {
    let file =
        quorate_proto::token::is_pin(digest).then(|| blobs.join(digest.replace(':', "/")))?;
    let bytes = std::fs::read(file).ok()?;
    Some((serde_json::from_slice(&bytes).ok()?, bytes.len()))
}

#[cfg(test)]
mod tests {
    use super::super::{Imported, Imports, record};
    use super::*;

    #[tokio::test]
    async fn only_imported_images_are_resolved() {
        let (_root, paths) = crate::testing::temp_root::temp_paths();
        let upstream = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let registry = upstream.local_addr().unwrap().to_string();
        let [index, platform, other] =
            ["a", "b", "c"].map(|digit| format!("sha256:{}", digit.repeat(64)));
        let imported = Imported::new("", &index, false);
        record(
            &paths,
            &Imports::from([(format!("{registry}/web:1"), imported)]),
        )
        .unwrap();
        crate::state::markers::update(&paths, |markers| markers.cluster_id = "c".into()).unwrap();
        files::write_atomic(&paths.at(CONFIG), b"version = 2", 0o644).unwrap();
        let url = "agent".into();
        let tls = acceptor(&paths).unwrap();
        let state = Mutex::default();
        let fallback = Arc::new(Fallback {
            paths: paths.clone(),
            url,
            tls,
            state,
        });
        fallback.write_hosts().unwrap();
        let list = format!(r#"{{"manifests":[{{"digest":"{platform}"}}]}}"#);
        for (digest, text) in [(&index, list.as_str()), (&platform, "{}"), (&other, "{}")] {
            let file = fallback.state().blobs.join(digest.replace(':', "/"));
            files::write_atomic(&file, text.as_bytes(), 0o644).unwrap();
        }
        for (reference, expected) in [
            ("1", Some(&index)),
            ("2", None),
            (index.as_str(), Some(&index)),
            (platform.as_str(), Some(&platform)),
            (other.as_str(), None),
        ] {
            let uri = format!(
                "/v2/web/manifests/{reference}?ns={}",
                registry.replace(':', "%3A")
            );
            let (registry, image) = requested(&uri.parse().unwrap()).unwrap();
            let response = fallback.clone().resolve(registry, &image, false).await;
            let found = response.map(|response| {
                response.headers()["docker-content-digest"]
                    .to_str()
                    .unwrap()
                    .to_owned()
            });
            assert_eq!(found.as_ref(), expected, "{reference}");
        }
        let folder = paths.at(FALLBACK_HOSTS).join(registry);
        assert!(folder.join(hosts_file::NAME).exists());
        record(&paths, &Imports::new()).unwrap();
        fallback.write_hosts().unwrap();
        assert!(!folder.exists());
    }
}
