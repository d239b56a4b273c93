//! Restarts static pods for a repair or a key rotation. This works like an update, and is undone in the same way if the pods do not serve.

use super::{Manifests, converge, undoable, with_guards};
use crate::context::Context;
use crate::host::{files, service};
use crate::kubeadm::config::Config;
use crate::kubeadm::crash_loop::ETCD;
use crate::kubeadm::{duplicate_pods, kubelet, lost_manifests, ownership, trust};
use crate::orders::kubeadm::control_plane::stop;
use crate::orders::owned_files;
use crate::orders::update::manifests;
use crate::state::rollback::Rollback;
use quorate_proto::v1::Problem;
use std::path::Path;

pub async fn guard_etcd(context: &Context) -> Result<(), Problem> {
    ownership::require(context)?;
    let config = Config::of(context)?;
    restart_with(context, |wanted, _| {
        if let Some(text) = wanted.get_mut(ETCD) {
            *text = with_guards(&config, text.clone())?;
        }
        Ok(())
    })
    .await
}

/// Leaves only the original manifests, including one that an earlier release has left aside, and waits until their pods serve.
pub async fn restore_static_pods(context: &Context) -> Result<(), Problem> {
    ownership::require(context)?;
    let paths = &context.paths;
    for (name, text) in lost_manifests::find(paths, |name| stop::parked_path(paths, name).exists())?
    {
        files::write_atomic(&paths.manifests().join(name), text.as_bytes(), 0o600)?;
        context.say(format!("put back {name}"));
    }
    let copies = duplicate_pods::find(&context.paths);
    if !copies.is_empty() {
        // A running kubelet would stop the pod when the copy disappears, even if it runs the original.
        kubelet::stop().await?;
    }
    let removed = copies.iter().try_for_each(|copy| {
        owned_files::keep_copy(context, &context.paths.on_host(copy))?;
        files::remove(copy)
    });
    service::start(kubelet::UNIT).await?;
    removed?;
    restart_with(context, |_, _| Ok(())).await
}

/// Restarts the static pods after `change` has replaced files that they read. It passes each file to its argument first. Pods that have
/// been restarted under this `mark` keep running.
pub async fn restart_control_plane(
    context: &Context,
    mark: &str,
    with_etcd: bool,
    change: impl FnOnce(&mut (dyn FnMut(&Path) -> Result<(), Problem> + Send)) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let paths = &context.paths;
    restart_with(context, |wanted, rollback| {
        rollback.keep(&paths.pki().join(trust::SIGNER))?;
        change(&mut |file| rollback.keep(file))?;
        for (_, text) in wanted.iter_mut().filter(|it| with_etcd || it.0 != ETCD) {
            *text = manifests::annotated(&trust::with_signer(paths, text)?, text, Some(mark))?;
        }
        Ok(())
    })
    .await
}

async fn restart_with(
    context: &Context,
    change: impl FnOnce(&mut Manifests, &mut Rollback) -> Result<(), Problem>,
) -> Result<(), Problem> {
    undoable(context, async |context, rollback| {
        // An earlier update may have been left half done.
        rollback.restore_files()?;
        let mut wanted = rollback.record.manifests.clone();
        change(&mut wanted, rollback)?;
        Box::pin(converge(context, &wanted, rollback)).await
    })
    .await
}
