//! Starts a trial pod on each node, and reads its log. A finding about one node has the node's name as its place.

use super::jobs::{self, POLL, jobs_in, of_trial, pods_in};
use super::namespace;
use crate::containerd::host_config;
use crate::context::{Context, Done, Outcome};
use crate::kubernetes::calls::NOT_FOUND;
use crate::kubernetes::inventory::KUBELET_CLIENT;
use crate::kubernetes::objects::pods::{self, BriefPod, BriefSpec};
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Event, Node, Pod};
use kube::api::LogParams;
use quorate_proto::check::{fatal, inconclusive, ok, untried};
use quorate_proto::v1::{
    CheckName, Code, Finding, NetworkNode, OrderResult, Problem, Reason, Severity, StartTrial,
};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const START: CheckName = CheckName::PodStart;
/// Allows for the election of a controller manager.
const START_TIMEOUT: Duration = Duration::from_secs(25);
/// The Job controller makes 20 calls a second, and several for each Job.
const PER_NODE: Duration = Duration::from_millis(300);
/// Longer than a webhook's default timeout, whose error names the webhook.
const CALL_TIMEOUT: Duration = Duration::from_secs(13);
const LOG_TIMEOUT: Duration = Duration::from_secs(6);
/// A node's last place is left to the user's pods.
const FREE_PLACES: usize = 2;
/// Events have no cache, so each list of them reads etcd.
const EVENTS_INTERVAL: Duration = Duration::from_secs(1);
/// A Node is Ready a little before its pod network is, and the kubelet then tries again.
const NEW_NODE_SECONDS: i64 = 30;
const DELETED: &str = "its trial pod was deleted, as by a drain";

/// Selects the pods that take a place on their node.
pub const TENANTS: &str = "status.phase!=Succeeded,status.phase!=Failed";

struct Trial<'a> {
    node: &'a str,
    name: String,
    job: Value,
    had_pod: bool,
    node_is_new: bool,
}

pub async fn run(context: &Context, order: &StartTrial) -> Done {
    let client = &client::connect(client::admin_target(&context.paths)?, CALL_TIMEOUT)?;
    let nodes = Api::<Node>::all(client.clone())
        .list_cached(&everything())
        .await?;
    let (pods, unfinished) = (
        Api::<BriefPod>::all(client.clone()),
        ListParams::default().fields(TENANTS),
    );
    let tenants = pods.list_map(&unfinished, |pod| Some(pod.spec)).await?;
    let own_image = host_config::current(&context.paths).sandbox_image();
    let any_image = || nodes.iter().find_map(|node| node.sandbox_image(None));
    let usual_image = own_image.as_deref().or_else(any_image);
    let mut outcome = Outcome::done();
    let mut trials = Vec::new();
    let result = &mut outcome.result;
    for (at, node) in order.nodes.iter().enumerate() {
        let object = nodes.iter().find(|object| object.name() == node);
        let ready_since =
            object.and_then(|object| object.condition("Ready")?.last_transition_time.timestamp());
        let used = tenants.iter().filter(|pod| pod.node_name == *node);
        match image_for(object, used.count(), usual_image) {
            Ok(image) => {
                let name = format!("quorate-check-{}-{at}", order.id);
                let job = jobs::job(&order.id, &name, node, image);
                trials.push(Trial {
                    node,
                    name,
                    job,
                    had_pod: false,
                    node_is_new: ready_since.is_some_and(|since| {
                        Timestamp::now().as_second() - since.as_second() < NEW_NODE_SECONDS
                    }),
                });
            }
            Err(cause) => result.findings.push(untried(START, node, cause)),
        }
    }
    let Some(first) = trials.first() else {
        return Ok(outcome);
    };
    let (admission, place) = namespace::choose(client, &first.job).await?;
    result.findings.push(admission);
    let Some(place) = place else {
        return Ok(outcome);
    };
    result.network_restricted = place.is_restricted;
    for trial in &mut trials {
        // A pod cannot renounce preemption without a PriorityClass. Where it could have a victim, it bypasses the scheduler.
        let is_victim =
            |pod: &BriefSpec| pod.node_name == trial.node && pod.priority < place.priority;
        if tenants.iter().any(is_victim) {
            trial.job["spec"]["template"]["spec"]["nodeName"] = json!(trial.node);
        }
        let jobs = jobs_in(client, place.namespace);
        let finding = match jobs.try_create(&PostParams::default(), &trial.job).await {
            Ok(Ok(_)) => continue,
            Ok(Err(refusal)) => untried(START, "", refusal),
            Err(error) if error.code == Code::ApiRefused => {
                let problem = Problem::new(Code::ApiRefused, "the cluster does not take writes")
                    .because(error.what)
                    .next(format!("quorate logs {} etcd", context.node()?.name));
                fatal(CheckName::Writes, problem)
            }
            Err(error) => return Err(error),
        };
        result.findings.push(finding);
        return Ok(outcome);
    }
    result
        .findings
        .push(ok(CheckName::Writes, "a new Job was stored"));
    watch(context, client, &order.id, place.namespace, trials, result).await?;
    Ok(outcome)
}

