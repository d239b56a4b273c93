//! Applies the add-ons, and waits until their workloads have rolled out and the cluster DNS resolves a Service.

mod data;
mod helm;
mod objects;
mod pod_security;
mod put_back;
pub mod rollouts;
mod waiter;

pub use put_back::put_back;

use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::host::logs::known_secrets;
use crate::kube::api::Api;
use crate::kube::health::quote_output;
use crate::kube::health::workload::{self, Addon, Workload};
use crate::kube::kubectl::kubectl;
use crate::kubeadm::{crash_loop, flannel, ownership};
use crate::state::markers;
use quorate_proto::v1::{ApplyManifests, Code, Manifest, Problem};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use waiter::AddonWaiter;

const POLL: Duration = Duration::from_millis(500);
/// Pause between attempts to apply a file.
const RETRY: Duration = Duration::from_secs(3);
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

/// Applies one stage after the other. A stage ends with an add-on that is waited for.
async fn install(context: &Context, action: &ApplyManifests) -> Result<(), Problem> {
    let mut api = Api::new(&context.paths)?;
    let earlier = workload::recorded_addons(&mut api)
        .await?
        .unwrap_or_default();
    // An add-on keeps its record until its stage begins.
    let record = |manifest: &Manifest| {
        let known = earlier.iter().find(|it| it.name == manifest.name).cloned();
        known.unwrap_or(Addon {
            name: manifest.name.clone(),
            ..Addon::default()
        })
    };
    let mut records = Vec::from_iter(action.manifests.iter().map(record));
    let pins_flannel = !flannel::runs_without_variable(&mut api).await?;
    let (manifests, mut done) = (pinned(&action.manifests, pins_flannel), 0);
    pod_security::label_namespaces(&mut api, &manifests, true).await?;
    let mut workloads = Vec::new();
    let is_restore = context.restored_snapshot().is_some();
    for stage in manifests.split_inclusive(|manifest| manifest.wait) {
        let range = done..done + stage.len();
        done = range.end;
        let mut contents = Vec::new();
        for (manifest, record) in stage.iter().zip(&mut records[range.clone()]) {
            let version = match &manifest.chart {
                Some(chart) => helm::install(
                    context,
                    &mut api,
                    action,
                    &manifest.name,
                    chart,
                    record.last_good.as_deref(),
                )
                .await?
                .to_string(),
                None => files::sha256(manifest.yaml.as_bytes()).unwrap_or_default(),
            };
            record
                .rolled_out
                .take_if(|earlier| *earlier != version || is_restore);
            let all = objects_in(context, action, manifest, pins_flannel).await?;
            record.workloads = all.iter().filter_map(Workload::from_object).collect();
            if manifest.chart.is_some() && pins_flannel {
                flannel::in_release(&mut api, &record.workloads).await?;
            }
            if !manifest.pod_security.is_empty() {
                pod_security::wake(&mut api, &record.workloads, &manifest.pod_security).await?;
            }
            record.applied = true;
            // An unchanged add-on that is unwell, as with a machine down, must not keep a later one from being corrected.
            if record.rolled_out.is_none() || done == manifests.len() {
                workloads.extend_from_slice(&record.workloads);
            }
            record.has_values |= manifest.chart.iter().any(|chart| !chart.values.is_empty());
            contents.push((all, version));
        }
        workload::record_addons(&mut api, &records).await?;
        workloads = roll_out(
            context,
            action,
            &parse(stage)?,
            workloads,
            done == records.len(),
        )
        .await?;
        for ((all, version), record) in contents.iter().zip(&mut records[range]) {
            record.rolled_out = workloads.is_empty().then(|| version.clone());
            // Helm does not run for a release that is up to date, so its deleted objects stay missing.
            let names = Vec::from_iter(all.iter().flat_map(objects::names));
            record.objects.retain(|name, _| names.contains(name));
            record
                .objects
                .extend(objects::present(&mut api, all).await?);
        }
        for record in records.iter_mut().filter(|_| done == manifests.len()) {
            record.last_good.clone_from(&record.rolled_out);
        }
        workload::record_addons(&mut api, &records).await?;
    }
    Ok(())
}

fn pinned(manifests: &[Manifest], pins_flannel: bool) -> Vec<Manifest> {
    let mut all = manifests.to_vec();
    for manifest in all.iter_mut().filter(|_| pins_flannel) {
        manifest.yaml = flannel::in_manifest(&manifest.yaml);
    }
    all
}

async fn objects_in(
    context: &Context,
    action: &ApplyManifests,
    manifest: &Manifest,
    pins_flannel: bool,
) -> Result<Vec<Value>, Problem> {
    let Some(chart) = &manifest.chart else {
        return Ok(objects::read(&manifest.yaml));
    };
    helm::objects(context, action, &manifest.name, chart, pins_flannel).await
}

/// Applies the files, and waits for the workloads. The last stage also waits for DNS.
///
/// Returns the workloads if they cannot start without a cloud controller manager, which a later stage may bring.
async fn roll_out(
    context: &Context,
    action: &ApplyManifests,
    files: &[&Manifest],
    addons: Vec<Workload>,
    is_last: bool,
) -> Result<Vec<Workload>, Problem> {
    let end =
        Instant::now() + Duration::from_secs(action.wait_seconds.into()).min(context.time_left());
    let mut wait = AddonWaiter::new(context, action.nodes as usize, addons)?;
    let mut deferred = apply(context, files).await?;
    let seen = rollouts::read_workloads(&mut wait.api, &wait.workloads).await?;
    rollouts::replace_failing(&mut wait.api, &seen).await?;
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
                wait.rolled_out = None;
            }
        }
    }
}

/// Returns the files that contain objects.
fn parse(manifests: &[Manifest]) -> Result<Vec<&Manifest>, Problem> {
    let mut files = Vec::new();
    for manifest in manifests {
        let documents: Vec<Value> =
            serde_saphyr::from_multiple(&manifest.yaml).map_err(|error| {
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
            .timeout(context.time_left())
            .run()
            .await?;
        if output.success() {
            context.say(format!("applied {}", file.name));
            continue;
        }
        let lines = Vec::from_iter(output.stderr.lines().map(str::to_owned));
        let secrets = known_secrets(context.material.as_deref());
        let mentions = |signs: &[&str]| signs.iter().any(|sign| output.stderr.contains(sign));
        let (not_yet, unavailable) = (mentions(&TRANSIENT_ERRORS), mentions(&UNAVAILABLE));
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
