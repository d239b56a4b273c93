//! Joins a worker with `kubeadm join` through the endpoint. The file that holds the token is deleted afterwards.

use super::cleanup;
use crate::context::{Context, Done, Outcome};
use crate::host::{files, service};
use crate::kubeadm::command::kubeadm;
use crate::kubeadm::config::Config;
use crate::kubeadm::kubelet;
use crate::kubeadm::layout::{BOOTSTRAP_KUBELET, KUBELET_SETTINGS};
use crate::kubeadm::{baseline, crash_loop, ownership, security, wait};
use crate::kubernetes::calls::NOT_FOUND;
use crate::kubernetes::kubelet_probe;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Node;

use crate::state::markers;

use quorate_proto::kubeadm::CRI_SOCKET;
use quorate_proto::v1::{JoinWorker, Problem};
use serde_json::json;
use std::time::Duration;

/// Timeout of one call through the endpoint.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// After a boot, systemd starts the kubelet along with the agent, and retries every ten seconds until the container runtime is up.
const START_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(context: &Context, action: &JoinWorker) -> Done {
    let paths = &context.paths;
    ownership::claim(context)?;
    let kubelet_conf = paths.kubernetes("kubelet.conf");
    let done = markers::load(&context.paths)?.worker == action.digest && kubelet_conf.exists();
    if !done && !already_joined(context).await? {
        let began = [
            &kubelet_conf,
            &paths.kubernetes(BOOTSTRAP_KUBELET),
            &paths.pki().join("ca.crt"),
        ]
        .iter()
        .any(|file| file.exists());
        if began {
            context.say("cleaning up after an incomplete earlier join");
            cleanup::run(context).await?;
        }
        let config = Config::of(context)?;
        let material = context.material()?;
        let text = config.for_join(&material.token, &material.ca_hashes);
        // kubeadm starts the kubelet but does not enable it, and a reset has disabled it.
        service::enable(kubelet::UNIT).await?;
        crash_loop::guard(context, &[], kubeadm(context, &["join"], &text)).await?;
    }
    files::flush(&context.paths.kubernetes_folder())?;
    kubelet::flush(paths)?;
    security::harden(context).await?;
    if !done {
        baseline::store_written(&context.paths, &KUBELET_SETTINGS)?;
    }
    markers::update(&context.paths, |it| it.worker.clone_from(&action.digest))?;
    Ok(Outcome::done())
}

/// Whether an earlier join already registered the Node. If so, this completes kubeadm's last steps, because kubeadm refuses to join while a
/// Ready Node of the same name exists.
async fn already_joined(context: &Context) -> Result<bool, Problem> {
    let paths = &context.paths;
    let Ok(target) = client::kubelet_target(paths) else {
        return Ok(false);
    };
    if !wait_for_kubelet(context, async || {
        kubelet_probe::kubelet_health(CALL_TIMEOUT).await
    })
    .await
    {
        return Ok(false);
    }
    let nodes = Api::<Node>::all(client::connect(target, CALL_TIMEOUT)?);
    let patch = json!({"metadata": {"annotations": {"kubeadm.alpha.kubernetes.io/cri-socket": CRI_SOCKET}}});
    let (params, patch) = (PatchParams::default(), Patch::Merge(patch));
    if !accepted(nodes.patch(&context.node()?.name, &params, &patch).await)? {
        return Ok(false);
    }
    files::remove(&paths.kubernetes(BOOTSTRAP_KUBELET))?;
    Ok(true)
}

/// Waits for a kubelet that already has its certificate. kubeadm refuses to join again while the Node is Ready, which lasts for most of a
/// minute after the kubelet stops.
async fn wait_for_kubelet(
    context: &Context,
    health: impl AsyncFnMut() -> Result<(), Problem>,
) -> bool {
    let up = wait::until(context, "the kubelet", START_TIMEOUT, health);
    up.await.is_ok()
}

/// The join is incomplete if the Node does not exist or the cluster rejects the kubelet's credentials.
fn accepted(patched: kube::Result<Node>) -> Result<bool, Problem> {
    let node = client::unless(&[401, 403, NOT_FOUND], patched);
    node.map(|it| it.is_some())
        .map_err(|it| it.because("the control plane is not healthy"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;
    use crate::testing::context::{FakeArtifacts, context};

    #[tokio::test]
    async fn a_kubelet_that_starts_after_the_order_is_waited_for() {
        let (context, _) = context(FakeArtifacts::of(&[]));
        let mut asked = 0;
        let health = async || {
            asked += 1;
            wait::ready_if(asked >= 3, "it starts")
        };
        assert!(wait_for_kubelet(&context, health).await);
    }

    #[tokio::test]
    async fn recognizes_a_completed_join() {
        let fake = FakeApi::start().await;
        let nodes = Api::<Node>::all(fake.kube());
        for (status, expected) in [
            (200, Some(true)),
            (401, Some(false)),
            (403, Some(false)),
            (404, Some(false)),
            (500, None),
        ] {
            fake.reply(
                &nodes.path("w1"),
                status,
                &json!({"code": status}).to_string(),
            );
            assert_eq!(accepted(nodes.get("w1").await).ok(), expected, "{status}");
        }
    }
}
