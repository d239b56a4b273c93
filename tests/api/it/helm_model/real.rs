//! Plays the moves with real Helm. A hook's pod waits until this has seen it, and then ends as its Job's annotation says.

use super::{Ending, HANGS_MS, Move, Outcome, Snapshot};
use crate::support::client::{
    CLAIMS, CONFIG_MAPS, Client, Collection, DEPLOYMENTS, JOBS, PODS, Resource, SECRETS,
    is_deleted, name_of,
};
use crate::support::kubelet::{self, Behavior};
use crate::support::process::Process;
use crate::support::{objects, wait_for};
use anyhow::{Context, Result, bail};
use quorate_agent::paths::Paths;
use quorate_model::helm::{
    Chart, DeletePolicy, Hook, HookEvent, Hooks, JobPhase, Kind, Labels, Object, Pods, Request,
    Status,
};
use quorate_proto::helm::Helm;
use quorate_tests::kit::programs::Programs;
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;

const RELEASE: &str = "app";
const CHART: &str = "chart";
/// The annotation of a hook with the image name of its pod's last [`Behavior`].
const ENDS_AS: &str = "ends-as";

pub struct RealRelease {
    api: Client,
    helm: Helm,
    program: PathBuf,
    kubeconfig: PathBuf,
    namespace: String,
    /// It has the chart, and is Helm's home.
    folder: PathBuf,
    /// The UIDs of the Jobs that have run.
    seen_jobs: Vec<Value>,
}

impl RealRelease {
    pub fn new(paths: &Paths, programs: &Programs, helm: Helm, namespace: &str) -> Result<Self> {
        let folder = paths.root().join(namespace);
        fs::create_dir_all(folder.join(CHART).join("templates"))?;
        let description = "apiVersion: v2\nname: app\nversion: 1.0.0\n";
        fs::write(folder.join(CHART).join("Chart.yaml"), description)?;
        Ok(RealRelease {
            api: Client::new(paths)?,
            helm,
            program: match helm {
                Helm::V3 => programs.helm_3.clone(),
                Helm::V4 => programs.helm_4.clone(),
            },
            kubeconfig: paths.kubernetes("admin.conf"),
            namespace: namespace.to_owned(),
            folder,
            seen_jobs: Vec::new(),
        })
    }

    fn objects(&self, resource: Resource) -> Collection<'_> {
        self.api.within(&self.namespace, resource)
    }

    pub fn play(&mut self, next: &Move) -> Result<Outcome> {
        let secret = |number| format!("sh.helm.release.v1.{RELEASE}.v{number}");
        match next {
            Move::Helm(request) => return self.run(request),
            Move::Keep(claim) => {
                let annotations = json!({"helm.sh/resource-policy": "keep"});
                let patch = json!({"metadata": {"annotations": annotations}});
                self.objects(CLAIMS).patch(claim, &patch)?;
            }
            Move::DeleteRevision(number) => self.objects(SECRETS).delete(&secret(number))?,
            Move::LabelDeployed(number) => {
                let patch = json!({"metadata": {"labels": {"status": "deployed"}}});
                self.objects(SECRETS).patch(&secret(number), &patch)?;
            }
        }
        Ok(Outcome::default())
    }

    fn run(&mut self, request: &Request) -> Result<Outcome> {
        let arguments = self.arguments(request)?;
        let mut helm = Process::start(&self.program, |command| {
            command.args(arguments).current_dir(&self.folder);
            command.arg("--namespace").arg(&self.namespace);
            command.env("KUBECONFIG", &self.kubeconfig);
            command.env("HOME", &self.folder);
        })?;
        let mut hooks_run = Vec::new();
        let ending = wait_for("the end of Helm", || {
            if let Some((job, pod)) = self.new_hook()? {
                let ends_as = &job["metadata"]["annotations"][ENDS_AS];
                let mut ends = [Behavior::Completes, Behavior::Fails].into_iter();
                let end = ends.find(|end| *ends_as == end.image());
                end.map_or(Ok(()), |end| kubelet::play(&self.api, &pod, end))?;
                hooks_run.push(name_of(&job).to_owned());
                self.seen_jobs.push(job["metadata"]["uid"].clone());
                return Ok(end.is_none().then_some(Ending::Killed));
            }
            Ok(helm.exit_status()?.map(|status| match status.success() {
                true => Ending::Succeeded,
                false => Ending::Failed,
            }))
        })?;
        Ok(Outcome { ending, hooks_run })
    }

    /// It also writes the chart.
    fn arguments(&self, request: &Request) -> Result<Vec<String>> {
        let no_hooks = |hooks: &Hooks| format!("--no-hooks={}", *hooks == Hooks::Skip);
        let (verb, chart, labels, flags) = match request {
            Request::Rollback { to, hooks } => {
                let words = ["rollback", RELEASE, &to.to_string(), &no_hooks(hooks)];
                return Ok(words.map(str::to_owned).into());
            }
            Request::Install { chart, labels } => {
                let flags = vec!["--create-namespace".to_owned()];
                ("install", chart, labels, flags)
            }
            Request::Upgrade {
                chart,
                labels,
                hooks,
                history_max,
            } => {
                let flags = vec![no_hooks(hooks), format!("--history-max={history_max}")];
                ("upgrade", chart, labels, flags)
            }
        };
        let template = self.folder.join(CHART).join("templates/objects.yaml");
        fs::write(template, manifest(chart))?;
        let words = [verb, RELEASE, CHART, "--disable-openapi-validation"];
        let words = words.iter().chain(self.helm.upgrade_flags());
        let labels = labels.iter();
        let labels = labels.map(|(key, value)| format!("--labels={key}={value}"));
        let words = words.map(|word| (*word).to_owned());
        Ok(words.chain(flags).chain(labels).collect())
    }

    /// A Job that has not been seen yet, with its pod, once that runs.
    fn new_hook(&self) -> Result<Option<(Value, Value)>> {
        let mut jobs = self.objects(JOBS).list()?.into_iter();
        let Some(job) = jobs.find(|job| !self.seen_jobs.contains(&job["metadata"]["uid"])) else {
            return Ok(None);
        };
        let pod = self.objects(PODS).list()?.into_iter().find(|pod| {
            pod["metadata"]["labels"]["controller-uid"] == job["metadata"]["uid"]
                && pod["status"]["phase"] == "Running"
        });
        Ok(pod.map(|pod| (job, pod)))
    }

    pub fn snapshot(&self) -> Result<Snapshot> {
        let mut snapshot = Snapshot::default();
        for secret in self.objects(SECRETS).list()? {
            let mut labels: Labels = serde_json::from_value(secret["metadata"]["labels"].clone())?;
            let number = labels.get("version").context("no revision")?.parse()?;
            let status = status(labels.get("status").context("no status")?)?;
            labels.retain(|key, _| key.starts_with("test/"));
            snapshot.history.insert(number, (status, labels));
        }
        for resource in [CONFIG_MAPS, CLAIMS, DEPLOYMENTS] {
            for object in self.objects(resource).list()? {
                let content = object["metadata"]["labels"]["content"].as_str();
                if let Some(content) = content.filter(|_| !is_deleted(&object)) {
                    let name = name_of(&object).to_owned();
                    snapshot.objects.insert(name, content.to_owned());
                }
            }
        }
        for job in self.objects(JOBS).list()? {
            snapshot.jobs.insert(name_of(&job).to_owned(), phase(&job));
        }
        Ok(snapshot)
    }
}

