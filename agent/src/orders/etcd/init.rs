//! Bootstraps a single-member cluster on the node that holds the CA.

use super::order_target;
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::environment::{self, StartMode};
use crate::etcd::standalone::{certificates, data, health, ownership, unit};
use crate::state::markers;
use quorate_proto::v1::{Init, MemberAddress};

pub async fn run(context: &Context, order: &Init) -> Done {
    let (cluster, node, address) = order_target(context)?;
    ownership::require(context)?;
    let ca = certificates::required(&context.paths, cluster)?;
    let itself = MemberAddress {
        name: node.name.clone(),
        peer_url: environment::peer_url(address),
    };
    let options = environment::render(cluster, node, address, StartMode::New, &[itself])?;
    certificates::ensure(&context.paths, &ca, cluster, node, address)?;
    data::prepare(context, &cluster.id, StartMode::New).await?;
    context.say("starting the cluster's first etcd member");
    unit::run(&context.paths, &options).await?;
    health::wait_serving(context, &health::client(context)?).await?;
    unit::remove_initial_peers(&context.paths)?;
    markers::update(&context.paths, |it| it.init.clone_from(&order.digest))?;
    Ok(Outcome::done())
}
