//! Updates the static pods of a control plane. kubeadm generates the manifests in a dry run, and only those that differ are replaced.
//! The rollback replaces them in the same way, with the previous manifests.

use super::{attempt, manifests, node_files};
use crate::containerd::{CONTROL_PLANE, containers};
use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::json::array;
use crate::kubeadm::config::Config;
use crate::kubeadm::crash_loop::{API_SERVER, ETCD};
use crate::kubeadm::documents::{self, Kind};
use crate::kubeadm::layout::Layout;
use crate::kubeadm::static_pod::Component;
use crate::kubeadm::{command, etcd_manifest, etcd_probe, ownership, wait};
use crate::orders::certificates::serving;
use crate::orders::install::update::{self as software, Scope};
use crate::orders::kubeadm::control_plane::finish::controllers;
use crate::orders::kubeadm::control_plane::{images, reconfigure, stop};
use crate::state::rollback::{Part, Rollback};
use quorate_proto::v1::{Install, Problem, SetServingNames, UpdateControlPlane};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Manifests by component.
type Manifests = BTreeMap<String, String>;

pub async fn run(context: &Context, order: &UpdateControlPlane, install: &Install) -> Done {
    ownership::require(context)?;
    let config = Config::build(context.cluster()?, context.node()?)?;
    let mut rollback = Rollback::open(&context.paths, Part::ControlPlane)?;
    if rollback.record.manifests.is_empty() {
        for pod in CONTROL_PLANE {
            if pod != ETCD || !context.has_external_etcd() {
                let text = current(context, pod)?;
                rollback.record.manifests.insert(pod.to_owned(), text);
            }
        }
        rollback.save()?;
    }
    let limited = attempt::context(context);
    let updated = Box::pin(update(&limited, order, install, &config, &mut rollback)).await;
    if let Err(problem) = updated {
        context.say(format!("rolling back: {problem}"));
        let undone = Box::pin(undo(context, &config, &mut rollback)).await;
        return Err(attempt::failure(context, rollback, problem, undone));
    }
    rollback.discard()?;
    reconfigure::record(context, &config)?;
    node_files::record(context, order.files.as_ref())?;
    Ok(Outcome::done())
}

async fn update(
    context: &Context,
    order: &UpdateControlPlane,
    install: &Install,
    config: &Config,
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    software::install(context, install, Scope::Tools, rollback).await?;
    // Only the new kubeadm knows its version of etcd.
    images::ensure_present(context, config).await?;
    images::pull(context, config).await?;
    node_files::update(context, order.files.as_ref(), rollback)?;
    let wanted = generate(context, config, rollback).await?;
    Box::pin(converge(context, config, &wanted, rollback)).await?;
    let names = serving_names(
        &order.previous_documents,
        &context.cluster()?.kubeadm_documents,
        config,
    );
    if !names.names.is_empty() || !names.drop.is_empty() {
        for file in ["apiserver.crt", "apiserver.key"] {
            rollback.keep(&Layout::of(&context.paths).pki().join(file))?;
        }
        serving::run(context, &names).await?;
    }
    Ok(())
}

async fn undo(context: &Context, config: &Config, rollback: &mut Rollback) -> Result<(), Problem> {
    rollback.restore_files()?;
    let mut wanted = rollback.record.manifests.clone();
    if let Some(previous) = wanted.get_mut(ETCD) {
        // A newer minor version that serves may have migrated the data.
        let running = current(context, ETCD)?;
        if manifests::lowers_etcd(&running, previous) && etcd_probe::health(config).await.is_ok() {
            context.say("etcd keeps its new version, because it is never downgraded");
            *previous = running;
        }
    }
    Box::pin(converge(context, config, &wanted, rollback)).await?;
    software::restore(context, rollback).await
}

async fn generate(
    context: &Context,
    config: &Config,
    rollback: &Rollback,
) -> Result<Manifests, Problem> {
    let mut generated =
        command::dry_run(context, &["control-plane", "all"], &config.for_init()).await?;
    if rollback.record.manifests.contains_key(ETCD) {
        let running = current(context, ETCD)?;
        let config = config
            .clone()
            .with_etcd_data(&etcd_manifest::data_dir(&running)?);
        let mut staged = command::dry_run(context, &["etcd", "local"], &config.for_init()).await?;
        if let Some(text) = staged.remove(etcd_manifest::MANIFEST) {
            let text = manifests::for_member(&text, &running)?;
            generated.insert(etcd_manifest::MANIFEST.to_owned(), text);
        }
    }
    let mut wanted = Manifests::new();
    for (pod, previous) in &rollback.record.manifests {
        let text = generated.get(&file_name(pod)).ok_or_else(|| {
            Problem::new(
                "kubeadm-failed",
                format!("kubeadm has not generated a manifest for {pod}"),
            )
        })?;
        let checksum = changed_files(context, text, rollback)?;
        wanted.insert(
            pod.clone(),
            manifests::annotated(text, previous, checksum.as_deref())?,
        );
    }
    Ok(wanted)
}