/// The error says why the node gets no pod.
fn image_for<'a>(
    node: Option<&'a Node>,
    used: usize,
    usual: Option<&'a str>,
) -> Result<&'a str, &'static str> {
    let node = node
        .filter(|node| node.is_ready())
        .ok_or("its Node is missing or not Ready")?;
    let allocatable = node.status().allocatable.as_ref();
    let places = allocatable.and_then(|it| it.get("pods")?.0.parse::<usize>().ok());
    if places.is_some_and(|places| used + FREE_PLACES > places) {
        return Err("the node has no room to spare under the kubelet's maxPods");
    }
    node.sandbox_image(usual)
        .ok_or("no sandbox image is known, and kubernetes.containerd.sandboxImage names none")
}

async fn watch(
    context: &Context,
    client: &Client,
    id: &str,
    namespace: &str,
    mut trials: Vec<Trial<'_>>,
    result: &mut OrderResult,
) -> Result<(), Problem> {
    let limit = trials.iter().fold(START_TIMEOUT, |sum, _| sum + PER_NODE);
    let deadline = Instant::now() + limit.min(context.time_left().saturating_sub(2 * LOG_TIMEOUT));
    let events = Api::<Event>::namespaced(client.clone(), namespace);
    let only_warnings = ListParams::default().fields("type=Warning");
    let mut warnings = Vec::new();
    let mut listed = Instant::now();
    let mut logs = JoinSet::new();
    while !trials.is_empty() {
        sleep(POLL).await;
        let is_late = Instant::now() >= deadline;
        let pods = pods_in(client, namespace).list_all(&of_trial(id)).await?;
        if is_late || listed.elapsed() >= EVENTS_INTERVAL {
            (warnings, listed) = (events.list_all(&only_warnings).await?, Instant::now());
        }
        for mut trial in std::mem::take(&mut trials) {
            let prefix = format!("{}-", trial.name);
            let is_own = |name: &str| name == trial.name || name.starts_with(&prefix);
            let pod = pods.iter().find(|pod| is_own(pod.name()));
            // A host with more than three name servers gives every pod this harmless warning.
            let warning = warnings.iter().rfind(|event| {
                is_own(text(&event.involved_object.name))
                    && text(&event.reason) != "DNSConfigForming"
            });
            trial.had_pod |= pod.is_some();
            let Some(finding) = verdict(&trial, pod, warning, is_late) else {
                trials.push(trial);
                continue;
            };
            if let Some(pod) = pod.filter(|_| finding.severity() == Severity::Ok) {
                let own = client::connect(client::admin_target(&context.paths)?, LOG_TIMEOUT)?;
                logs.spawn(read_log(
                    pods::beside(&own, pod),
                    pod.name_any(),
                    trial.node.to_owned(),
                ));
            }
            // A pod whose image cannot be pulled still has its network.
            let connected =
                pod.filter(|pod| !text(&pod.status().pod_ip).is_empty() && !pod.has_finished());
            result
                .network_nodes
                .extend(connected.map(|pod| NetworkNode {
                    name: trial.node.to_owned(),
                    pod_address: text(&pod.status().pod_ip).to_owned(),
                    kube_proxy: false,
                }));
            if !result.findings.contains(&finding) {
                result.findings.push(finding);
            }
        }
    }
    result.findings.extend(logs.join_all().await);
    Ok(())
}