fn status(label: &str) -> Result<Status> {
    Ok(match label {
        "deployed" => Status::Deployed,
        "superseded" => Status::Superseded,
        "failed" => Status::Failed,
        "pending-install" => Status::PendingInstall,
        "pending-upgrade" => Status::PendingUpgrade,
        "pending-rollback" => Status::PendingRollback,
        _ => bail!("the model lacks the status {label}"),
    })
}

fn phase(job: &Value) -> JobPhase {
    let has = |wanted: &str| {
        let mut conditions = job["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|condition| condition["type"] == wanted)
    };
    match (has("Complete"), has("Failed")) {
        (true, _) => JobPhase::Succeeded,
        (false, true) => JobPhase::Failed,
        (false, false) => JobPhase::Running,
    }
}

fn manifest(chart: &Chart) -> String {
    let hooks = chart.hooks.iter().enumerate();
    let hooks = hooks.map(|(weight, hook)| render_hook(hook, weight));
    let all = chart.objects.iter().map(render).chain(hooks);
    objects::yaml(&Vec::from_iter(all))
}

fn render(object: &Object) -> Value {
    let mut rendered = match object.kind {
        Kind::ConfigMap => objects::config_map(&object.name, ""),
        Kind::Claim => objects::claim(&object.name),
        Kind::Deployment(pods) => {
            let mut deployment = objects::deployment(&object.name, Behavior::Serves);
            deployment["spec"]["replicas"] = json!(if pods == Pods::Invalid { -1 } else { 0 });
            deployment
        }
    };
    rendered["metadata"]["labels"]["content"] = json!(object.content);
    rendered
}

fn render_hook(hook: &Hook, weight: usize) -> Value {
    let events = hook.events.iter().map(|event| match event {
        HookEvent::PreInstall => "pre-install",
        HookEvent::PostInstall => "post-install",
        HookEvent::PreUpgrade => "pre-upgrade",
        HookEvent::PostUpgrade => "post-upgrade",
        HookEvent::PreRollback => "pre-rollback",
        HookEvent::PostRollback => "post-rollback",
    });
    let policies = hook.delete_policies.iter().map(|policy| match policy {
        DeletePolicy::BeforeHookCreation => "before-hook-creation",
        DeletePolicy::HookSucceeded => "hook-succeeded",
        DeletePolicy::HookFailed => "hook-failed",
    });
    let end = match (hook.lasts_ms, hook.fails) {
        (HANGS_MS, _) => Behavior::Waits,
        (_, true) => Behavior::Fails,
        (_, false) => Behavior::Completes,
    };
    let job = objects::job(&hook.name, Behavior::Waits);
    let mut job = objects::hook(&Vec::from_iter(events).join(","), job);
    job["metadata"]["annotations"]["helm.sh/hook-weight"] = json!(weight.to_string());
    job["metadata"]["annotations"][ENDS_AS] = json!(end.image());
    match hook.delete_policies.is_empty() {
        true => job,
        false => objects::with_policy(&Vec::from_iter(policies).join(","), job),
    }
}
