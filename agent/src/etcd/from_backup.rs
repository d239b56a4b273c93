//! Gives the first member of a restored cluster the data of the backup.

use super::restore::{self, Member, Restorer};
use super::{DISCARDED_DATA, EtcdAccess, EtcdClient};
use crate::context::Context;
use crate::host::files;
use quorate_proto::v1::Problem;
use std::path::Path;

/// What describes the lost machines. Deleting it before an API server runs needs no webhook and no controller, and no kubelet can take
/// over a Node or a pod with the addresses of its predecessor. Controllers then create the pods again.
const OF_LOST_MACHINES: [&str; 6] = [
    "minions",
    "csinodes",
    "leases/kube-node-lease",
    "leases/kube-system",
    "masterleases",
    "pods",
];

/// Restores the snapshot into the data directory, unless etcd has data there.
pub async fn place_data(
    context: &Context,
    restorer: &Restorer,
    (name, peer_url): (&str, &str),
    data: &Path,
) -> Result<(), Problem> {
    let Some(snapshot) = context
        .restored_snapshot()
        .filter(|_| !data.join("member/snap").exists())
    else {
        return Ok(());
    };
    let info = restore::verified_snapshot(&context.paths, &context.cluster()?.id, snapshot)
        .map_err(|problem| problem.next("run `quorate cluster restore` again"))?;
    context.say(format!(
        "restoring snapshot {} at revision {}",
        info.id, info.revision
    ));
    // A new member has no discarded data, and a reset removes what a kill leaves under this name.
    let part = data.join(DISCARDED_DATA);
    files::remove_tree(&part)?;
    let member = Member {
        name,
        peer_url,
        token: &context.order.id,
    };
    let restored = restorer
        .restore(Path::new(&info.location), &member, &part)
        .await;
    let placed = restored.and_then(|()| files::rename(&part.join("member"), &data.join("member")));
    files::remove_tree(&part).and(placed)
}

/// Call this only before the first API server starts.
pub async fn remove_lost_machines(context: &Context) -> Result<(), Problem> {
    context.say("removing the Nodes and the pods of the lost machines");
    let client = EtcdClient::new(&EtcdAccess::required(&context.paths)?, context.time_left());
    for resource in OF_LOST_MACHINES {
        client
            .delete_below(&format!("/registry/{resource}"))
            .await?;
    }
    Ok(())
}
