//! Resets a node's roles, and removes the files and passwords that it was given before it joined.

use super::install::packages::apt_login;
use super::{etcd, kubeadm, load_balancer, owned_files, update};
use crate::containerd::{self, logins};
use crate::context::{Context, Distro, Done, Outcome};
use crate::host::service;
use crate::kubeadm::flag_files;
use crate::state::{markers, restored_keys, rollback};
use quorate_proto::v1::{Problem, Reset};

/// The load balancer goes first, so that it stops sending clients to this node.
pub async fn run(context: &Context, order: &Reset) -> Done {
    if order.load_balancer {
        load_balancer::remove::run(context).await?;
    }
    // The cluster ID is written before the cluster's own files and removed last. Check it, because the coordinator's view of this machine
    // may be stale or missing.
    let present = markers::load(&context.paths)?.cluster_id;
    if !present.is_empty() && present != context.cluster()?.id {
        context.say(format!(
            "this node belongs to cluster {present}: nothing to reset"
        ));
        return Ok(Outcome::done());
    }
    // These go first, because nothing retries a reset once the cluster ID is gone.
    let had_access = remove_provisions(context, order).await?;
    let node = context.node()?;
    let balances_only = node.load_balancer && !(node.member || node.worker);
    if present.is_empty() || balances_only {
        context.say("this node belongs to no cluster that quorate manages: nothing else to reset");
    } else {
        match context.distro()? {
            Distro::Kubeadm => kubeadm::reset::run(context, order).await?,
            Distro::Etcd => etcd::reset::run(context, order).await?,
        };
    }
    if had_access && let Err(problem) = restart_containerd().await {
        context.warn(format!(
            "containerd knows the cluster's passwords until it restarts: {problem}"
        ));
    }
    Ok(Outcome::done())
}

/// Removes what is set up before a node joins. Returns whether containerd's configuration has changed.
async fn remove_provisions(context: &Context, order: &Reset) -> Result<bool, Problem> {
    let paths = &context.paths;
    load_balancer::local_proxy::remove(context).await?;
    update::node_files::remove_all(context)?;
    flag_files::remove(paths)?;
    rollback::discard_all(paths)?;
    restored_keys::remove(paths)?;
    // Only an installation brings the passwords back, so a node that joins again needs another one.
    let needs_install = || markers::update(paths, |it| it.install.clear());
    apt_login::remove(paths, needs_install)?;
    let had_access = logins::remove_all(paths, &order.registries, needs_install)?;
    owned_files::forget_earlier_versions(paths)?;
    Ok(had_access)
}

/// Containers that are not the cluster's survive this.
async fn restart_containerd() -> Result<(), Problem> {
    service::daemon_reload().await?;
    match service::is_active(containerd::UNIT).await? {
        true => service::restart(containerd::UNIT).await,
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::standalone;
    use crate::host::files;
    use crate::orders::testing::{cluster_of, member, recording_at};
    use crate::testing::temp_root::{temp_paths, write_private};
    use quorate_proto::v1::Distribution;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_node_that_never_joined_loses_the_passwords_and_another_clusters_node_nothing() {
        const LOGIN: &str = "/etc/apt/auth.conf.d/quorate.conf";
        for (owner, expected) in [("newer", "cluster newer"), ("", "no cluster")] {
            let (_root, paths) = temp_paths();
            markers::update(&paths, |it| {
                (it.cluster_id, it.install) = (owner.into(), "i".into())
            })
            .unwrap();
            let kept = standalone::environment_file(&paths);
            files::write_atomic(&kept, b"# somebody's\n", 0o644).unwrap();
            write_private(&paths, LOGIN, "machine m login me password hunter2\n");
            let (mut context, said) = recording_at(&paths);
            let order = Arc::make_mut(&mut context.order);
            order.cluster.insert(cluster_of(Distribution::Etcd, "")).id = "older".into();
            order.node = Some(member());
            assert!(run(&context, &Reset::default()).await.is_ok());
            assert!(said.lines()[0].contains(expected), "{:?}", said.lines());
            assert!(kept.exists());
            let markers = markers::load(&paths).unwrap();
            assert_eq!(markers.cluster_id, owner);
            assert_eq!(paths.at(LOGIN).exists(), !owner.is_empty());
            assert_eq!(markers.install.is_empty(), owner.is_empty());
        }
    }
}
