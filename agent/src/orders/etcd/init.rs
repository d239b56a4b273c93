//! Bootstraps a single-member cluster on the node that holds the CA.

use super::subject;
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::environment::{self, Start};
use crate::etcd::standalone::{certificates, data, health, ownership, unit};
use crate::state::markers;
use quorate_proto::v1::{Init, MemberAddress};

pub async fn run(context: &Context, order: &Init) -> Done {
    let (cluster, node, address) = subject(context)?;
    ownership::require(context)?;
    let authority = certificates::required(&context.paths, cluster)?;
    let itself = MemberAddress {
        name: node.name.clone(),
        peer_url: environment::peer_url(address),
    };
    let options = environment::render(cluster, node, address, Start::New, &[itself])?;
    certificates::ensure(&context.paths, &authority, cluster, node, address)?;
    data::settle(context, &cluster.id, Start::New).await?;
    context.say("starting the cluster's first etcd member");
    unit::run(&context.paths, &options).await?;
    health::serves(context, &health::client(context)?).await?;
    unit::settle(&context.paths)?;
    markers::update(&context.paths, |marks| marks.init.clone_from(&order.digest))?;
    Ok(Outcome::done())
}
