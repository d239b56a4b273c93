//! Applies the add-ons, and waits until their workloads have rolled out and the cluster DNS resolves a Service.

mod helm;
mod objects;
mod pod_security;
pub mod rollouts;

use crate::context::{Context, Done, Outcome};
use crate::kube::api::{Api, cached};
use crate::kube::health::dns::{self, Resolution};
use crate::kube::health::findings::{lacks_network, no_network};
use crate::kube::health::pod::{PodHealth, State};
use crate::kube::health::quote;
use crate::kube::health::workload::{self, Addon, Controller, Workload};
use crate::kube::inventory;
use crate::kube::kubectl::kubectl;
use crate::kube::objects::nodes::NODES;
use crate::kube::types::{Node, Object, Pod};
use crate::kubeadm::{crash_loop, flannel, ownership};
use crate::state::markers;
use quorate_proto::problem::WARNING;
use quorate_proto::v1::{ApplyManifests, Code, Manifest, Problem};
use rollouts::{Failures, WorkloadStatus};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(500);
/// Pause between attempts to apply a file.
const RETRY: Duration = Duration::from_secs(3);
/// How long an operator that has rolled out may take to install its kinds, serve its webhook or create a pod network.
const OPERATOR_GRACE: Duration = Duration::from_secs(45);
/// How long kube-proxy may take to route the DNS Service's address to a pod that already answers.
const ROUTING_GRACE: Duration = Duration::from_secs(20);
/// How long the cluster DNS may fail continuously while its pods run and nothing else is starting.
const DNS_GRACE: Duration = Duration::from_secs(120);
const REFUSAL_GRACE: Duration = Duration::from_secs(5);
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
    for stage in manifests.split_inclusive(ends_stage) {
        let range = done..done + stage.len();
        done = range.end;
        let (mut contents, mut workloads) = (Vec::new(), Vec::new());
        for (manifest, record) in stage.iter().zip(&mut records[range.clone()]) {
            if let Some(chart) = &manifest.chart {
                helm::install(context, &mut api, action, &manifest.name, chart).await?;
            }
            let all = objects_in(context, action, manifest, pins_flannel).await?;
            record.workloads = all.iter().filter_map(Workload::from_object).collect();
            if manifest.chart.is_some() && pins_flannel {
                flannel::in_release(&mut api, &record.workloads).await?;
            }
            if !manifest.pod_security.is_empty() {
                pod_security::wake(&mut api, &record.workloads, &manifest.pod_security).await?;
            }
            record.applied = true;
            workloads.extend_from_slice(&record.workloads);
            contents.push(all);
        }
        workload::record_addons(&mut api, &records).await?;
        roll_out(
            context,
            action,
            &parse(stage)?,
            workloads,
            done == records.len(),
        )
        .await?;
        for (all, record) in contents.iter().zip(&mut records[range]) {
            // Helm does not run for a release that is up to date, so its deleted objects stay missing.
            let names = Vec::from_iter(all.iter().flat_map(objects::names));
            record.objects.retain(|name, _| names.contains(name));
            record
                .objects
                .extend(objects::present(&mut api, all).await?);
        }
        workload::record_addons(&mut api, &records).await?;
    }
    Ok(())
}

