//! Completes a control plane whose etcd member votes: starts its components and labels and taints its Node as kubeadm does. It does not
//! wait for the Node to be Ready, because an add-on may install the pod network later.

pub mod controllers;

use super::reconfigure::{self, Role};
use super::{bootstrap, images, kubelet_server, recover, stop};
use crate::context::{Context, Done, Outcome};
use crate::etcd::alarms;
use crate::host::files;
use crate::kubeadm::command::phase;
use crate::kubeadm::config::Config;
use crate::kubeadm::layout::{KUBELET_SETTINGS, STATIC_PODS};
use crate::kubeadm::{
    baseline, control_plane_role, kubelet, ownership, root_kubeconfig, security, trust, wait,
};
use crate::kubernetes::local_api_server::is_rejoining;
use crate::kubernetes::objects::nodes;
use crate::kubernetes::prelude::*;
use crate::orders::claims::restore_gate;
use crate::state::{markers, restored_keys};
use quorate_proto::v1::{FinishMember, Problem};
use std::time::Duration;

/// Other clients also write to a new Node, and an API server that has just started rejects some requests.
const MARK_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(context: &Context, action: &FinishMember) -> Done {
    ownership::require(context)?;
    let config = Config::of(context)?;
    let markers = markers::load(&context.paths)?;
    let external = context.has_external_etcd();
    let first = match external {
        // With external etcd, the control plane that created the CAs bootstraps the cluster.
        true => !markers.ca.is_empty(),
        // A bootstrap node that has rejoined was prepared like any other joining node.
        false => !markers.init.is_empty() && markers.prepared.is_empty(),
    };
    let bootstraps = first && markers.finished.is_empty();
    let rejoins = is_rejoining(&context.paths);
    let is_new = markers.finished.is_empty() && !rejoins;
    if is_new {
        let role = if bootstraps && !external {
            Role::Bootstrap
        } else {
            Role::Joining
        };
        reconfigure::run(context, &config, role).await?;
    }
    if external {
        stop::discard_parked(&context.paths)?;
    } else if !first && let Err(problem) = alarms::shrink_new_member(context).await {
        context.say(format!("cannot check etcd's alarms: {problem}"));
    }
    if external && bootstraps {
        phase(context, &["control-plane", "apiserver"], &config.for_init()).await?;
    }
    match bootstraps {
        true => bootstrap_cluster(context, &config).await?,
        false if rejoins => {
            stop::restore_manifests(&context.paths)?;
            wait_api_server(context).await?;
            // If recovered data lacks the Node, the restarted kubelet registers it without its role.
            let node = wait::registered(context).await?;
            if node.label(control_plane_role::CONTROL_PLANE).is_none() {
                mark_control_plane(context, &config).await?;
            }
        }
        false => join_cluster(context, &config).await?,
    }
    images::report_pulls_during(context, controllers::wait_started(context)).await?;
    wait::kubelet(context).await?;
    kubelet::flush(&context.paths)?;
    root_kubeconfig::refresh(context);
    security::harden(context).await?;
    if is_new {
        baseline::store_written(
            &context.paths,
            &[&STATIC_PODS[..], &KUBELET_SETTINGS].concat(),
        )?;
    }
    let servers = context.cluster()?.etcd_servers.clone();
    markers::update(&context.paths, |markers| {
        markers.etcd_servers = servers;
        markers.finished = action.digest.clone();
    })?;
    restored_keys::remove(&context.paths)?;
    Ok(Outcome::done())
}

/// Starts the controllers as soon as the API server responds. Any earlier, they would fail to get their lease and retry seconds later.
pub async fn bootstrap_cluster(context: &Context, config: &Config) -> Result<(), Problem> {
    images::report_pulls_during(context, wait::api_responding(context)).await?;
    // Only the probe after the bootstrap can say what is wrong with a load balancer.
    if context.has_external_balancer() {
        kubelet_server::divert(&context.paths, kubelet_server::Server::Own).await?;
    }
    kubelet::restart_if_backed_off(context).await?;
    // The controllers of a restored cluster would create pods that get the endpoint of the lost one, and volumes without their data.
    let is_restored = context.restored_snapshot().is_some();
    if !is_restored {
        start_controllers(context, config).await?;
    }
    wait::api_ready(context).await?;
    context.say("the first API server is ready");
    bootstrap::run(context, config).await?;
    if is_restored {
        recover::update_objects(context).await;
        Box::pin(restore_gate::hold_local_volumes(context)).await?;
        start_controllers(context, config).await?;
        bootstrap::wait_for_current_statuses(context).await?;
    }
    mark_control_plane(context, config).await?;
    kubelet_server::restore(&context.paths).await
}

async fn join_cluster(context: &Context, config: &Config) -> Result<(), Problem> {
    phase(context, &["control-plane", "apiserver"], &config.for_init()).await?;
    wait_api_server(context).await?;
    wait::registered(context).await?;
    mark_control_plane(context, config).await?;
    start_controllers(context, config).await
}

async fn wait_api_server(context: &Context) -> Result<(), Problem> {
    // The API server responds some seconds before it is ready, so restarting the kubelet now costs no time.
    wait::api_responding(context).await?;
    kubelet_server::restore(&context.paths).await?;
    kubelet::restart_if_backed_off(context).await?;
    wait::api_ready(context).await?;
    context.say("the API server on this node is ready");
    Ok(())
}

/// Sets the labels, taints and annotation of a control plane, as kubeadm does.
async fn mark_control_plane(context: &Context, config: &Config) -> Result<(), Problem> {
    let name = &context.node()?.name;
    let worker = context.node()?.worker;
    let nodes = nodes::api(&client::admin(&context.paths)?);
    let taints = config.control_plane_taints();
    wait::until(context, "the Node's role label", MARK_TIMEOUT, async || {
        let marked = nodes.update(name, |node| {
            Ok(control_plane_role::patch(node, &taints, worker))
        });
        wait::ready_if(marked.await?, "the Node object does not exist")
    })
    .await
}

/// Starts the controller manager and the scheduler. Before the API server runs, they would only take CPU time from it and from etcd.
async fn start_controllers(context: &Context, config: &Config) -> Result<(), Problem> {
    let text = config.for_init();
    tokio::try_join!(
        phase(context, &["control-plane", "controller-manager"], &text),
        phase(context, &["control-plane", "scheduler"], &text),
    )?;
    let paths = &context.paths;
    let manifest = paths.manifest("kube-controller-manager.yaml");
    let text = trust::with_signer(paths, &files::read_text(&manifest)?)?;
    files::write_if_changed(&manifest, text.as_bytes(), 0o600)?;
    files::flush(&paths.manifests())
}
