//! A standby reports to the leader, and follows its artifacts and its list of etcd members.

use crate::server::problem;
use hyper_util::rt::TokioIo;
use quorate_access::auth::{self, Files};
use quorate_artifacts::Artifacts;
use quorate_pki::{Identity, Role};
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::standby_client::StandbyClient;
use quorate_proto::v1::*;
use quorate_setup::VERSION;
use quorate_setup::config::Config;
use quorate_setup::coordinators::local::{Leader, Local, PACKAGE_VERSION, wrapping};
use quorate_store::etcd;
use quorate_system::clock;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_rustls::TlsConnector;
use tokio_stream::StreamExt;
use tonic::Response;
use tonic::transport::{self, Channel};

const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_secs(1);
/// Looking for a new CA reads the whole store.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// Once the leader refuses the expired certificate, the standby signs another.
const VALIDITY: Duration = Duration::from_secs(24 * 3_600);

pub async fn until_removed(
    config: &Config,
    mut local: Local,
    etcd: &etcd::Client,
    artifacts: &Artifacts,
    mut leader: watch::Receiver<Option<Leader>>,
) -> Result<(), Problem> {
    let mut looked: Option<Instant> = None;
    while !local.removed {
        let address = leader
            .borrow_and_update()
            .as_ref()
            .map(|it| it.listeners[0]);
        tokio::select! {
            _ = leader.changed() => {}
            Some(result) = async { Some(follow(config, &mut local, etcd, artifacts, address?).await) } => if let Err(problem) = result {
                tracing::warn!(%problem, "cannot follow the leader");
                if looked.is_none_or(|at| at.elapsed() > LOOK_INTERVAL) {
                    looked = Some(Instant::now());
                    follow_ca(config, etcd).await.unwrap_or_else(|problem| tracing::warn!(%problem, "cannot read the store"));
                }
                sleep(PAUSE).await;
            },
        }
    }
    Ok(())
}

/// The leader refuses a standby after a rotation of the CA. The old one opens the store until every standby has read the new one there.
async fn follow_ca(config: &Config, etcd: &etcd::Client) -> Result<(), Problem> {
    let copy = quorate_store::Copy::of_etcd(etcd, &wrapping(&config.state_dir)?).await?;
    auth::install_rotated_ca(&Files::new(&config.state_dir), &copy)
}

async fn follow(
    config: &Config,
    local: &mut Local,
    etcd: &etcd::Client,
    artifacts: &Artifacts,
    leader: SocketAddr,
) -> Result<(), Problem> {
    let client = connect(config, &local.node_id, leader)?;
    let pin = Files::new(&config.state_dir).load_ca()?.spki_pin();
    let report = || async {
        let report = StandbyReport {
            version: VERSION.to_owned(),
            package_version: PACKAGE_VERSION.clone(),
            ca_pin: pin.clone(),
            store_version: quorate_state::migrations::VERSION,
            artifacts: artifacts.files()?,
        };
        let told = client.clone().report(report).await;
        told.map(Response::into_inner)
            .map_err(|status| problem(&status))
    };
    loop {
        let told = report().await?;
        if told.removed || told.etcd_endpoints != local.endpoints {
            let changed = Local {
                removed: told.removed,
                endpoints: told.etcd_endpoints,
                ..local.clone()
            };
            changed.save(&config.state_dir)?;
            etcd.set_members(&changed.endpoints);
            *local = changed;
        }
        if local.removed {
            return Ok(());
        }
        told.delete
            .iter()
            .try_for_each(|it| artifacts.remove_file(it))?;
        let keep_reporting = async {
            loop {
                sleep(PAUSE).await;
                report().await?;
            }
        };
        tokio::select! {
            fetched = fetch(client.clone(), artifacts, told.fetch) => fetched,
            failed = keep_reporting => failed,
        }?;
    }
}

async fn fetch(
    mut client: StandbyClient<Channel>,
    artifacts: &Artifacts,
    wanted: Vec<ArtifactRef>,
) -> Result<(), Problem> {
    for artifact in wanted {
        let request = FetchArtifactRequest {
            digest: artifact.digest.clone(),
            offset: 0,
        };
        let chunks = client
            .fetch_artifact(request)
            .await
            .map_err(|it| problem(&it))?
            .into_inner();
        let chunks = chunks.map(|it| it.map(|it| it.data.into()).map_err(|it| problem(&it)));
        artifacts
            .receive("leader", artifact, Box::pin(chunks))
            .await?;
    }
    Ok(())
}

/// A standby has the CA, and signs its own certificate.
fn connect(
    config: &Config,
    node_id: &str,
    leader: SocketAddr,
) -> Result<StandbyClient<Channel>, Problem> {
    let ca = Files::new(&config.state_dir).load_ca()?;
    let identity = Identity::new(Role::Coordinator, node_id).map_err(auth::problem)?;
    let pair = ca
        .issue(&auth::leaf(&identity, "standby", VALIDITY), clock::now())
        .map_err(auth::problem)?;
    let material = pair.trusting(ca.cert_pem());
    let tls = TlsConnector::from(Arc::new(
        quorate_pki::client_config(&material).map_err(auth::problem)?,
    ));
    let connector = tower::service_fn(move |_| {
        let tls = tls.clone();
        async move {
            let stream = TcpStream::connect(leader).await?;
            stream.set_nodelay(true)?;
            tls.connect(leader.ip().into(), stream)
                .await
                .map(TokioIo::new)
        }
    });
    let endpoint = transport::Endpoint::from_static("http://leader")
        .connect_timeout(CALL_TIMEOUT)
        .timeout(CALL_TIMEOUT);
    let endpoint = endpoint.max_frame_size(u32::try_from(2 * ARTIFACT_CHUNK_BYTES).ok());
    Ok(StandbyClient::new(
        endpoint.connect_with_connector_lazy(connector),
    ))
}