/// `None` while the pod may still start.
fn verdict(
    trial: &Trial<'_>,
    pod: Option<&Pod>,
    warning: Option<&Event>,
    is_late: bool,
) -> Option<Finding> {
    let node = trial.node;
    let quote = warning.map(|event| format!("{}: {}", text(&event.reason), text(&event.message)));
    let of_cluster = |what: &str, component: &str| {
        Problem::new(Code::PodCannotStart, what)
            .because(format!("{component} has not acted on the trial"))
            .next(format!(
                "kubectl -n kube-system logs -l component={component}"
            ))
    };
    let Some(pod) = pod.filter(|pod| !pod.is_terminating()) else {
        if trial.had_pod {
            return Some(untried(START, node, DELETED));
        }
        let problem = of_cluster("a new Job gets no pod", "kube-controller-manager");
        return match quote {
            // The dry run has passed, so this refusal is new or meant for the controller's pods.
            Some(quote) => Some(untried(START, node, quote)),
            None => is_late.then(|| fatal(START, problem)),
        };
    };
    if pod.node_name().is_empty() {
        let scheduled = pod.condition("PodScheduled");
        return match scheduled.filter(|condition| condition.status == "False") {
            Some(refusal) => Some(untried(START, node, text(&refusal.message))),
            None => is_late
                .then(|| of_cluster("new pods are not scheduled", "kube-scheduler").fatal(START)),
        };
    }
    let container = items(&pod.status().container_statuses).first();
    let state = container
        .and_then(|status| status.state.clone())
        .unwrap_or_default();
    if state.running.is_some() && !text(&pod.status().pod_ip).is_empty() {
        return Some(passed(START, node, "a new pod has started"));
    }
    let waiting = state.waiting.unwrap_or_default();
    let (reason, message) = (text(&pod.status().reason), text(&pod.status().message));
    let waits_for = text(&waiting.reason);
    let why_it_waits = format!("{waits_for}: {}", text(&waiting.message));
    let cause = if waits_for.contains("Pull") {
        // AlwaysPullImages asks a registry, which may have the user's images and lack this one.
        return Some(inconclusive(START, node, why_it_waits).with_reason(Reason::ImagePull));
    } else if reason.starts_with("OutOf") {
        return Some(untried(START, node, message));
    } else if !message.is_empty() {
        format!("{reason}: {message}")
    } else if let Some(exit) = state.terminated {
        format!("{}: {}", text(&exit.reason), text(&exit.message))
    } else if waits_for.ends_with("Error") {
        why_it_waits
    } else if is_late
        || warning.is_some_and(|event| {
            !trial.node_is_new && text(&event.reason).starts_with("FailedCreatePod")
        })
    {
        quote.unwrap_or_else(|| {
            "the kubelet has neither started it in time nor reported an error".to_owned()
        })
    } else {
        return None;
    };
    let problem = Problem::new(
        Code::PodCannotStart,
        format!("a new pod does not start on {node}"),
    )
    .at(node)
    .because(cause)
    .next(format!("quorate logs {node} kubelet"));
    Some(fatal(START, problem))
}

fn passed(name: CheckName, node: &str, what: &str) -> Finding {
    let seen = Problem::new(Code::Ok, what).at(node);
    Finding::new(name, Severity::Ok, Some(seen))
}

async fn read_log(pods: Api<Pod>, pod: String, node: String) -> Finding {
    const NAME: CheckName = CheckName::PodLogs;
    let first_byte = LogParams {
        limit_bytes: Some(1),
        ..LogParams::default()
    };
    let mut log = client::unless(&[NOT_FOUND], pods.logs(&pod, &first_byte).await);
    // The API server may still have had a connection from before the node's reboot.
    if log
        .as_ref()
        .is_err_and(|error| error.what.contains("connection reset"))
    {
        log = client::unless(&[NOT_FOUND], pods.logs(&pod, &first_byte).await);
    }
    match log {
        Ok(Some(_)) => passed(NAME, &node, "a new pod's log was read"),
        Ok(None) => untried(
            NAME,
            &node,
            "the kubelet at the Node's address does not have the trial pod",
        ),
        Err(error) => {
            let now = pods.find(&pod).await;
            if now.is_ok_and(|pod| pod.is_none_or(|pod| pod.is_terminating())) {
                return untried(NAME, &node, DELETED);
            }
            // The kubelet names the user that it has refused.
            let next = match error.what.contains("user=kube-apiserver-kubelet-client") {
                true => format!("put back the ClusterRoleBinding {KUBELET_CLIENT}: quorate repair"),
                false => format!(
                    "let the control planes reach port 10250 of {node}, and read: quorate logs {node} kubelet"
                ),
            };
            let problem = Problem::new(
                Code::PodLogsUnreadable,
                format!("the logs of pods on {node} cannot be read"),
            )
            .at(&node)
            .because(error.what)
            .next(next);
            fatal(NAME, problem)
        }
    }
}
