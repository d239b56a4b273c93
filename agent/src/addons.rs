//! Applies the add-ons, and waits until their workloads have rolled out and the cluster DNS resolves a Service.
//!
//! This file has the sequence. It reaches the cluster only through [`AddonCluster`], so that the simulation can run it on its model.

mod changed;
mod cluster;
mod network;
mod pod_security;
mod preview;
mod put_back;
mod refusals;
mod replaced_images;
mod roll_out;
mod traefik;
mod waiter;

pub use cluster::{AddonCluster, Stage};
pub use preview::preview;
pub use put_back::put_back;

use crate::context::{Context, Done, Outcome};
use crate::deployed::jobs::Job;
use crate::deployed::objects;
use crate::helm::{Decision, LiveCluster, Release, Revisions, migrations};
use crate::host::files;
use crate::kubeadm::address_pins::AddressPins;
use crate::kubeadm::{crash_loop, ownership};
use crate::kubernetes::health::addons::{Addon, Attempt};
use crate::kubernetes::health::workload::Workload;
use crate::state::markers;
use changed::ChangedAddon;
use quorate_proto::v1::{ApplyManifests, InterruptJobs, Manifest, Problem};
use serde_json::Value;
use std::time::Duration;

pub async fn run(context: &Context, action: &ApplyManifests) -> Done {
    ownership::require(context)?;
    if markers::load(&context.paths)?.manifests == action.digest {
        return Ok(Outcome::done());
    }
    let controllers = [crash_loop::CONTROLLER_MANAGER, crash_loop::SCHEDULER];
    let cluster = LiveCluster::new(context)?;
    crash_loop::guard(context, &controllers, install(context, &cluster, action)).await?;
    markers::update(&context.paths, |it| it.manifests.clone_from(&action.digest))?;
    Ok(Outcome::done())
}

pub async fn interrupt_jobs(context: &Context, action: &InterruptJobs) -> Done {
    ownership::require(context)?;
    interrupt(context, &LiveCluster::new(context)?, action).await?;
    Ok(Outcome::done())
}

/// Ends what the releases run once, at a person's request. Whatever waits for it then goes on.
pub async fn interrupt(
    context: &Context,
    cluster: &dyn AddonCluster,
    action: &InterruptJobs,
) -> Result<(), Problem> {
    let records = cluster.records().await?;
    let named = action
        .releases
        .iter()
        .map(|(release, namespace)| Revisions { release, namespace });
    // A rollback also waits for a chart that only the failed version has.
    let all = Vec::from_iter(named.chain(records.iter().filter_map(attempted_release)));
    for revisions in all {
        let content = cluster.newest_content(revisions).await?;
        migrations::interrupt(context, cluster, content).await?;
    }
    Ok(())
}

fn attempted_release(record: &Addon) -> Option<Revisions<'_>> {
    Some(Revisions {
        release: &record.name,
        namespace: record.attempt.and(record.namespace.as_deref())?,
    })
}

/// No release changes while the last attempt at any of them still runs, because one chart may migrate the database of another.
async fn await_earlier_attempts(
    context: &Context,
    cluster: &dyn AddonCluster,
    action: &ApplyManifests,
    records: &[Addon],
) -> Result<(), Problem> {
    let attempted = Vec::from_iter(records.iter().filter_map(attempted_release));
    let mut changes_release = false;
    for manifest in action.manifests.iter().filter(|_| !attempted.is_empty()) {
        let record = records.iter().find(|record| record.name == manifest.name);
        if let Some((chart, record)) = manifest.chart.as_ref().zip(record) {
            let release = Release::new(context, cluster, action, &manifest.name, chart);
            let decision = release.decide(record).await?;
            changes_release |= ![Decision::Keep, Decision::Install].contains(&decision);
        }
    }
    let timeout = Duration::from_secs(action.wait_seconds.into());
    for revisions in attempted.into_iter().filter(|_| changes_release) {
        let content = cluster.newest_content(revisions).await?;
        migrations::await_end(context, cluster, &content, timeout, true).await?;
    }
    Ok(())
}

