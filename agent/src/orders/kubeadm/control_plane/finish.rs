//! Completes a control plane whose etcd member votes: starts its components and labels and taints its Node as kubeadm does. It does not
//! wait for the Node to be Ready, because an add-on may install the pod network later.

mod controllers;

use super::bootstrap;
use super::reconfigure::{self, Role};
use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::kube::api::Api;
use crate::kube::objects::nodes;
use crate::kubeadm::command::phase;
use crate::kubeadm::config::Config;
use crate::kubeadm::layout::Layout;
use crate::kubeadm::{control_plane_role, kubelet, ownership, root_kubeconfig, wait};
use crate::state::markers;
use quorate_proto::v1::{FinishMember, Problem};
use std::time::Duration;

/// Others write to a fresh Node too, and an API server that has just started turns calls away now and then.
const MARK_LIMIT: Duration = Duration::from_secs(60);

pub async fn run(context: &Context, action: &FinishMember) -> Done {
    ownership::require(context)?;
    let config = Config::build(context.cluster()?, context.node()?)?;
    let marks = markers::load(&context.paths)?;
    // A founder that has joined again was prepared like any other.
    let founds = !marks.init.is_empty() && marks.prepared.is_empty() && marks.finished.is_empty();
    if marks.finished.is_empty() {
        let role = if founds {
            Role::Bootstrap
        } else {
            Role::Joining
        };
        reconfigure::run(context, &config, role).await?;
    }
    match founds {
        true => first(context, &config).await?,
        false => further(context, &config).await?,
    }
    controllers::started(context).await?;
    wait::kubelet(context).await?;
    kubelet::flush(&Layout::of(&context.paths))?;
    root_kubeconfig::refresh(context);
    markers::update(&context.paths, |marks| {
        marks.finished = action.digest.clone();
    })?;
    Ok(Outcome::done())
}

/// Nothing in the cluster runs before its controllers do. Any earlier they would be refused their lease, and ask again seconds later.
pub async fn first(context: &Context, config: &Config) -> Result<(), Problem> {
    wait::answers(context).await?;
    kubelet::freshen(context).await?;
    start_controllers(context, config).await?;
    wait::api(context).await?;
    context.say("the first API server is ready");
    bootstrap::run(context, config).await?;
    mark_member(context, config).await
}

async fn further(context: &Context, config: &Config) -> Result<(), Problem> {
    phase(context, &["control-plane", "apiserver"], &config.for_init()).await?;
    // An API server answers for some seconds before it is ready: a kubelet that starts anew meanwhile costs nothing.
    wait::answers(context).await?;
    kubelet::freshen(context).await?;
    wait::api(context).await?;
    context.say("the API server of this node is ready");
    wait::registered(context).await?;
    mark_member(context, config).await?;
    start_controllers(context, config).await
}

/// Labels, taints and annotation of a control plane, as kubeadm sets them.
async fn mark_member(context: &Context, config: &Config) -> Result<(), Problem> {
    let path = nodes::node_path(&context.node()?.name);
    let worker = context.node()?.worker;
    let mut api = Api::new(&context.paths)?;
    wait::until(context, "the Node to be marked", MARK_LIMIT, async || {
        let node = api.get(&path).await?.unwrap_or_default();
        let Some(patch) = control_plane_role::patch(&node, &config.member_taints(), worker) else {
            return Ok(());
        };
        match api.merge(&path, &patch).await? {
            Some(_) => Ok(()),
            None => Err(Problem::new("api-refused", "the Node was changed meanwhile").at(&path)),
        }
    })
    .await
}

/// The pods that can do nothing without an API server, and would only take processor time from etcd's and its start.
async fn start_controllers(context: &Context, config: &Config) -> Result<(), Problem> {
    let text = config.for_init();
    tokio::try_join!(
        phase(context, &["control-plane", "controller-manager"], &text),
        phase(context, &["control-plane", "scheduler"], &text),
    )?;
    files::flush(&Layout::of(&context.paths).manifests())
}
