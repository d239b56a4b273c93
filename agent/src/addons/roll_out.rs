//! Applies files with kubectl, and waits until their workloads have rolled out.

use super::changed::{Changed, ChangedAddon};
use super::traefik;
use super::waiter::AddonWaiter;
use crate::context::Context;
use crate::deployed::POLL;
use crate::host::logs::known_secrets;
use crate::kubernetes::health::quote_output;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::kubectl::kubectl;
use quorate_proto::v1::{ApplyManifests, Code, Manifest, Problem};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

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

/// Applies the files, and waits for the workloads. The last stage also waits for DNS.
///
/// Returns the workloads if they cannot start without a cloud controller manager, which a later stage may bring.
pub async fn roll_out(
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
    wait.has_traefik = traefik::is_among(&action.manifests);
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
pub fn parse(manifests: &[Manifest]) -> Result<Vec<&Manifest>, Problem> {
    let mut files = Vec::new();
    for manifest in manifests {
        let documents: Vec<Value> =
            quorate_proto::yaml::from_multiple(&manifest.yaml).map_err(|error| {
                Problem::new(Code::ManifestsRefused, crate::yaml::yaml_error(&error))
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
