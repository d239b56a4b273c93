//! Builds the agent's report on this machine and its part of the cluster. It only reads, and every probe has a timeout. A missing value
//! means unknown, and the coordinator treats unknown as unsafe.

mod api_startup;
pub mod certificates;
mod components;
pub mod endpoint;
pub mod etcd;
pub mod host;
mod inventory;
pub mod kube;
mod listings;
pub mod load_balancer;
mod pod_network;
mod pod_subnet;
mod services;
mod silent_nodes;
mod storage;
mod volumes;

use crate::etcd::standalone::environment_file;
use crate::haproxy::Instance;
use crate::host::clock::now_ms;
use crate::isolation;
use crate::kubernetes::client;
use crate::kubernetes::endpoint::HostPort;
use crate::kubernetes::kubeconfig::split_url;
use crate::paths::Paths;
use crate::state::written_files;
use crate::state::{markers, snapshot_store};
use quorate_proto::v1::{EtcdView, KubeView, NodeReport, Pace, Problem};
use std::sync::Arc;
use tokio::sync::Mutex;

/// Observes one machine, and caches between reports what is expensive to read.
pub struct Observer {
    paths: Paths,
    caches: Mutex<Caches>,
    on_news: services::Notify,
}

/// The API server of this node, or why it is not called.
pub type LocalApi = Result<::kube::Client, Problem>;

/// What orders have changed since the last report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changed {
    Nothing,
    /// This machine.
    Node,
    /// The cluster's API objects, so their cached copy is stale.
    Objects,
}

#[derive(Default)]
struct Caches {
    endpoint: endpoint::EndpointCache,
    certificates: certificates::CertificateCache,
    components: components::Components,
    dns: kube::dns::DnsCache,
    listings: listings::Listings,
    inventory: inventory::InventoryCache,
    pod_subnet: pod_subnet::PodSubnet,
    services: services::ServiceFollower,
    storage: storage::StorageCache,
    api_startup: api_startup::StartupProbe,
    peer_traffic: silent_nodes::PeerTraffic,
    volumes: volumes::Volumes,
}

impl Observer {
    pub fn new(paths: Paths) -> Self {
        Observer {
            paths,
            caches: Mutex::default(),
            on_news: Arc::new(|| {}),
        }
    }

    /// `notify` is called when something has changed that should not wait for the next report.
    pub fn on_news(self, notify: impl Fn() + Send + Sync + 'static) -> Self {
        let on_news = Arc::new(notify);
        Observer { on_news, ..self }
    }

    /// `pace` selects what to observe and gives the interval until the next report.
    pub async fn report(&self, sequence: u64, pace: &Pace, changed: Changed) -> NodeReport {
        let paths = &self.paths;
        // Reports are built one at a time. A cancelled report releases the lock.
        let mut memory = self.caches.lock().await;
        if changed == Changed::Objects {
            memory.endpoint.invalidate_objects();
            memory.storage.invalidate();
            memory.services.invalidate();
        }
        let markers = match markers::load(paths) {
            Ok(markers) => Some(markers),
            Err(problem) => {
                tracing::warn!(%problem, "cannot read the node's completion markers");
                None
            }
        };
        let known = markers.clone().unwrap_or_default();
        let certificates = memory.certificates.view(paths);
        let api_probe = memory.api_startup.probe(paths).await;
        // The readings of one report share a client, because each connection costs a TLS handshake.
        let local = &api_probe.clone().and_then(|()| client::admin(paths));
        let memory = &mut *memory;
        let (host, mut etcd, mut kube, mut load_balancer, local_proxy, endpoint, volumes) = tokio::join!(
            host::facts(paths),
            etcd::view(paths, &known),
            kube::view(paths, &known, local),
            load_balancer::view(paths, &known),
            load_balancer::of(paths, Instance::LocalProxy, &known),
            endpoint::view(
                paths,
                &known,
                pace,
                changed,
                &api_probe,
                local,
                &mut memory.endpoint
            ),
            memory.volumes.view(paths, pace.volumes.as_ref()),
        );
        if let Some(view) = &mut load_balancer {
            view.pod_network = pod_network::view(paths, pace);
        }
        memory.api_startup.record(kube.as_ref());
        memory
            .components
            .fill(paths, local, &known, kube.as_mut())
            .await;
        let after_order = changed != Changed::Nothing;
        memory
            .inventory
            .fill(paths, local, &known, after_order, kube.as_mut())
            .await;
        memory.pod_subnet.fill(paths, kube.as_mut()).await;
        memory.dns.fill(local, after_order, kube.as_mut()).await;
        memory
            .storage
            .fill(paths, local, pace.storage.as_ref(), kube.as_mut())
            .await;
        memory.listings.fill(local, &known, kube.as_mut()).await;
        memory
            .services
            .fill(paths, pace, &self.on_news, kube.as_mut())
            .await;
        probe_suspects(
            paths,
            local,
            &pace.suspects,
            &mut memory.peer_traffic,
            &mut etcd,
            &mut kube,
        )
        .await;
        NodeReport {
            sequence,
            unix_ms: now_ms(),
            host: Some(host),
            markers,
            etcd,
            kube,
            load_balancer,
            local_proxy,
            endpoint: Some(endpoint),
            certificates,
            same_certificates: false,
            written_files: written_files::load(paths)
                .unwrap_or_default()
                .into_keys()
                .collect(),
            isolation: isolation::view(paths),
            snapshots: snapshot_store::list(paths, &known.cluster_id),
            volumes: Some(volumes),
        }
    }
}

/// Probes the nodes that are suspected to be dead. Only a control plane with a ready API server can do this.
async fn probe_suspects(
    paths: &Paths,
    local: &LocalApi,
    suspects: &[String],
    peer_traffic: &mut silent_nodes::PeerTraffic,
    etcd: &mut Option<EtcdView>,
    kube: &mut Option<KubeView>,
) {
    let Some(kube) = kube else {
        return;
    };
    if suspects.is_empty() || !kube.api_ready {
        return;
    }
    let peers = async {
        if let Some(etcd) = etcd {
            silent_nodes::fill_peers(paths, etcd, peer_traffic).await;
        }
    };
    let (mut lives, ()) = tokio::join!(silent_nodes::liveness(local, suspects), peers);
    for life in &mut lives {
        // A boot has erased what this witness heard before it.
        let unheard_ms = isolation::record::unheard_ms(paths, &life.name);
        life.unheard_ms = unheard_ms.or(Some(crate::host::boot_clock::now_ms()));
    }
    kube.lives = lives;
}

/// The client address of a standalone etcd member, read from its environment file.
fn etcd_address(paths: &Paths) -> Option<HostPort> {
    const OPTION: &str = "ETCD_ADVERTISE_CLIENT_URLS=";
    let options = std::fs::read_to_string(environment_file(paths)).ok()?;
    let urls = options.lines().find_map(|line| line.strip_prefix(OPTION))?;
    split_url(urls.split(',').next()?)
}
