//! Updates the static pods of a control plane. kubeadm generates the manifests in a dry run, and only those that differ are replaced.
//! They keep the edits that were made on the node.
//! The rollback replaces them in the same way, with the previous manifests.

pub mod etcd_patch;
pub mod restart;

use super::{attempt, manifests, node_files};
use crate::containerd::{CONTROL_PLANE, containers};
use crate::context::{Context, Done, Outcome};
use crate::etcd::alarms;
use crate::host::files;
use crate::kubeadm::config::Config;
use crate::kubeadm::crash_loop::{API_SERVER, ETCD};
use crate::kubeadm::documents::{self, Kind};
use crate::kubeadm::static_pod::Component;
use crate::kubeadm::{
    baseline, etcd_data_guard, etcd_hash_check, etcd_manifest, etcd_probe, ownership, security,
    trust, wait,
};
use crate::kubernetes::objects::kubeadm_config::cert_sans;
use crate::orders::certificates::serving;
use crate::orders::install::update::{self as software, Scope};
use crate::orders::kubeadm::control_plane::finish::controllers;
use crate::orders::kubeadm::control_plane::{images, reconfigure, stop};
use crate::orders::membership::before_stop;
use crate::state::rollback::{Part, Rollback};
use quorate_proto::v1::{Code, Install, Problem, SetServingNames, UpdateControlPlane};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The time that a rollback keeps for writing one file.
const LAST_RESORT: Duration = Duration::from_secs(2);

/// Manifests by component.
type Manifests = BTreeMap<String, String>;

pub async fn run(context: &Context, order: &UpdateControlPlane, install: &Install) -> Done {
    ownership::require(context)?;
    let config = Config::of(context)?;
    let generated = undoable(context, async |context, rollback| {
        update(context, order, install, &config, rollback).await
    })
    .await?;
    baseline::store(&context.paths, generated)?;
    reconfigure::record(context, &config)?;
    node_files::record(context, order.files.as_ref())?;
    Ok(Outcome::done())
}

/// Makes a change, and undoes it if it fails. It goes back to the current manifests, unless an interrupted update has kept earlier ones.
async fn undoable<T>(
    context: &Context,
    change: impl AsyncFnOnce(&Context, &mut Rollback) -> Result<T, Problem>,
) -> Result<T, Problem> {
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
    attempt::run(context, rollback, change, async |rollback| {
        undo(context, rollback).await
    })
    .await
}

async fn update(
    context: &Context,
    order: &UpdateControlPlane,
    install: &Install,
    config: &Config,
    rollback: &mut Rollback,
) -> Result<baseline::Files, Problem> {
    software::install(context, install, Scope::Tools, rollback).await?;
    // Only the new kubeadm knows its version of etcd.
    images::ensure_present(context, config).await?;
    images::pull(context, config).await?;
    node_files::update(context, order.files.as_ref(), rollback)?;
    security::write_files(context)?;
    let generated = generate(context, config, rollback).await?;
    let wanted = adapt(context, config, &generated, rollback)?;
    Box::pin(converge(context, &wanted, rollback)).await?;
    let names = serving_names(
        &order.previous_documents,
        &context.cluster()?.kubeadm_documents,
        config,
    );
    if !names.names.is_empty() || !names.drop.is_empty() {
        for file in ["apiserver.crt", "apiserver.key"] {
            rollback.keep(&context.paths.pki().join(file))?;
        }
        serving::run(context, &names).await?;
    }
    Ok(generated)
}

/// Even if the rollback fails, the API server's manifest is back in place, so the kubelet starts it as soon as etcd serves.
async fn undo(context: &Context, rollback: &mut Rollback) -> Result<(), Problem> {
    // The order must not be cut off before the manifest is back.
    let limit = context.time_left().saturating_sub(LAST_RESORT);
    let undone = tokio::time::timeout(limit, Box::pin(restore(context, rollback))).await;
    let undone = undone.unwrap_or_else(|_| {
        Err(Problem::new(
            Code::OrderTimeout,
            "it did not finish in time",
        ))
    });
    if let Some(text) = rollback.record.manifests.get(API_SERVER)
        && !manifest(context, API_SERVER).exists()
    {
        files::write_atomic(&manifest(context, API_SERVER), text.as_bytes(), 0o600)?;
    }
    undone
}

async fn restore(context: &Context, rollback: &mut Rollback) -> Result<(), Problem> {
    rollback.restore_files()?;
    let mut wanted = rollback.record.manifests.clone();
    if let Some(previous) = wanted.get_mut(ETCD) {
        // A newer minor version that serves may have migrated the data.
        let running = current(context, ETCD)?;
        let serves = wait::until(context, ETCD, super::ETCD_START, async || {
            etcd_probe::health(&context.paths).await
        });
        if manifests::lowers_etcd(&running, previous) && serves.await.is_ok() {
            context.say("etcd keeps its new version, because it is never downgraded");
            *previous = running;
        }
    }
    Box::pin(converge(context, &wanted, rollback)).await?;
    software::restore(context, rollback).await
}

async fn generate(
    context: &Context,
    config: &Config,
    rollback: &Rollback,
) -> Result<baseline::Files, Problem> {
    let has_etcd = rollback.record.manifests.contains_key(ETCD);
    let running = has_etcd.then(|| current(context, ETCD)).transpose()?;
    let mut generated = baseline::static_pods(context, config, running.as_deref()).await?;
    if let Some((text, running)) = generated.get_mut(etcd_manifest::MANIFEST).zip(running) {
        *text = manifests::for_member(text, &running, config.has_etcd_tag())?;
    }
    Ok(generated)
}

