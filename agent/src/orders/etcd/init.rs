//! Bootstraps a single-member cluster on the node that holds the CA.

use super::order_target;
use crate::context::{Context, Done, Outcome};
use crate::etcd::restore::{self, Restorer};
use crate::etcd::standalone::environment::{self, StartMode};
use crate::etcd::standalone::{
    certificates, data, data_folder, environment_file, health, ownership, unit,
};
use crate::etcd::{EtcdAccess, alarms, from_backup};
use crate::host::files;
use crate::state::markers;
use quorate_proto::v1::{Init, MemberAddress, Problem};

pub async fn run(context: &Context, order: &Init) -> Done {
    let (cluster, node, address) = order_target(context)?;
    ownership::require(context)?;
    let ca = certificates::required(&context.paths, cluster)?;
    let itself = MemberAddress {
        name: node.name.clone(),
        peer_url: environment::peer_url(address),
    };
    let options = environment::render(
        cluster,
        node,
        address,
        StartMode::New,
        std::slice::from_ref(&itself),
    )?;
    certificates::ensure(&context.paths, &ca, cluster, node, address)?;
    data::prepare(context, &cluster.id, StartMode::New).await?;
    // An order that arrives late must not touch the data of a cluster that runs.
    let restores =
        context.restored_snapshot().is_some() && markers::load(&context.paths)?.init.is_empty();
    if restores {
        place_backup(context, &itself, &options).await?;
    }
    context.say("starting the cluster's first etcd member");
    unit::run(&context.paths, &options).await?;
    if restores {
        health::wait_for_leader(context, &health::client(context)?).await?;
        alarms::clear(context, &EtcdAccess::required(&context.paths)?).await?;
        if node.etcd {
            from_backup::remove_lost_machines(context).await?;
        }
    }
    health::wait_serving(context, &health::client(context)?).await?;
    unit::remove_initial_peers(&context.paths)?;
    markers::update(&context.paths, |it| it.init.clone_from(&order.digest))?;
    Ok(Outcome::done())
}

async fn place_backup(
    context: &Context,
    itself: &MemberAddress,
    options: &str,
) -> Result<(), Problem> {
    let folder = data_folder(&context.paths);
    let restorer = Restorer::find(&restore::programs()).await?;
    // The environment file says whose data it is, so it comes first.
    files::write_atomic(&environment_file(&context.paths), options.as_bytes(), 0o644)?;
    from_backup::place_data(
        context,
        &restorer,
        (&itself.name, &itself.peer_url),
        &folder,
    )
    .await?;
    data::chown_tree_to_etcd(&folder.join("member"))
}
