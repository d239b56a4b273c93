//! Applies the add-ons, and waits until their workloads have rolled out and the cluster DNS resolves a Service.

mod changed;
mod pod_security;
mod preview;
mod put_back;
mod replaced_images;
mod traefik;
mod waiter;

pub use preview::preview;
pub use put_back::put_back;

use crate::context::{Context, Done, Outcome};
use crate::deployed::jobs::Job;
use crate::deployed::{POLL, held, objects};
use crate::helm::{Decision, Release, Revisions, migrations};
use crate::host::files;
use crate::host::logs::known_secrets;
use crate::kubeadm::address_pins::AddressPins;
use crate::kubeadm::{crash_loop, ownership};
use crate::kubernetes::api::Api;
use crate::kubernetes::health::addons::{
    Addon, Attempt, record_addons, recorded_addons, take_over,
};
use crate::kubernetes::health::quote_output;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::kubectl::kubectl;
use crate::state::markers;
use changed::{Changed, ChangedAddon};
use quorate_proto::v1::{ApplyManifests, Code, InterruptJobs, Manifest, Problem};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use waiter::AddonWaiter;

/// Pause between attempts to apply a file.
const RETRY: Duration = Duration::from_secs(3);
/// Enough for a file of thousands of objects on a busy API server.
const KUBECTL_TIMEOUT: Duration = Duration::from_secs(600);
/// kubectl errors that go away once another add-on has started.
const TRANSIENT_ERRORS: [&str; 5] = [
    "no matches for kind",
    "ensure CRDs are installed",
    "failed calling webhook",
    "conversion webhook",
    "(NotFound)",
];
/// Errors of an API server that is starting or overloaded.
const UNAVAILABLE: [&str; 9] = [
    "Unable to connect",
    "connection refused",
    "was refused",
    "connection reset",
    "(ServiceUnavailable)",
    "(TooManyRequests)",
    "(Timeout)",
    "etcdserver:",
    "unexpected EOF",
];

pub async fn run(context: &Context, action: &ApplyManifests) -> Done {
    ownership::require(context)?;
    if markers::load(&context.paths)?.manifests == action.digest {
        return Ok(Outcome::done());
    }
    let controllers = [crash_loop::CONTROLLER_MANAGER, crash_loop::SCHEDULER];
    crash_loop::guard(context, &controllers, install(context, action)).await?;
    markers::update(&context.paths, |it| it.manifests.clone_from(&action.digest))?;
    Ok(Outcome::done())
}

/// Ends what the releases run once, at a person's request. Whatever waits for it then goes on.
pub async fn interrupt_jobs(context: &Context, action: &InterruptJobs) -> Done {
    ownership::require(context)?;
    let mut api = Api::new(&context.paths)?;
    let records = recorded_addons(&api.kube()).await?.unwrap_or_default();
    let named = action
        .releases
        .iter()
        .map(|(release, namespace)| Revisions { release, namespace });
    // A rollback also waits for a chart that only the failed version has.
    let all = Vec::from_iter(named.chain(records.iter().filter_map(attempted_release)));
    for revisions in all {
        let content = revisions.newest_content(&mut api).await?;
        migrations::interrupt(context, &mut api, content).await?;
    }
    Ok(Outcome::done())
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
    api: &mut Api,
    action: &ApplyManifests,
    records: &[Addon],
) -> Result<(), Problem> {
    let attempted = Vec::from_iter(records.iter().filter_map(attempted_release));
    let mut changes_release = false;
    for manifest in action.manifests.iter().filter(|_| !attempted.is_empty()) {
        let record = records.iter().find(|record| record.name == manifest.name);
        if let Some((chart, record)) = manifest.chart.as_ref().zip(record) {
            let release = Release::new(context, action, &manifest.name, chart);
            let decision = release.decide(api, record).await?;
            changes_release |= ![Decision::Keep, Decision::Install].contains(&decision);
        }
    }
    let timeout = Duration::from_secs(action.wait_seconds.into());
    for revisions in attempted.into_iter().filter(|_| changes_release) {
        let content = revisions.newest_content(api).await?;
        migrations::await_end(context, api, &content, timeout, true).await?;
    }
    Ok(())
}