fn ends_stage(manifest: &Manifest) -> bool {
    manifest.wait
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

/// Applies the deleted objects of the add-ons that have one of these `names`, and waits for the named workloads, also for kubeadm's.
pub async fn put_back(
    context: &Context,
    action: &ApplyManifests,
    names: &[String],
) -> Result<(), Problem> {
    let mut api = Api::new(&context.paths)?;
    let mut records = workload::recorded_addons(&mut api)
        .await?
        .unwrap_or_default();
    let mut workloads = vec![Workload::kube_proxy(), Workload::coredns()];
    workloads.extend(records.iter().flat_map(|record| record.workloads.clone()));
    let mut lost = Vec::from_iter(
        names
            .iter()
            .filter_map(|name| name.strip_prefix("Namespace "))
            .map(str::to_owned),
    );
    for workload in &workloads {
        if names.contains(&workload.to_string())
            && !api
                .exists(&format!("/api/v1/namespaces/{}", workload.namespace))
                .await?
        {
            lost.push(workload.namespace.clone());
        }
    }
    records.retain(|record| {
        inventory::objects_of(record)
            .keys()
            .any(|name| names.contains(name))
    });
    if !records.is_empty() {
        pod_security::label_namespaces(&mut api, &action.manifests, false).await?;
    }
    let pins_flannel = !flannel::runs_without_variable(&mut api).await?;
    let mut files = Vec::new();
    for manifest in pinned(&action.manifests, pins_flannel) {
        let Some(record) = records
            .iter()
            .find(|record| record.name == manifest.name || record.name.is_empty())
        else {
            continue;
        };
        // A release is lost with its namespace.
        if let Some(chart) = &manifest.chart
            && helm::revisions(&mut api, &manifest.name, &chart.namespace)
                .await?
                .is_empty()
        {
            helm::install(context, &mut api, action, &manifest.name, chart).await?;
            if pins_flannel {
                flannel::in_release(&mut api, &record.workloads).await?;
            }
        }
        let all = objects_in(context, action, &manifest, pins_flannel).await?;
        let lost = if manifest.chart.is_some() {
            &[][..]
        } else {
            &lost[..]
        };
        let yaml = objects::deleted(&mut api, all, names, lost).await?;
        files.push(Manifest { yaml, ..manifest });
    }
    let (new, old): (Vec<_>, Vec<_>) = workloads
        .into_iter()
        .partition(|workload| names.contains(&workload.to_string()));
    roll_out(context, action, &parse(&files)?, new, false).await?;
    for workload in &old {
        renew_tokens(context, &mut api, workload, names).await?;
    }
    Ok(())
}

/// Rolls a workload whose ServiceAccount was put back. Its pods have tokens of the deleted one, which the API server refuses.
async fn renew_tokens(
    context: &Context,
    api: &mut Api,
    workload: &Workload,
    names: &[String],
) -> Result<(), Problem> {
    let (path, namespace) = (workload.path(), &workload.namespace);
    let object: Value = api.get_or_empty(&path).await?;
    let name = object["spec"]["template"]["spec"]["serviceAccountName"]
        .as_str()
        .unwrap_or_default();
    if names.contains(&format!("ServiceAccount {namespace}/{name}")) {
        let account: Object = api
            .get_or_empty(&format!(
                "/api/v1/namespaces/{namespace}/serviceaccounts/{name}"
            ))
            .await?;
        let annotations = json!({"quorate.dev/service-account": account.metadata.uid});
        api.merge(
            &path,
            &json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}),
        )
        .await?;
        context.say(format!(
            "replacing the pods of {workload}, whose tokens are no longer valid"
        ));
    }
    Ok(())
}

/// Applies the files, and waits for the workloads. The last stage also waits for DNS.
async fn roll_out(
    context: &Context,
    action: &ApplyManifests,
    files: &[&Manifest],
    addons: Vec<Workload>,
    is_last: bool,
) -> Result<(), Problem> {
    let end =
        Instant::now() + Duration::from_secs(action.wait_seconds.into()).min(context.time_left());
    let api = Api::new(&context.paths)?;
    let mut wait = AddonWaiter {
        context,
        api,
        expected_nodes: action.nodes as usize,
        workloads: [
            addons.as_slice(),
            &[Workload::kube_proxy(), Workload::coredns()],
        ]
        .concat(),
        addons,
        failures: Failures::default(),
        rolled_out: None,
        pod_responds_since: None,
        dns_failing_since: None,
        refused_since: None,
    };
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
            (None, None) => return Ok(()),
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
        let lines: Vec<String> = output
            .stderr
            .lines()
            .map(crate::host::logs::redact)
            .collect();
        let mentions = |signs: &[&str]| signs.iter().any(|sign| output.stderr.contains(sign));
        let (not_yet, unavailable) = (mentions(&TRANSIENT_ERRORS), mentions(&UNAVAILABLE));
        let code = if unavailable && !not_yet {
            Code::ApiUnavailable
        } else {
            Code::ManifestsRefused
        };
        let problem = Problem::new(code, format!("the API server did not accept {}", file.name))
            .because(quote(&lines))
            .next("correct the manifest and apply the cluster file again");
        if !not_yet && !unavailable {
            return Err(problem);
        }
        deferred.get_or_insert((&files[index..], problem));
    }
    Ok(deferred)
}

