//! Sets aside the data of an etcd member that has been removed, so that this node joins etcd again and keeps everything else.

use crate::context::{Context, Distro, Done, Outcome};
use crate::etcd::standalone::{self, data_folder, unit};
use crate::etcd::{DISCARDED_DATA, EtcdAccess, EtcdClient};
use crate::host::{files, service};
use crate::kubeadm::config::Config;
use crate::kubeadm::{etcd_manifest, ownership};
use crate::orders::kubeadm::control_plane::kubelet_server::{self, Server};
use crate::orders::kubeadm::control_plane::{rejoin, stop};
use crate::state::markers;
use quorate_proto::v1::{Code, DiscardMember, Problem};
use std::path::PathBuf;
use std::time::Duration;

/// A member with a quorum answers within milliseconds.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn run(context: &Context, order: &DiscardMember) -> Done {
    let paths = &context.paths;
    if let Some(access) = EtcdAccess::locate(paths)?
        && EtcdClient::new(&access, READ_TIMEOUT)
            .linearizable_read()
            .await
            .is_ok()
    {
        return Err(Problem::new(
            Code::MemberServes,
            "this node's etcd member still serves, so its data stays",
        )
        .next("quorate status"));
    }
    let data = match context.distro()? {
        Distro::Kubeadm => stop_control_plane(context).await?,
        Distro::Etcd => {
            standalone::ownership::require(context)?;
            service::stop_and_disable(unit::name()).await?;
            data_folder(paths)
        }
    };
    if data.join("member").exists() {
        files::remove_tree(&data.join(DISCARDED_DATA))?;
        files::rename(&data.join("member"), &data.join(DISCARDED_DATA))?;
        context.say(format!(
            "kept the member's data in {}",
            paths.on_host(&data.join(DISCARDED_DATA))
        ));
    }
    markers::update(paths, |it| {
        it.prepared.clone_from(&order.digest);
        [&mut it.ca, &mut it.init, &mut it.finished]
            .into_iter()
            .for_each(String::clear);
    })?;
    Ok(Outcome::done())
}

/// Returns etcd's data directory.
async fn stop_control_plane(context: &Context) -> Result<PathBuf, Problem> {
    ownership::require(context)?;
    stop::all(context, &Config::of(context)?).await?;
    let manifest = rejoin::keep_etcd_manifest(&context.paths)?;
    if let Some(wal) = etcd_manifest::wal_dir(&manifest) {
        return Err(Problem::new(
            Code::EtcdDataInTheWay,
            "etcd keeps its log outside of its data directory",
        )
        .at(wal)
        .next(format!("quorate node replace {}", context.node()?.name)));
    }
    // A failure of this order would lead to a reset, which ends the pods for certain.
    if let Err(problem) = kubelet_server::divert(&context.paths, Server::Endpoint).await {
        context.warn(format!(
            "the kubelet has no API server until this node has rejoined: {problem}"
        ));
    }
    Ok(context.paths.at(&etcd_manifest::data_dir(&manifest)?))
}