/// Adds the local edits and quorate's annotations of the previous manifests.
fn adapt(
    context: &Context,
    config: &Config,
    generated: &baseline::Files,
    rollback: &Rollback,
) -> Result<Manifests, Problem> {
    let mut wanted = Manifests::new();
    for (pod, previous) in &rollback.record.manifests {
        let text = generated.get(&file_name(pod)).ok_or_else(|| {
            Problem::new(
                Code::KubeadmFailed,
                format!("kubeadm has not generated a manifest for {pod}"),
            )
        })?;
        let text = baseline::with_edits(context, &file_name(pod), previous, text)?;
        let text = trust::with_signer(&context.paths, &text)?;
        let checksum = changed_files(context, &text, rollback)?;
        let mut text = manifests::annotated(&text, previous, checksum.as_deref())?;
        if pod == ETCD && etcd_hash_check::is_set(previous) {
            text = etcd_hash_check::added(&text)?.unwrap_or(text);
        }
        // A member that lacks the guards gets them when it restarts anyway.
        if pod == ETCD && !manifests::same(&text, previous) {
            text = with_guards(config, text)?;
        }
        wanted.insert(pod.clone(), text);
    }
    Ok(wanted)
}

/// etcd's manifest with the hash check and the data guard.
fn with_guards(config: &Config, manifest: String) -> Result<String, Problem> {
    let manifest = etcd_hash_check::added(&manifest)?.unwrap_or(manifest);
    let manifest = etcd_data_guard::without_bootstrap(&manifest)?;
    let guarded = etcd_data_guard::kept(&manifest)?.filter(|_| !config.is_rootless());
    Ok(guarded.unwrap_or(manifest))
}

/// A checksum of the mounted files that this update has changed. It is salted, because the files may be secret and pods are not.
fn changed_files(
    context: &Context,
    manifest: &str,
    rollback: &Rollback,
) -> Result<Option<String>, Problem> {
    // The API server reloads its serving certificate.
    let serving = context.paths.pki().join("apiserver");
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

/// Replaces the manifests that differ, and waits until every component serves.
async fn converge(
    context: &Context,
    wanted: &Manifests,
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    let restarts_etcd = differs(context, wanted, ETCD);
    if restarts_etcd {
        require_data(context)?;
        before_stop::wait_until_restart_is_safe(context).await?;
    }
    let restarts_api = restarts_etcd || differs(context, wanted, API_SERVER);
    if restarts_api {
        context.say("stopping kube-apiserver");
        stop::close_api_server(context).await?;
    }
    // The kubelet waits over ten seconds before it starts the successor of a static pod, so the controllers' turn begins early. They
    // talk only to this node's API server, and so never to an older one.
    for component in Component::ALL {
        replace(context, wanted, component.name(), rollback).await?;
    }
    if restarts_api {
        stop::end_api_server(context).await?;
    }
    // Another member may have failed while the API server stopped.
    if restarts_etcd {
        before_stop::wait_until_restart_is_safe(context).await?;
    }
    if wanted.contains_key(ETCD) {
        replace(context, wanted, ETCD, rollback).await?;
        wait_replaced(context, ETCD, rollback).await?;
        wait::until_started(context, ETCD, &[ETCD], async || {
            etcd_probe::health(&context.paths).await
        })
        .await?;
        // A larger quota ends the alarm, and the update of the cluster's objects needs to write.
        if restarts_etcd && let Err(problem) = alarms::disarm_if_room(context).await {
            context.warn(problem);
        }
    }
    replace(context, wanted, API_SERVER, rollback).await?;
    wait_replaced(context, API_SERVER, rollback).await?;
    files::remove(&stop::parked_path(&context.paths, stop::MANIFEST))?;
    wait::api_ready(context).await?;
    for component in Component::ALL {
        wait_replaced(context, component.name(), rollback).await?;
        controllers::wait_serving(context, component, &[component.name()]).await?;
    }
    Ok(())
}

fn differs(context: &Context, wanted: &Manifests, pod: &str) -> bool {
    let live = files::text_or_empty(&manifest(context, pod));
    let text = wanted.get(pod);
    text.is_some_and(|it| !manifests::same(it, &live))
}

/// Writes a manifest if it differs, and records the containers that it replaces.
async fn replace(
    context: &Context,
    wanted: &Manifests,
    pod: &str,
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    let Some(text) = wanted.get(pod).filter(|_| differs(context, wanted, pod)) else {
        return Ok(());
    };
    context.say(format!("restarting {pod}"));
    rollback.record.replaced.extend(containers::ids(pod).await?);
    rollback.save()?;
    files::write_atomic(&manifest(context, pod), text.as_bytes(), 0o600)
}

async fn wait_replaced(
    context: &Context,
    pod: &'static str,
    rollback: &Rollback,
) -> Result<(), Problem> {
    wait::until_started(context, pod, &[pod], async || {
        let running = containers::ids(pod).await?;
        let is_new = running.is_disjoint(&rollback.record.replaced);
        let Some(id) = running.first().filter(|_| is_new) else {
            let what = "its new container is not running";
            return Err(Problem::new(Code::NotReady, what));
        };
        let matches =
            manifests::is_run_by(&current(context, pod)?, &containers::arguments(id).await?);
        wait::ready_if(matches, "its container has other flags than its manifest")
    })
    .await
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
        Problem::new(Code::EtcdUnhealthy, "etcd cannot be restarted safely")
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
                names.extend(cert_sans(&document));
            }
        }
        names
    };
    let mut drop = names(previous);
    let mut add = names(current);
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
    context.paths.manifests().join(file_name(pod))
}

fn file_name(pod: &str) -> String {
    format!("{pod}.yaml")
}