struct AddonWaiter<'a> {
    context: &'a Context,
    api: Api,
    expected_nodes: usize,
    addons: Vec<Workload>,
    /// The add-ons, kube-proxy, CoreDNS, and a pod network that an operator has created.
    workloads: Vec<Workload>,
    failures: Failures,
    /// When the add-ons' workloads finished rolling out.
    rolled_out: Option<Instant>,
    /// When a DNS pod started to answer on its pod IP but not on the Service IP.
    pod_responds_since: Option<Instant>,
    /// When DNS started to fail continuously with nothing left to start.
    dns_failing_since: Option<Instant>,
    /// When Pod Security first refused a pod.
    refused_since: Option<Instant>,
}

impl AddonWaiter<'_> {
    fn grace_is_over(&self) -> bool {
        self.rolled_out
            .is_some_and(|it| it.elapsed() >= OPERATOR_GRACE)
    }

    /// Returns what is still pending. A permanent error ends the wait. While more is to be applied, DNS is not waited for.
    async fn poll(&mut self, applying: bool) -> Result<Option<Problem>, Problem> {
        // A poll that ends early, as with an overloaded API server, restarts the grace period.
        let dns_fails = self.dns_failing_since.take();
        let seen = rollouts::read_workloads(&mut self.api, &self.workloads).await?;
        let nodes: Vec<Node> = self.api.list(&cached(NODES)).await?;
        let nodes_missing = nodes.len() < self.expected_nodes;
        if let Some(problem) = self
            .failures
            .permanent(&mut self.api, &seen, nodes_missing)
            .await?
        {
            return Err(problem);
        }
        for (workload, rollout) in &seen {
            // kube-proxy on a node that is down must not keep an add-on from being changed, so it is waited for only while it crashes.
            let awaited = self.addons.contains(workload)
                || rollout.pods.iter().any(|it| it.failure().is_some());
            if awaited && !rollout.is_complete() {
                if self.addons.contains(workload) {
                    self.rolled_out = None;
                    if rollout.desired > 0
                        && rollout.pods.iter().all(PodHealth::is_ready)
                        && let Some(refusal) = pod_security::refusal(&mut self.api, workload).await
                    {
                        // The add-on may still label its namespace itself.
                        let since = self.refused_since.get_or_insert_with(Instant::now);
                        return if since.elapsed() < REFUSAL_GRACE {
                            Ok(Some(refusal))
                        } else {
                            Err(refusal)
                        };
                    }
                } else if applying {
                    continue;
                }
                return Ok(Some(rollout.problem(&mut self.api, workload).await));
            }
        }
        self.rolled_out.get_or_insert_with(Instant::now);
        if applying {
            return Ok(None);
        }
        let problem = match dns::resolve(&mut self.api, &self.context.paths).await? {
            Resolution::NotInstalled => return Ok(None),
            Resolution::Resolved(sentence) => {
                return Ok(self.finish(format!("the cluster DNS at {sentence}")));
            }
            Resolution::PodOnly(problem) => {
                let since = self.pod_responds_since.get_or_insert_with(Instant::now);
                return Ok(match since.elapsed() < ROUTING_GRACE {
                    true => Some(problem),
                    // Some replacements of kube-proxy route Service addresses for pods only.
                    false => self.finish(format!("{WARNING}from this node, {problem}")),
                });
            }
            Resolution::Failed(problem) => problem,
        };
        if dns_has_started(&seen, &nodes) {
            let since = dns_fails.unwrap_or_else(Instant::now);
            if since.elapsed() >= DNS_GRACE {
                return Err(self.with_dns_log(&seen, problem).await);
            }
            self.dns_failing_since = Some(since);
        }
        match lacks_network(&nodes) {
            true => self.network().await,
            false => self.dns_pods(&seen, &nodes, nodes_missing, problem).await,
        }
    }

    /// Adds the last lines of a CoreDNS pod that runs but is not ready. They say what it waits for.
    async fn with_dns_log(&mut self, seen: &WorkloadStatus, mut problem: Problem) -> Problem {
        let pods = coredns_pods(seen).unwrap_or_default();
        let unready = State::Running { ready: false };
        if let Some(pod) = pods.iter().find(|it| it.state == unready) {
            let mut lines = workload::log_lines(&mut self.api, pod, "coredns", false).await;
            lines.push(format!(
                "pod {} on {} runs but is not ready",
                pod.name, pod.node
            ));
            problem.cause = quote(&lines);
        }
        problem
    }

    fn finish(&self, line: String) -> Option<Problem> {
        self.context.say(line);
        None
    }

    /// Waits for a pod network, unless the add-ons include none.
    async fn network(&mut self) -> Result<Option<Problem>, Problem> {
        let mut on_host = self.api.list(&cached("/api/v1/pods")).await?;
        on_host.retain(is_addon_on_host);
        let plugins: Vec<Workload> = on_host.iter().filter_map(network_plugin).collect();
        let may_come = !plugins.is_empty() || (!on_host.is_empty() && !self.grace_is_over());
        for plugin in plugins {
            if !self.workloads.contains(&plugin) {
                self.workloads.push(plugin);
            }
        }
        Ok(match may_come {
            true => Some(
                no_network()
                    .because("the add-ons have not configured a CNI plugin on any node")
                    .next("kubectl get pods --all-namespaces"),
            ),
            false => self.finish(format!("{WARNING}{}", no_network())),
        })
    }

    /// Waits for CoreDNS, unless no node of the cluster file accepts its pods.
    async fn dns_pods(
        &mut self,
        seen: &WorkloadStatus,
        nodes: &[Node],
        nodes_missing: bool,
        unresolved: Problem,
    ) -> Result<Option<Problem>, Problem> {
        let coredns = seen
            .iter()
            .find(|(it, rollout)| *it == Workload::coredns() && !rollout.is_complete());
        let Some((workload, rollout)) = coredns else {
            return Ok(Some(unresolved));
        };
        let problem = rollout.problem(&mut self.api, workload).await;
        let unscheduled = rollout
            .pods
            .iter()
            .all(|it| matches!(it.state, State::Unschedulable(_)));
        let no_node = unscheduled
            && !nodes_missing
            && !nodes.is_empty()
            && nodes.iter().all(excludes_coredns);
        Ok(match no_node {
            true => self.finish(format!(
                "{WARNING}every node has a taint that CoreDNS does not tolerate: {problem}"
            )),
            false => Some(problem),
        })
    }
}