/// Applies one stage after the other. A stage ends with an add-on that is waited for.
async fn install(context: &Context, action: &ApplyManifests) -> Result<(), Problem> {
    let mut api = Api::new(&context.paths)?;
    take_over(&api.kube(), &context.node()?.name).await?;
    let earlier = recorded_addons(&api.kube()).await?.unwrap_or_default();
    traefik::ensure_only_one(&api.kube(), &action.manifests).await?;
    Box::pin(await_earlier_attempts(context, &mut api, action, &earlier)).await?;
    // An add-on keeps its record until its stage begins.
    let record = |manifest: &Manifest| {
        let known = earlier.iter().find(|it| it.name == manifest.name).cloned();
        known.unwrap_or(Addon {
            name: manifest.name.clone(),
            ..Addon::default()
        })
    };
    let mut records = Vec::from_iter(action.manifests.iter().map(record));
    let pins = AddressPins::read(&mut api, context).await?;
    let manifests = pinned(&action.manifests, pins);
    let mut done = 0;
    pod_security::label_namespaces(&api.kube(), &manifests, true).await?;
    let mut workloads = Vec::new();
    let mut changed = Vec::new();
    let is_restore = context.restored_snapshot().is_some();
    for stage in manifests.split_inclusive(|manifest| manifest.wait) {
        let range = done..done + stage.len();
        done = range.end;
        let mut contents = Vec::new();
        for (manifest, at) in stage.iter().zip(range.clone()) {
            let release = manifest.chart.as_ref();
            let release = release.map(|chart| Release::new(context, action, &manifest.name, chart));
            let version = match &release {
                Some(release) => {
                    Box::pin(change_release(&mut api, release, &mut records, at)).await?;
                    release.newest(&mut api).await?.to_string()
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
            let all = objects_in(context, &mut api, action, manifest, pins).await?;
            record.workloads = Workload::all_of(&all);
            match &release {
                Some(release) if is_changed => {
                    changed.push(changed_release(&mut api, release, record, &all).await?)
                }
                _ if record.rolled_out.is_none() => changed.push(ChangedAddon::manifest(&all)),
                _ => {}
            }
            if manifest.chart.is_some() {
                pins.in_release(&mut api, &all).await?;
            }
            if !manifest.pod_security.is_empty() {
                pod_security::wake(&api.kube(), &record.workloads, &manifest.pod_security).await?;
            }
            record.applied = true;
            // An unchanged add-on that is unwell, as with a machine down, must not keep a later one from being corrected.
            if record.rolled_out.is_none() || done == manifests.len() {
                workloads.extend_from_slice(&record.workloads);
            }
            record.has_values |= manifest.chart.iter().any(|chart| !chart.values.is_empty());
            contents.push((all, version));
        }
        record_addons(&api.kube(), &records).await?;
        let is_last = done == records.len();
        let awaited = changed.iter().cloned();
        let awaited = match is_last {
            true => awaited.collect(),
            false => awaited.map(ChangedAddon::without_operators).collect(),
        };
        let stage = Box::pin(held::without_managed_volumes(&api.kube(), stage)).await?;
        let files = parse(&stage)?;
        workloads = Box::pin(roll_out(
            context, action, &files, workloads, awaited, is_last,
        ))
        .await?;
        // That includes the add-ons whose workloads were postponed until now.
        for record in records[..done].iter_mut().filter(|_| workloads.is_empty()) {
            record.attempt = None;
        }
        for ((all, version), record) in contents.iter().zip(&mut records[range]) {
            record.rolled_out = workloads.is_empty().then(|| version.clone());
            // Helm does not run for a release that is up to date, so its deleted objects stay missing.
            let names = Vec::from_iter(all.iter().flat_map(objects::names));
            record.objects.retain(|name, _| names.contains(name));
            record
                .objects
                .extend(objects::present(&api.kube(), all).await?);
        }
        for record in records.iter_mut().filter(|_| done == manifests.len()) {
            record.last_good.clone_from(&record.rolled_out);
        }
        record_addons(&api.kube(), &records).await?;
    }
    Ok(())
}

/// Records the attempt before Helm begins, because what becomes of it decides the next one.
async fn change_release(
    api: &mut Api,
    release: &Release<'_>,
    records: &mut [Addon],
    at: usize,
) -> Result<(), Problem> {
    let record = &mut records[at];
    let decision = release.prepare(api, record).await?;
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
            record.attempt = record.attempt_at(release.newest(api).await?);
            return Ok(());
        }
    };
    record.namespace = Some(release.revisions.namespace.to_owned());
    record_addons(&api.kube(), records).await?;
    release.change(api, decision).await
}

async fn changed_release(
    api: &mut Api,
    release: &Release<'_>,
    record: &Addon,
    objects: &[Value],
) -> Result<ChangedAddon, Problem> {
    let changed_at = release.changed_at(api, record).await?;
    let changed = ChangedAddon::release(objects, release.revisions, changed_at);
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
    context: &Context,
    api: &mut Api,
    action: &ApplyManifests,
    manifest: &Manifest,
    pins: AddressPins,
) -> Result<Vec<Value>, Problem> {
    let Some(chart) = &manifest.chart else {
        return Ok(objects::read(&manifest.yaml));
    };
    let release = Release::new(context, action, &manifest.name, chart);
    Box::pin(release.objects(api, pins)).await
}

