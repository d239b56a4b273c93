//! Stops everything that this node runs for its cluster, and starts it again. Unlike a reset, a stop removes nothing: it only stops and
//! disables the services.

pub mod etcd;
pub mod kubeadm;
pub mod load_balancer;

use crate::context::{Context, Distro, Done, Outcome};
use crate::state::markers;
use quorate_proto::v1::StopNode;

pub async fn stop(context: &Context, order: &StopNode) -> Done {
    let cluster = context.cluster()?;
    let node = context.node()?;
    context.say(format!("stopping this node: {}", order.reason));
    if node.load_balancer {
        load_balancer::stop(context).await?;
    }
    if node.member || node.worker {
        match context.distro()? {
            Distro::Kubeadm => kubeadm::stop(context).await?,
            Distro::Etcd => etcd::stop(context).await?,
        }
    }
    // Write the marker last, so that the node still counts as running after an interrupted stop.
    markers::update(&context.paths, |it| it.stopped.clone_from(&cluster.id))?;
    Ok(Outcome::done())
}

pub async fn start(context: &Context) -> Done {
    let node = context.node()?;
    if node.member || node.worker {
        match context.distro()? {
            Distro::Kubeadm => kubeadm::start(context).await?,
            Distro::Etcd => etcd::start(context).await?,
        }
    }
    if node.load_balancer {
        load_balancer::start(context).await?;
    }
    // Clear the marker last, so that an interrupted start is resumed.
    markers::update(&context.paths, |markers| markers.stopped.clear())?;
    Ok(Outcome::done())
}
