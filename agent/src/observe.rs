//! Builds the agent's report on this machine and its part of the cluster. It only reads, and every probe has a timeout. A missing value
//! means unknown, and the coordinator treats unknown as unsafe.

mod api_startup;
pub mod certificates;
mod components;
pub mod endpoint;
pub mod etcd;
pub mod host;
pub mod kube;
pub mod load_balancer;
mod silent_nodes;

use crate::etcd::standalone::environment_file;
use crate::host::clock::now_ms;
use crate::isolation;
use crate::kube::endpoint::Place;
use crate::kube::kubeconfig::split_url;
use crate::paths::Paths;
use crate::state::{markers, snapshot_store};
use quorate_proto::v1::{EtcdView, KubeView, NodeReport, Pace};
use tokio::sync::Mutex;

/// Observes one machine, and remembers from report to report what is costly to find out anew.
pub struct Observer {
    paths: Paths,
    memory: Mutex<Memory>,
}

/// What orders have changed here since the last report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changed {
    Nothing,
    /// This machine.
    Node,
    /// The cluster's own objects: what is remembered of them is older.
    Objects,
}

#[derive(Default)]
struct Memory {
    endpoint: endpoint::Memory,
    certificates: certificates::Memory,
    components: components::Components,
    starting: api_startup::Starting,
    heard: silent_nodes::Heard,
}

impl Observer {
    pub fn new(paths: Paths) -> Self {
        Observer {
            paths,
            memory: Mutex::default(),
        }
    }

    /// `pace` says what to look at and how soon the next report follows.
    pub async fn report(&self, sequence: u64, pace: &Pace, changed: Changed) -> NodeReport {
        let paths = &self.paths;
        // One report at a time; one that was given up has let go.
        let mut memory = self.memory.lock().await;
        if changed == Changed::Objects {
            memory.endpoint.forget_objects();
        }
        let marks = match markers::load(paths) {
            Ok(marks) => Some(marks),
            Err(problem) => {
                tracing::warn!(%problem, "the node's marks are unknown");
                None
            }
        };
        let known = marks.clone().unwrap_or_default();
        let certificates = memory.certificates.view(paths);
        let answers = memory.starting.look(paths).await;
        let (host, mut etcd, mut kube, load_balancer, endpoint) = tokio::join!(
            host::facts(paths),
            etcd::view(paths, &known),
            kube::view(paths, &known, &answers),
            load_balancer::view(paths, &known),
            endpoint::view(paths, &known, pace, changed, &answers, &mut memory.endpoint),
        );
        memory.starting.learn(kube.as_ref());
        memory.components.fill(paths, &known, kube.as_mut()).await;
        look_at_suspects(
            paths,
            &pace.suspects,
            &mut memory.heard,
            &mut etcd,
            &mut kube,
        )
        .await;
        NodeReport {
            sequence,
            unix_ms: now_ms(),
            host: Some(host),
            marks,
            etcd,
            kube,
            load_balancer,
            endpoint: Some(endpoint),
            certificates,
            same_certificates: false,
            isolation: isolation::view(paths),
            snapshots: snapshot_store::list(paths, &known.cluster_id),
        }
    }
}

/// On a control plane whose API answers; others cannot tell.
async fn look_at_suspects(
    paths: &Paths,
    suspects: &[String],
    heard: &mut silent_nodes::Heard,
    etcd: &mut Option<EtcdView>,
    kube: &mut Option<KubeView>,
) {
    let (Some(etcd), Some(kube)) = (etcd, kube) else {
        return;
    };
    if suspects.is_empty() || !kube.api_ready {
        return;
    }
    let (lives, ()) = tokio::join!(
        silent_nodes::lives(paths, suspects),
        silent_nodes::peers(etcd, heard)
    );
    kube.lives = lives;
}

/// Where the member of an etcd cluster of its own answers clients, by its options.
fn etcd_address(paths: &Paths) -> Option<Place> {
    const OPTION: &str = "ETCD_ADVERTISE_CLIENT_URLS=";
    let options = std::fs::read_to_string(environment_file(paths)).ok()?;
    let urls = options.lines().find_map(|line| line.strip_prefix(OPTION))?;
    split_url(urls.split(',').next()?)
}
