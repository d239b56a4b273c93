//! Replaces the packages and binaries of a running node, and keeps the previous ones for a rollback.

use super::downloads::Downloads;
use super::next_programs::NextPrograms;
use super::packages::previous;
use super::{Inventory, binaries, images, install_all, packages, verify_kubeadm_version};
use crate::context::Context;
use crate::state::rollback::Rollback;
use quorate_proto::v1::{Install, Problem};

pub use previous::restore;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// kubeadm and kubectl, which no service runs.
    Tools,
    All,
}

const TOOLS: [&str; 2] = ["kubeadm", "kubectl"];

/// Fills the artifact cache and apt's cache, and imports the images. Returns the new kubeadm and kubelet.
pub async fn download(context: &Context, action: &Install) -> Result<NextPrograms, Problem> {
    let archives = images::for_role(&action.artifacts, context.node()?.member);
    let inventory = Inventory::make(context, action, &archives).await?;
    binaries::refuse_packages(&context.paths, &inventory.plan, &inventory.installed)?;
    let mut fetches = Downloads::start(context, inventory.artifacts());
    packages::download(context, &inventory, &mut fetches).await?;
    for artifact in &inventory.changed_programs {
        fetches.wait_for(artifact).await?;
    }
    if action.containerd.is_some() {
        images::ensure_imported(context, &archives, &mut fetches).await?;
    }
    NextPrograms::unpack(context, &inventory).await
}

/// Keeps the packages and binaries that [`install`] will replace.
pub async fn keep(
    context: &Context,
    action: &Install,
    scope: Scope,
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    let inventory = inventory(context, action, scope).await?;
    binaries::keep(&context.paths, &inventory.changed_programs, rollback)?;
    let changes = inventory.plan.changes();
    previous::keep(context, &changes, &inventory.installed, rollback).await
}

pub async fn install(
    context: &Context,
    action: &Install,
    scope: Scope,
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    keep(context, action, scope, rollback).await?;
    if scope == Scope::All {
        let archives = images::for_role(&action.artifacts, context.node()?.member);
        return Box::pin(install_all(context, action, &archives)).await;
    }
    let inventory = inventory(context, action, scope).await?;
    let mut fetches = Downloads::start(context, inventory.artifacts());
    packages::ensure_installed(context, &inventory, &mut fetches).await?;
    binaries::install(context, &inventory.changed_programs, &mut fetches).await?;
    verify_kubeadm_version(context.cluster()?).await
}

async fn inventory<'a>(
    context: &Context,
    action: &'a Install,
    scope: Scope,
) -> Result<Inventory<'a>, Problem> {
    let mut inventory = Inventory::make(context, action, &[]).await?;
    if scope == Scope::Tools {
        let is_tool = |name: &str| TOOLS.contains(&name);
        inventory.changed_programs.retain(|it| is_tool(&it.name));
        inventory.plan.origins.retain(|name, _| is_tool(name));
        // The other files stay, because kubeadm may depend on them.
        inventory
            .plan
            .files
            .retain(|it| it.package != "kubelet" && !it.package.starts_with("containerd"));
    }
    Ok(inventory)
}
