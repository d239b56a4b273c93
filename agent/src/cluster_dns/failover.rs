//! Withdraws the DNS pods of a dead node from the `kube-dns` Service within seconds. Kubernetes takes about a minute for that.
//!
//! Every control plane does this on its own, because the dead node may have run the coordinator and the leading controller manager.

mod decide;

use super::snapshot::{DNS_PODS, PODS, record_path};
use crate::kube::api::{Api, cached};
use crate::kube::health::dns::{self, SLICES, slices_path};
use crate::kube::local_api_server::is_control_plane;
use crate::kube::types::Pod;
use crate::paths::Paths;
use decide::{Endpoint, Reach};
use jiff::Timestamp;
use quorate_proto::v1::Problem;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, timeout};

const ROUND: Duration = Duration::from_secs(1);
/// How often the endpoints are read from the API server's cache.
const REFRESH: Duration = Duration::from_secs(4);
/// A half-done withdrawal is retried for this long. A refresh would drop its endpoint from the list.
const RETRY_WITHDRAWAL: Duration = Duration::from_secs(30);
/// A call that etcd forwarded to a dead leader hangs, while a new call succeeds as soon as the election is over.
const API_TIMEOUT: Duration = Duration::from_secs(2);
/// Long enough for one retransmission of the SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);
const KUBELET_PORT: u16 = 10250;

/// Runs forever. It does nothing unless this node is a control plane and quorate manages the cluster DNS.
pub async fn run(paths: Paths) {
    let mut watcher = Watcher {
        paths,
        api: None,
        endpoints: Vec::new(),
        question: String::new(),
    };
    let mut refreshed = Instant::now();
    let mut tick = tokio::time::interval(ROUND);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        watcher.probe().await;
        let pause = match watcher.withdraw_dead().await {
            true => REFRESH,
            false => RETRY_WITHDRAWAL,
        };
        if refreshed.elapsed() >= pause {
            bounded(watcher.refresh()).await;
            refreshed = Instant::now();
        }
    }
}

struct Watcher {
    paths: Paths,
    /// Taken out during each use, so that a failed or abandoned call also drops its connection and its certificate.
    api: Option<Api>,
    endpoints: Vec<Endpoint>,
    /// A name that the DNS pods resolve without asking another server.
    question: String,
}

impl Watcher {
    fn take_api(&mut self) -> Result<Api, Problem> {
        self.api.take().map_or_else(|| Api::new(&self.paths), Ok)
    }

    /// Keeps the old endpoints if it fails.
    async fn refresh(&mut self) -> Result<(), Problem> {
        if !is_control_plane(&self.paths) {
            (self.api, self.endpoints) = (None, Vec::new());
            return Ok(());
        }
        let mut api = self.take_api()?;
        let slices = match api.exists(&cached(&record_path())).await? {
            true => api.list(&cached(&slices_path())).await?,
            false => Vec::new(),
        };
        let mut endpoints = decide::endpoints(&slices, &self.endpoints);
        if endpoints.iter().any(|it| it.host.is_none()) {
            let pods: Vec<Pod> = api.list(&cached(DNS_PODS)).await?;
            for endpoint in &mut endpoints {
                let pod = pods.iter().find(|it| it.metadata.uid == endpoint.uid);
                endpoint.host = pod.and_then(|it| it.status.host_ip.parse().ok());
            }
            self.question = dns::service_name(&self.paths);
        }
        (self.api, self.endpoints) = (Some(api), endpoints);
        Ok(())
    }

    /// Queries all endpoints at once, and probes the nodes of those that keep failing.
    async fn probe(&mut self) {
        let mut probes = JoinSet::new();
        for (index, mut endpoint) in self.endpoints.iter().cloned().enumerate() {
            let question = self.question.clone();
            probes.spawn(async move {
                endpoint.record(dns::responds(endpoint.address, &question).await);
                if endpoint.needs_probe() {
                    endpoint.reach = reach(endpoint.host).await;
                }
                (index, endpoint)
            });
        }
        while let Some(probed) = probes.join_next().await {
            if let Ok((index, endpoint)) = probed {
                self.endpoints[index] = endpoint;
            }
        }
    }

    /// Returns false if a withdrawal failed. It is repeated in each round, until a refresh drops the endpoint.
    async fn withdraw_dead(&mut self) -> bool {
        let dead = self.endpoints.iter().filter(|it| it.is_dead());
        let dead: Vec<Endpoint> = dead.cloned().collect();
        let mut finished = true;
        for endpoint in dead {
            finished &= bounded(self.withdraw(&endpoint)).await == Some(true);
        }
        finished
    }

    /// Returns false on a conflict. The slices come first, because their resource version orders the control planes' decisions. The
    /// pod follows, because the EndpointSlice controller would otherwise restore the endpoint.
    async fn withdraw(&mut self, dead: &Endpoint) -> Result<bool, Problem> {
        let mut api = self.take_api()?;
        let slices = api.list(&slices_path()).await?;
        if decide::has_survivor(&slices, &self.endpoints, dead) {
            for slice in &slices {
                let path = format!("{SLICES}/{}", slice.metadata.name);
                if let Some(patch) = decide::slice_patch(slice, dead)
                    && api.merge(&path, &patch).await?.is_none()
                {
                    return Ok(false);
                }
            }
            let path = format!("{PODS}/{}", dead.pod);
            let pod = api.get_or_empty(&path).await?;
            let now = format!("{:.0}", Timestamp::now());
            if let Some(patch) = decide::pod_patch(&pod, dead, &now) {
                let status = format!("{path}/status");
                if api.merge(&status, &patch).await?.is_none() {
                    return Ok(false);
                }
                tracing::warn!(
                    pod = dead.pod,
                    node = dead.node,
                    "marked a DNS pod as not ready, because neither it nor its node answers"
                );
            }
        }
        self.api = Some(api);
        Ok(true)
    }
}

/// Failures are routine while the API server restarts, and the report shows them already.
async fn bounded<T>(calls: impl Future<Output = Result<T, Problem>>) -> Option<T> {
    let result = timeout(API_TIMEOUT, calls).await.ok()?;
    result
        .inspect_err(|problem| tracing::debug!(%problem, "cannot watch the cluster DNS"))
        .ok()
}

/// Tells a dead node from a network policy or a broken pod. A node that refuses the connection is alive.
async fn reach(host: Option<IpAddr>) -> Reach {
    let Some(host) = host else {
        return Reach::Unknown;
    };
    match timeout(CONNECT_TIMEOUT, TcpStream::connect((host, KUBELET_PORT))).await {
        Ok(Ok(_)) => Reach::Answers,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Reach::Answers,
        Ok(Err(error)) if error.kind() == ErrorKind::HostUnreachable => Reach::Silent,
        Ok(Err(_)) => Reach::Unknown,
        Err(_) => Reach::Silent,
    }
}