/// `None` if the cluster has no CoreDNS.
fn coredns_pods(seen: &WorkloadStatus) -> Option<&[PodHealth]> {
    let (_, rollout) = seen.iter().find(|(it, _)| *it == Workload::coredns())?;
    Some(&rollout.pods)
}

/// Whether CoreDNS runs, and neither a pod nor the network of a node is still being set up.
fn dns_has_started(seen: &WorkloadStatus, nodes: &[Node]) -> bool {
    let runs = |pod: &PodHealth| matches!(pod.state, State::Ready | State::Running { .. });
    let mut pods = seen.iter().flat_map(|(_, rollout)| &rollout.pods);
    coredns_pods(seen).is_none_or(|it| it.iter().any(runs))
        && pods.all(|it| it.state != State::Creating)
        && !nodes.chunks(1).any(lacks_network)
}

/// Whether a pod runs in the host's network, as every pod network and its operator do, and is not one of kubeadm's.
fn is_addon_on_host(pod: &Pod) -> bool {
    let owner = pod.metadata.owner_references.first();
    pod.spec.host_network
        && owner.is_none_or(|it| it.kind != "Node")
        && pod.metadata.labels.text("k8s-app") != "kube-proxy"
}

/// Returns the pod's DaemonSet if the pod mounts the host's CNI directories.
fn network_plugin(pod: &Pod) -> Option<Workload> {
    let mounts_cni = pod.host_paths().any(|it| it.contains("/cni"));
    let owner = pod.metadata.owner_references.first()?;
    (mounts_cni && owner.kind == "DaemonSet").then(|| Workload {
        kind: Controller::DaemonSet,
        namespace: pod.metadata.namespace.clone(),
        name: owner.name.clone(),
    })
}

/// Whether a node has a taint that keeps CoreDNS off it, and that does not go away by itself.
fn excludes_coredns(node: &Node) -> bool {
    let harmless = [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/network-unavailable",
        crate::kubeadm::control_plane_role::CONTROL_PLANE,
        "CriticalAddonsOnly",
    ];
    node.spec.taints.iter().any(|taint| {
        let key = taint.key.as_str();
        taint.effect != "PreferNoSchedule"
            && !harmless.contains(&key)
            && !key.ends_with("agent-not-ready")
    })
}

#[cfg(test)]
mod tests;
