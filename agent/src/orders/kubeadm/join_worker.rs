//! Joins a worker with `kubeadm join` through the endpoint. The file that holds the token is deleted afterwards.

use super::cleanup;
use crate::context::{Context, Done, Outcome};
use crate::host::{files, service};
use crate::kube::kubelet_probe;
use crate::kube::objects::nodes;
use crate::kubeadm::command::kubeadm;
use crate::kubeadm::config::Config;
use crate::kubeadm::kubelet::{self, kubelet_target};
use crate::kubeadm::layout::{BOOTSTRAP_KUBELET, Layout};
use crate::kubeadm::{crash_loop, ownership, wait};
use crate::net::http::{Answer, Call, Connection, Content};
use crate::state::markers;
use hyper::Method;
use quorate_proto::kubeadm::CRI_SOCKET;
use quorate_proto::v1::{JoinWorker, Problem};
use serde_json::json;
use std::time::Duration;

/// One call through the endpoint.
const ANSWER: Duration = Duration::from_secs(10);
/// After a boot systemd starts the kubelet beside the agent, and again every ten seconds until the container runtime is there.
const COMES_UP_WITHIN: Duration = Duration::from_secs(30);

pub async fn run(context: &Context, action: &JoinWorker) -> Done {
    let layout = Layout::of(&context.paths);
    ownership::claim(context)?;
    let kubelet_conf = layout.kubernetes("kubelet.conf");
    let done = markers::load(&context.paths)?.worker == action.digest && kubelet_conf.exists();
    if !done && !went_through(context).await? {
        let began = [
            &kubelet_conf,
            &layout.kubernetes(BOOTSTRAP_KUBELET),
            &layout.pki().join("ca.crt"),
        ]
        .iter()
        .any(|file| file.exists());
        if began {
            context.say("an earlier join stopped half-way: taking it back first");
            cleanup::take_back(context).await?;
        }
        let config = Config::build(context.cluster()?, context.node()?)?;
        let material = context.material()?;
        let text = config.for_join(&material.token, &material.ca_hashes);
        // kubeadm starts the kubelet but does not enable it, and a reset has disabled it.
        service::enable(kubelet::UNIT).await?;
        crash_loop::guard(context, &[], kubeadm(context, &["join"], &text)).await?;
    }
    files::flush(&context.paths.kubernetes())?;
    kubelet::flush(&layout)?;
    markers::update(&context.paths, |marks| {
        marks.worker = action.digest.clone();
    })?;
    Ok(Outcome::done())
}

/// Whether an earlier join got as far as a registered Node; then only kubeadm's last touches are missing.
/// Joining again would be refused then, as a Node of this name is there and Ready.
async fn went_through(context: &Context) -> Result<bool, Problem> {
    let layout = Layout::of(&context.paths);
    let Some(target) = kubelet_target(&layout) else {
        return Ok(false);
    };
    if !comes_up(context, async || {
        kubelet_probe::kubelet_health(ANSWER).await
    })
    .await
    {
        return Ok(false);
    }
    let path = nodes::node_path(&context.node()?.name);
    let patch = json!({"metadata": {"annotations": {"kubeadm.alpha.kubernetes.io/cri-socket": CRI_SOCKET}}});
    let call = Call {
        method: Method::PATCH,
        body: Some((Content::MergePatch, patch.to_string().into())),
        ..Call::get(&path)
    };
    let answer = Connection::open(&target, ANSWER)
        .await?
        .call(call, ANSWER)
        .await?;
    if !accepted(&answer)? {
        return Ok(false);
    }
    files::remove(&layout.kubernetes(BOOTSTRAP_KUBELET))?;
    Ok(true)
}

/// One that has its certificate is waited for: kubeadm refuses to join anew for as long as the API counts the Node as Ready, which is most
/// of a minute after its end.
async fn comes_up(context: &Context, health: impl AsyncFnMut() -> Result<(), Problem>) -> bool {
    let up = wait::until(context, "the kubelet", COMES_UP_WITHIN, health);
    up.await.is_ok()
}

/// No such Node, or a kubelet that this cluster does not know: the join did not go through.
fn accepted(answer: &Answer) -> Result<bool, Problem> {
    match answer.status {
        200..=299 => Ok(true),
        401 | 403 | 404 => Ok(false),
        status => Err(Problem::new(
            "api-refused",
            format!("the API server answered {status} when asked for this node"),
        )
        .because("the control plane is not healthy")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::context::{Folder, context};

    #[tokio::test]
    async fn a_kubelet_that_starts_after_the_order_is_waited_for() {
        let (context, _) = context(Folder::of(&[]));
        let mut asked = 0;
        let health = async || {
            asked += 1;
            match asked < 3 {
                true => Err(Problem::new("kubelet-unhealthy", "it starts")),
                false => Ok(()),
            }
        };
        assert!(comes_up(&context, health).await);
    }

    #[test]
    fn tells_a_join_that_went_through() {
        let answer = |status| Answer {
            status,
            body: bytes::Bytes::new(),
        };
        for (status, expected) in [
            (200, Some(true)),
            (401, Some(false)),
            (403, Some(false)),
            (404, Some(false)),
            (500, None),
        ] {
            assert_eq!(accepted(&answer(status)).ok(), expected, "{status}");
        }
    }
}
