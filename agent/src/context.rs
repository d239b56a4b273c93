//! The input and the output of the code that executes an order.

use crate::paths::Paths;
use quorate_proto::problem::WARNING;
use quorate_proto::v1::{
    Activity, ArtifactRef, ClusterConfig, Code, Distribution, JoinMaterial, NetworkAccess,
    NodeConfig, Order, OrderResult, OrderStatus, Problem,
};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Receives progress lines, which must never contain secrets.
pub trait Progress: Send + Sync {
    fn line(&self, text: &str);

    /// Replaces the order's previous activity. [`crate::activity::Meter`] limits the rate.
    fn activity(&self, activity: Activity);
}

/// Fetches artifacts from the coordinator over mTLS, or from a directory in tests. Returns the path of the verified file in the local
/// cache.
#[tonic::async_trait]
pub trait Artifacts: Send + Sync {
    async fn fetch(&self, artifact: &ArtifactRef) -> Result<PathBuf, Problem>;

    /// How many bytes of the artifact have arrived.
    fn received(&self, _artifact: &ArtifactRef) -> u64 {
        0
    }
}

/// Stands in for the coordinator, in a command that runs without an order.
struct Standalone;

impl Progress for Standalone {
    fn line(&self, text: &str) {
        println!("{text}");
    }

    fn activity(&self, _: Activity) {}
}

#[tonic::async_trait]
impl Artifacts for Standalone {
    async fn fetch(&self, _: &ArtifactRef) -> Result<PathBuf, Problem> {
        Err(Problem::new(
            Code::ArtifactFetch,
            "only orders fetch artifacts",
        ))
    }
}

/// A [`Distribution`] that this agent supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distro {
    Kubeadm,
    Etcd,
}

#[derive(Clone)]
pub struct Context {
    pub paths: Paths,
    pub order: Arc<Order>,
    pub material: Option<Arc<JoinMaterial>>,
    pub progress: Arc<dyn Progress>,
    pub artifacts: Arc<dyn Artifacts>,
    pub deadline: Instant,
}

impl Context {
    /// For a command of the agent, which prints its progress.
    pub fn standalone(paths: Paths, limit: Duration) -> Self {
        Context {
            paths,
            order: Arc::default(),
            material: None,
            progress: Arc::new(Standalone),
            artifacts: Arc::new(Standalone),
            deadline: Instant::now() + limit,
        }
    }

    /// Whether this node is a control plane whose etcd runs on other nodes.
    pub fn has_external_etcd(&self) -> bool {
        self.cluster().is_ok_and(|it| !it.etcd_servers.is_empty())
    }

    /// The ID of the snapshot from which the cluster is bootstrapped, if it is restored from a backup.
    pub fn restored_snapshot(&self) -> Option<&str> {
        Some(self.cluster().ok()?.restore.as_str()).filter(|it| !it.is_empty())
    }

    pub fn has_external_balancer(&self) -> bool {
        self.cluster()
            .is_ok_and(|cluster| cluster.external_balancer)
    }

    pub fn cluster(&self) -> Result<&ClusterConfig, Problem> {
        self.order
            .cluster
            .as_ref()
            .ok_or_else(|| malformed("the order has no cluster configuration"))
    }

    pub fn distro(&self) -> Result<Distro, Problem> {
        let cluster = self.cluster()?;
        match cluster.distribution() {
            Distribution::Kubeadm => Ok(Distro::Kubeadm),
            Distribution::Etcd => Ok(Distro::Etcd),
            Distribution::Unspecified => Err(version_skew(
                Code::DistributionUnknown,
                format!(
                    "this agent does not support distribution number {}",
                    cluster.distribution
                ),
            )),
        }
    }

    pub fn node(&self) -> Result<&NodeConfig, Problem> {
        self.order
            .node
            .as_ref()
            .ok_or_else(|| malformed("the order has no node configuration"))
    }

    pub fn node_address(&self) -> Result<IpAddr, Problem> {
        let NodeConfig { name, address, .. } = self.node()?;
        address.parse().map_err(|_| {
            Problem::new(
                Code::AddressInvalid,
                format!("{address:?} is not an IP address"),
            )
            .at(format!("node {name}"))
            .next("set the node's address to an IP address in the cluster file")
        })
    }

    pub fn material(&self) -> Result<&JoinMaterial, Problem> {
        self.material
            .as_deref()
            .ok_or_else(|| malformed("the order has no join secrets"))
    }

    /// The proxy and the registries of the cluster file.
    pub fn access(&self) -> Option<&NetworkAccess> {
        self.material.as_ref()?.access.as_ref()
    }

    pub fn say(&self, line: impl AsRef<str>) {
        self.progress.line(line.as_ref());
    }

    /// Says something that is shown even without `--verbose`.
    pub fn warn(&self, line: impl std::fmt::Display) {
        self.say(format!("{WARNING}{line}"));
    }

    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// Builds the problem for an order that lacks something that this agent needs.
pub fn malformed(what: impl Into<String>) -> Problem {
    version_skew(Code::OrderMalformed, what.into())
}

pub fn version_skew(code: Code, what: String) -> Problem {
    Problem::new(code, what)
        .because("the coordinator and the agent have different versions")
        .next("install the same version of quorate on the coordinator and on this node")
}

/// The outcome of an order. The runner fills in `result.id`, `status` and `duration_ms`.
#[derive(Default)]
pub struct Outcome {
    pub result: OrderResult,
    pub sealed: Option<JoinMaterial>,
}

pub type Done = Result<Outcome, Problem>;

impl Outcome {
    /// A success with the fields that `fill` sets.
    pub fn with(fill: impl FnOnce(&mut OrderResult)) -> Self {
        let mut outcome = Outcome::done();
        fill(&mut outcome.result);
        outcome
    }

    pub fn sealed(material: JoinMaterial) -> Self {
        Outcome {
            sealed: Some(material),
            ..Outcome::done()
        }
    }

    pub fn done() -> Self {
        Outcome {
            result: OrderResult {
                status: OrderStatus::Succeeded as i32,
                ..OrderResult::default()
            },
            sealed: None,
        }
    }
}