/// Applies one stage after the other. A stage ends with an add-on that is waited for.
pub async fn install(
    context: &Context,
    cluster: &dyn AddonCluster,
    action: &ApplyManifests,
) -> Result<(), Problem> {
    cluster.take_over(&context.node()?.name).await?;
    let earlier = cluster.records().await?;
    cluster.admit(&action.manifests).await?;
    Box::pin(await_earlier_attempts(context, cluster, action, &earlier)).await?;
    // An add-on keeps its record until its stage begins.
    let record = |manifest: &Manifest| {
        let known = earlier.iter().find(|it| it.name == manifest.name).cloned();
        known.unwrap_or(Addon {
            name: manifest.name.clone(),
            ..Addon::default()
        })
    };
    let mut records = Vec::from_iter(action.manifests.iter().map(record));
    let pins = cluster.prepare(&action.manifests).await?;
    let manifests = pinned(&action.manifests, pins);
    let mut done = 0;
    let mut workloads = Vec::new();
    let mut changed = Vec::new();
    let is_restore = context.restored_snapshot().is_some();
    for stage in manifests.split_inclusive(|manifest| manifest.wait) {
        let range = done..done + stage.len();
        done = range.end;
        let mut contents = Vec::new();
        for (manifest, at) in stage.iter().zip(range.clone()) {
            let release = manifest.chart.as_ref();
            let release =
                release.map(|chart| Release::new(context, cluster, action, &manifest.name, chart));
            let version = match &release {
                Some(release) => {
                    Box::pin(change_release(cluster, release, &mut records, at)).await?;
                    release.newest().await?.to_string()
                }
                None => files::sha256(manifest.yaml.as_bytes()).unwrap_or_default(),
            };
            let record = &mut records[at];
            // An agent before 0.4.0 has recorded no versions.
            let is_known = record.rolled_out.is_some() || record.last_good.is_some();
            let is_changed = record.attempt.is_some()
                || (is_known && record.last_good.as_ref() != Some(&version));
            record
                .rolled_out
                .take_if(|earlier| *earlier != version || is_restore);
            let all = objects_in(manifest, release.as_ref(), pins).await?;
            record.workloads = Workload::all_of(&all);
            match &release {
                Some(release) if is_changed => {
                    changed.push(changed_release(release, record, &all).await?)
                }
                _ if record.rolled_out.is_none() => changed.push(ChangedAddon::manifest(&all)),
                _ => {}
            }
            cluster.adjust(manifest, &all, pins).await?;
            record.applied = true;
            // An unchanged add-on that is unwell, as with a machine down, must not keep a later one from being corrected.
            if record.rolled_out.is_none() || done == manifests.len() {
                workloads.extend_from_slice(&record.workloads);
            }
            record.has_values |= manifest.chart.iter().any(|chart| !chart.values.is_empty());
            contents.push((all, version));
        }
        cluster.record(&records).await?;
        let is_last = done == records.len();
        let awaited = changed.iter().cloned();
        let awaited = match is_last {
            true => awaited.collect(),
            false => awaited.map(ChangedAddon::without_operators).collect(),
        };
        let stage = Stage {
            manifests: stage,
            workloads,
            changed: awaited,
            is_last,
        };
        workloads = cluster.roll_out(action, stage).await?;
        // That includes the add-ons whose workloads were postponed until now.
        for record in records[..done].iter_mut().filter(|_| workloads.is_empty()) {
            record.attempt = None;
        }
        for ((all, version), record) in contents.iter().zip(&mut records[range]) {
            record.rolled_out = workloads.is_empty().then(|| version.clone());
            // Helm does not run for a release that is up to date, so its deleted objects stay missing.
            let names = Vec::from_iter(all.iter().flat_map(objects::names));
            record.objects.retain(|name, _| names.contains(name));
            record.objects.extend(cluster.present(all).await?);
        }
        for record in records.iter_mut().filter(|_| done == manifests.len()) {
            record.last_good.clone_from(&record.rolled_out);
        }
        cluster.record(&records).await?;
    }
    Ok(())
}

/// Records the attempt before Helm begins, because what becomes of it decides the next one.
async fn change_release(
    cluster: &dyn AddonCluster,
    release: &Release<'_>,
    records: &mut [Addon],
    at: usize,
) -> Result<(), Problem> {
    let record = &mut records[at];
    let decision = release.prepare(record).await?;
    record.attempt = match decision {
        Decision::Install | Decision::Reinstall => {
            // The revisions are counted from 1 again.
            record.rolled_out = None;
            record.last_good = None;
            Some(Attempt::Installation)
        }
        Decision::Upgrade => Some(Attempt::Upgrade),
        Decision::RollBack { .. } => None,
        Decision::Keep | Decision::Abandon(_) | Decision::Refuse => {
            record.attempt = record.attempt_at(release.newest().await?);
            return Ok(());
        }
    };
    record.namespace = Some(release.wanted.revisions.namespace.to_owned());
    cluster.record(records).await?;
    release.change(decision).await
}

async fn changed_release(
    release: &Release<'_>,
    record: &Addon,
    objects: &[Value],
) -> Result<ChangedAddon, Problem> {
    let changed_at = release.changed_at(record).await?;
    let changed = ChangedAddon::release(objects, release.wanted.revisions, changed_at);
    // A rollback may run an old migration again, whose failure says nothing about the old version.
    Ok(match record.attempt {
        Some(_) => changed.with_jobs(Job::all_of(objects)),
        None => changed,
    })
}

fn pinned(manifests: &[Manifest], pins: AddressPins) -> Vec<Manifest> {
    let pinned = |manifest: Manifest| Manifest {
        yaml: pins.in_manifest(manifest.yaml),
        ..manifest
    };
    manifests.iter().cloned().map(pinned).collect()
}

async fn objects_in(
    manifest: &Manifest,
    release: Option<&Release<'_>>,
    pins: AddressPins,
) -> Result<Vec<Value>, Problem> {
    match release {
        Some(release) => release.objects(pins).await,
        None => Ok(objects::read(&manifest.yaml)),
    }
}

#[cfg(test)]
mod tests;