/// Applies the files, and waits for the workloads. The last stage also waits for DNS.
///
/// Returns the workloads if they cannot start without a cloud controller manager, which a later stage may bring.
async fn roll_out(
    context: &Context,
    action: &ApplyManifests,
    files: &[&Manifest],
    addons: Vec<Workload>,
    changed: Vec<ChangedAddon>,
    is_last: bool,
) -> Result<Vec<Workload>, Problem> {
    let timeout = Duration::from_secs(action.wait_seconds.into());
    let deadline = || Instant::now() + timeout.min(context.time_left());
    let mut end = deadline();
    let changed = Changed::new(context, changed, timeout)?;
    let mut wait = AddonWaiter::new(context, action.nodes as usize, addons, changed, timeout)?;
    let mut deferred = apply(context, files).await?;
    wait.replace_failing().await?;
    let mut said = String::new();
    loop {
        let began = Instant::now();
        let waiting_for = match wait.poll(deferred.is_some() || !is_last).await {
            Ok(waiting_for) => waiting_for,
            Err(problem) if problem.is_permanent() => return Err(problem),
            // The API server may be busy while other control planes join.
            Err(problem) => Some(problem),
        };
        let problem = match (&deferred, waiting_for) {
            (Some((_, refusal)), _) if wait.grace_is_over() => return Err(refusal.clone()),
            (Some((_, refusal)), _) => refusal.clone(),
            (None, Some(problem)) => problem,
            (None, None) => return Ok(wait.postponed()),
        };
        if wait.changed.has_pending_job() {
            end = deadline();
        }
        if Instant::now() >= end {
            // A permanent failure would have ended the wait earlier.
            return Err(Problem {
                code: Code::RolloutIncomplete.into(),
                what: format!("after {} s, {}", action.wait_seconds, problem.what),
                ..problem
            });
        }
        if said != problem.what {
            context.say(format!("waiting: {}", problem.what));
            said = problem.what;
        }
        // Pod lists grow with the cluster, so the pause grows with the time that a poll takes.
        tokio::time::sleep(POLL.max(began.elapsed()).min(RETRY)).await;
        if let Some((rest, _)) = deferred {
            tokio::time::sleep(RETRY).await;
            deferred = apply(context, rest).await?;
            if deferred.is_none() {
                wait.start_over();
            }
        }
    }
}

/// Returns the files that contain objects.
fn parse(manifests: &[Manifest]) -> Result<Vec<&Manifest>, Problem> {
    let mut files = Vec::new();
    for manifest in manifests {
        let documents: Vec<Value> =
            quorate_proto::yaml::from_multiple(&manifest.yaml).map_err(|error| {
                Problem::new(Code::ManifestsRefused, crate::json::yaml_error(&error))
                    .at(&manifest.name)
            })?;
        let has_objects = documents
            .iter()
            .any(|document| !document.is_null() && document["items"] != json!([]));
        files.extend(has_objects.then_some(manifest));
    }
    Ok(files)
}

/// The files to apply again, and the reason why the first of them was rejected.
type Deferred<'a> = Option<(&'a [&'a Manifest], Problem)>;

/// Applies the files in their order. One that needs an add-on that is not up yet does not hold up the later ones, because the pod network
/// may be among them. They are applied again after it, so that the last file still wins.
async fn apply<'a>(context: &Context, files: &'a [&'a Manifest]) -> Result<Deferred<'a>, Problem> {
    let mut deferred = None;
    for (index, file) in files.iter().enumerate() {
        let output = kubectl(&context.paths)?
            // The cluster file decides the fields that it names, even if an operator has written them since.
            .args([
                "apply",
                "--server-side",
                "--force-conflicts",
                "--field-manager",
                "quorate",
                "-f",
                "-",
            ])
            .input(file.yaml.clone())
            .timeout(context.time_left().min(KUBECTL_TIMEOUT))
            .run()
            .await?;
        if output.success() {
            context.say(format!("applied {}", file.name));
            continue;
        }
        let lines = Vec::from_iter(output.stderr.lines().map(str::to_owned));
        let secrets = known_secrets(context.material.as_deref());
        let mentions = |signs: &[&str]| signs.iter().any(|sign| output.stderr.contains(sign));
        let not_yet = mentions(&TRANSIENT_ERRORS);
        let unavailable = mentions(&UNAVAILABLE);
        let code = if unavailable && !not_yet {
            Code::ApiUnavailable
        } else {
            Code::ManifestsRefused
        };
        let problem = Problem::new(code, format!("the API server did not accept {}", file.name))
            .because(quote_output(&lines, &secrets))
            .next("correct the manifest and apply the cluster file again");
        if !not_yet && !unavailable {
            return Err(problem);
        }
        deferred.get_or_insert((&files[index..], problem));
    }
    Ok(deferred)
}

#[cfg(test)]
mod tests;
