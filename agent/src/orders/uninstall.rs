//! Removes quorate from this machine, on the coordinator's order or with `quorate-agent uninstall`.
//!
//! A cluster that the order does not name keeps running, with all that was installed for it.

mod leftovers;
mod purge;
#[cfg(test)]
pub(super) mod tests;

pub use purge::start_for_agent as purge_agent;

use super::install::{binaries, images, kubelet_unit, machine_proxy};
use super::{coordinator, owned_files, reset};
use crate::containerd::{self, config::is_generated};
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::environment_file;
use crate::host::{backups, files, kernel, service, swap};
use crate::isolation::record;
use crate::kubeadm::kubelet;
use crate::kubeadm::layout::KUBELET_CONF;
use crate::paths::Paths;
use crate::state::markers;
use crate::traffic::node_ports;
use crate::volumes::directories;
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{
    ClusterConfig, Distribution, Leftover, NodeConfig, Order, Problem, Reset, Uninstall,
};
use quorate_proto::volumes::DEFAULT_DIRECTORY;
use std::sync::Arc;
use std::time::Duration;

const AGENT_UNIT: &str = "quorate-agent.service";
const FENCE_UNIT: &str = "quorate-fence.service";
/// This allows for a reset, and for the deletion of millions of files.
const BY_HAND_TIMEOUT: Duration = Duration::from_secs(3600);

pub async fn run(context: &Context, order: &Uninstall) -> Done {
    let leftovers = remove(context, order).await?;
    Ok(Outcome::with(|result| result.leftovers = leftovers))
}

/// Does the work of both orders on a machine that the coordinator has not reached.
pub async fn by_hand(paths: Paths, order: &Uninstall) -> Result<Vec<Leftover>, Problem> {
    service::stop(AGENT_UNIT).await?;
    let context = Context::standalone(paths, BY_HAND_TIMEOUT);
    let leftovers = remove(&context, order).await?;
    purge::package(AGENT_PACKAGE).await?;
    Ok(leftovers)
}

async fn remove(context: &Context, order: &Uninstall) -> Result<Vec<Leftover>, Problem> {
    let paths = &context.paths;
    if order.removes_coordinator {
        coordinator::remove(context).await?;
        // The last coordinator still gives the orders. Its command line purges it afterwards.
        if !paths.at(coordinator::CONFIG).exists() {
            purge::package(PACKAGE).await?;
        }
    }
    if !order.cluster_id.is_empty() {
        reset_node(context, &order.cluster_id).await?;
    }
    let is_in_use = holds_a_cluster(paths)?;
    if !is_in_use {
        stop_fencing(paths).await?;
        images::remove_all(context).await;
        remove_settings(paths).await?;
        binaries::remove_all(paths)?;
    }
    if order.delete_data {
        delete_data(paths, order)?;
    }
    files::remove_if_empty(&paths.snapshots());
    leftovers::list(paths, order, is_in_use).await
}

/// This changes nothing on a node that was reset with its cluster, or that belongs to another one.
async fn reset_node(context: &Context, cluster_id: &str) -> Result<(), Problem> {
    let present = markers::load(&context.paths)?.cluster_id;
    if !present.is_empty() && present != cluster_id {
        return Ok(());
    }
    let distribution = match environment_file(&context.paths).exists() {
        true => Distribution::Etcd,
        false => Distribution::Kubeadm,
    };
    let cluster = ClusterConfig {
        id: cluster_id.to_owned(),
        distribution: distribution.into(),
        ..ClusterConfig::default()
    };
    // A worker loses a control plane's files only if its markers show that it is one.
    let node = NodeConfig {
        worker: true,
        ..NodeConfig::default()
    };
    let context = Context {
        order: Arc::new(Order {
            cluster: Some(cluster),
            node: Some(node),
            ..Order::default()
        }),
        ..context.clone()
    };
    let order = Reset {
        reason: "quorate is uninstalled".to_owned(),
        load_balancer: true,
        is_forgotten: true,
        ..Reset::default()
    };
    Box::pin(reset::run(&context, &order)).await.map(drop)
}

/// Whether the machine serves a cluster, also one that quorate has not formed or no longer manages.
fn holds_a_cluster(paths: &Paths) -> Result<bool, Problem> {
    let markers = markers::load(paths)?;
    Ok(!markers.cluster_id.is_empty()
        || !markers.load_balancer.is_empty()
        || paths.kubernetes(KUBELET_CONF).exists())
}

/// The package refuses its removal while the record names frozen pods, which the reset has removed.
async fn stop_fencing(paths: &Paths) -> Result<(), Problem> {
    service::stop(FENCE_UNIT).await?;
    node_ports::remove_filter().await;
    files::remove(&record::state_file(paths))
}

/// A file that an administrator has edited stays.
async fn remove_settings(paths: &Paths) -> Result<(), Problem> {
    let unchanged = owned_files::unchanged(paths)?;
    if unchanged.contains(kubelet_unit::UNIT) {
        service::stop_and_disable(kubelet::UNIT).await?;
    }
    let others = [
        machine_proxy::DROP_IN,
        swap::UNITS_DROPIN,
        kernel::MODULES_FILE,
        kernel::SYSCTL_FILE,
    ];
    let settings = kubelet_unit::UNIT_FILES.into_iter().chain(others);
    for path in settings.filter(|path| unchanged.contains(*path)) {
        files::remove(&paths.at(path))?;
    }
    let config = paths.at(containerd::CONFIG);
    if files::read_optional(&config)?.is_some_and(|text| is_generated(&text)) {
        backups::undo(&config)?;
    }
    service::daemon_reload().await
}

fn delete_data(paths: &Paths, order: &Uninstall) -> Result<(), Problem> {
    for root in &order.volume_roots {
        directories::delete_all(paths, root, &order.cluster_id)?;
    }
    files::remove_if_empty(&paths.at(DEFAULT_DIRECTORY));
    files::remove_entries(&paths.snapshots(), |name| name == order.cluster_id)
}
