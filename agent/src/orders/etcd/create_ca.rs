//! Creates the cluster's CA on the bootstrap node. The key leaves this node only in the sealed part of a result, for other members.

use super::prepare::store_received;
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::certificates;
use crate::etcd::standalone::ownership::claim;
use crate::etcd::version;
use crate::state::{markers, restored_keys};
use quorate_proto::v1::CreateCa;

pub async fn run(context: &Context, order: &CreateCa) -> Done {
    version::require_installed().await?;
    claim(context)?;
    let cluster = context.cluster()?;
    match (
        certificates::load(&context.paths, cluster)?,
        context.restored_snapshot(),
    ) {
        (Some(_), _) => {}
        (None, Some(_)) => {
            store_received(context, &restored_keys::load(&context.paths)?)?;
        }
        (None, None) => {
            context.say("creating the cluster CA");
            certificates::create(&context.paths, cluster)?;
        }
    }
    markers::update(&context.paths, |it| it.ca.clone_from(&order.digest))?;
    Ok(Outcome::done())
}