/// A checksum of the mounted files that this update has changed. It is salted, because the files may be secret and pods are not.
fn changed_files(
    context: &Context,
    manifest: &str,
    rollback: &Rollback,
) -> Result<Option<String>, Problem> {
    // The API server reloads its serving certificate.
    let serving = Layout::of(&context.paths).pki().join("apiserver");
    let mut hash = None;
    for file in rollback.files() {
        if file.with_extension("") != serving
            && manifests::mounts(manifest, &context.paths.on_host(file))
        {
            let hash = hash.get_or_insert_with(|| Sha256::new_with_prefix(&rollback.record.salt));
            hash.update(files::read_optional(file)?.unwrap_or_default());
        }
    }
    Ok(hash.map(|hash| format!("sha256-{}", hex::encode(hash.finalize()))))
}

/// Replaces the manifests that differ, one at a time, and waits until every component serves.
async fn converge(
    context: &Context,
    config: &Config,
    wanted: &Manifests,
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    let differs = |pod: &str| {
        let live = files::read_text(&manifest(context, pod)).unwrap_or_default();
        wanted
            .get(pod)
            .is_some_and(|it| !manifests::same(it, &live))
    };
    if differs(ETCD) {
        require_data(context)?;
    }
    if differs(ETCD) || differs(API_SERVER) {
        context.say("stopping kube-apiserver");
        stop::api_server_for_restart(context).await?;
    }
    for pod in CONTROL_PLANE
        .into_iter()
        .filter(|it| wanted.contains_key(*it))
    {
        // The kubelet waits over ten seconds before it starts the successor of a static pod, so the controllers are replaced together.
        let is_controller = |name: &str| Component::ALL.iter().any(|it| it.name() == name);
        let together = wanted
            .iter()
            .filter(|(name, _)| *name == pod || (is_controller(pod) && is_controller(name)));
        for (name, text) in together.filter(|(name, _)| differs(name)) {
            context.say(format!("restarting {name}"));
            let old = containers::ids(name).await?;
            rollback.record.replaced.extend(old);
            rollback.save()?;
            files::write_atomic(&manifest(context, name), text.as_bytes(), 0o600)?;
        }
        let replaced = &rollback.record.replaced;
        wait::until_started(context, pod, &[pod], async || {
            let running = containers::ids(pod).await?;
            if running.is_empty() || !running.is_disjoint(replaced) {
                return Err(Problem::new(
                    "not-ready",
                    "its new container is not running",
                ));
            }
            match pod {
                ETCD => etcd_probe::health(config).await,
                _ => Ok(()),
            }
        })
        .await?;
        if pod == API_SERVER {
            files::remove(&stop::parked_path(&context.paths, stop::MANIFEST))?;
            wait::api_ready(context).await?;
        }
        if let Some(component) = Component::ALL.into_iter().find(|it| it.name() == pod) {
            controllers::wait_serving(context, component, &[pod]).await?;
        }
    }
    Ok(())
}

/// Without its data, a member would form a second cluster or return without the writes that it has acknowledged.
fn require_data(context: &Context) -> Result<(), Problem> {
    let manifest = current(context, ETCD)?;
    let data = etcd_manifest::data_dir(&manifest)?;
    if context.paths.at(&data).join("member/snap").is_dir() && !etcd_manifest::is_forced(&manifest)
    {
        return Ok(());
    }
    Err(
        Problem::new("etcd-unhealthy", "etcd cannot be restarted safely")
            .at(data)
            .because("its data is missing, or a recovery has not finished")
            .next("man quorate-recovery"),
    )
}

/// The `certSANs` that the user's documents have gained and lost.
fn serving_names(previous: &[String], current: &[String], config: &Config) -> SetServingNames {
    let names = |texts: &[String]| {
        let mut names = Vec::new();
        for (kind, document) in documents::parse(texts).unwrap_or_default() {
            if kind == Kind::Cluster {
                let listed = array(&document["apiServer"]["certSANs"]).iter();
                names.extend(listed.filter_map(|it| it.as_str()).map(str::to_owned));
            }
        }
        names
    };
    let (mut drop, mut add) = (names(previous), names(current));
    add.retain(|it| !drop.contains(it));
    drop.retain(|it| !config.has_cert_san(it));
    SetServingNames { names: add, drop }
}

/// A component's manifest, even if it has been set aside.
fn current(context: &Context, pod: &str) -> Result<String, Problem> {
    let parked = stop::parked_path(&context.paths, &file_name(pod));
    let live = manifest(context, pod);
    match pod == API_SERVER && !live.exists() {
        true => files::read_text(&parked),
        false => files::read_text(&live),
    }
}

fn manifest(context: &Context, pod: &str) -> PathBuf {
    Layout::of(&context.paths).manifests().join(file_name(pod))
}

fn file_name(pod: &str) -> String {
    format!("{pod}.yaml")
}
