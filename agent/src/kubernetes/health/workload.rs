//! Deployments, DaemonSets and StatefulSets: how far they have rolled out, and why their pods do not run.

use super::pod::{FailureKind, PodFailure, PodHealth, State, failure_in_events};
use super::quote_output;
use crate::json::lenient_structs;
use crate::kubernetes::api::{Api, cached, percent_encode};
use crate::kubernetes::types::{ConditionType, Event, Operator, Pod, Selector, WorkloadObject};
use jiff::Timestamp;
use quorate_proto::mask::{CUT, Secrets};
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::time::Duration;

/// Events are read for at most this many pods of a workload. The others usually fail for the same reason.
const PODS_EXPLAINED: usize = 3;
/// A log comes from the pod's kubelet, which may be unreachable.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);
const LOG_BYTES: usize = 256 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Controller {
    Deployment,
    DaemonSet,
    StatefulSet,
}

impl Controller {
    pub fn resource(self) -> String {
        format!("{self:?}s").to_lowercase()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workload {
    pub kind: Controller,
    pub namespace: String,
    pub name: String,
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}/{}", self.kind, self.namespace, self.name)
    }
}

lenient_structs! {
    struct ManifestObject { api_version: Option<String>, kind: Option<Controller>, metadata: ManifestMetadata }
    struct ManifestMetadata { namespace: Option<String>, name: Option<String> }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rollout {
    pub desired: u64,
    pub available: u64,
    /// Whether every pod that the controller replaces automatically has the newest template.
    pub updated: bool,
    /// How many pods have the newest template.
    pub newest: u64,
    /// The controller's reason for not creating pods, such as a quota or a missing service account.
    pub message: String,
    pub pods: Vec<PodHealth>,
    /// The last revision that has rolled out and the newest revision, for a StatefulSet that replaces all its pods by itself.
    pub revisions: Option<[String; 2]>,
    pub selector: String,
    pub uid: String,
}

impl Workload {
    pub fn system(kind: Controller, name: &str) -> Self {
        Workload {
            kind,
            namespace: "kube-system".to_owned(),
            name: name.to_owned(),
        }
    }

    pub fn coredns() -> Self {
        Workload::system(Controller::Deployment, "coredns")
    }

    pub fn kube_proxy() -> Self {
        Workload::system(Controller::DaemonSet, "kube-proxy")
    }

    /// The workload that an object of a manifest defines, if it is one.
    pub fn from_object(object: &Value) -> Option<Self> {
        let header = ManifestObject::deserialize(object).ok()?;
        // Custom resources of other API groups reuse these kinds.
        let is_built_in = header
            .api_version
            .is_none_or(|version| version.starts_with("apps/"));
        let namespace = header.metadata.namespace.filter(|name| !name.is_empty());
        Some(Workload {
            kind: header.kind.filter(|_| is_built_in)?,
            namespace: namespace.unwrap_or_else(|| "default".to_owned()),
            name: header.metadata.name?,
        })
    }

    pub fn all_of(objects: &[Value]) -> Vec<Self> {
        objects.iter().filter_map(Workload::from_object).collect()
    }

    pub fn path(&self) -> String {
        let resource = self.kind.resource();
        let namespace = percent_encode(&self.namespace);
        let name = percent_encode(&self.name);
        format!("/apis/apps/v1/namespaces/{namespace}/{resource}/{name}")
    }

    /// Reads the rollout status, without the pods. `None` if the workload does not exist.
    pub async fn rollout(&self, api: &mut Api) -> Result<Option<Rollout>, Problem> {
        let object = api.get(&self.path()).await?;
        Ok(object.map(|object| Rollout::read(self.kind, &object)))
    }

    /// Why the controller cannot create the pods that it lacks. Only a Deployment has that in its status.
    pub async fn refusal(&self, api: &mut Api, rollout: &Rollout) -> Option<String> {
        if self.kind == Controller::Deployment {
            return Some(rollout.message.clone()).filter(|message| !message.is_empty());
        }
        if rollout.updated && rollout.pods.len() as u64 >= rollout.desired {
            return None;
        }
        let path = events_path(&percent_encode(&self.namespace), &rollout.uid);
        let mut events: Vec<Event> = api.list(&path).await.ok()?;
        events.retain(|event| event.reason.ends_with("Create"));
        let newest = events
            .into_iter()
            .max_by_key(|event| (event.last_timestamp, event.r#type == "Normal"))?;
        (newest.reason == "FailedCreate").then_some(newest.message)
    }

    pub async fn pods(&self, api: &mut Api, rollout: &Rollout) -> Result<Vec<PodHealth>, Problem> {
        let namespace = percent_encode(&self.namespace);
        let selector = percent_encode(&rollout.selector);
        let path = format!("/api/v1/namespaces/{namespace}/pods?labelSelector={selector}");
        let pods = api.list(&cached(&path)).await?;
        read_pods(api, &pods).await
    }
}

impl Rollout {
    fn read(kind: Controller, object: &WorkloadObject) -> Self {
        let spec = &object.spec;
        let status = &object.status;
        let (desired, available, updated) = match kind {
            Controller::DaemonSet => (
                status.desired_number_scheduled,
                status.number_available,
                status.updated_number_scheduled,
            ),
            Controller::Deployment | Controller::StatefulSet => (
                spec.replicas.unwrap_or(1),
                status.available_replicas,
                status.updated_replicas,
            ),
        };
        let held_back = spec.update_strategy.rolling_update.partition;
        let manual = spec.update_strategy.r#type == "OnDelete" || spec.paused;
        let old_pods_remain = kind == Controller::Deployment && status.replicas > updated;
        let failure = status.conditions.get(ConditionType::ReplicaFailure);
        Rollout {
            desired,
            available,
            updated: object.is_observed()
                && (manual || (updated + held_back >= desired && !old_pods_remain)),
            newest: if object.is_observed() { updated } else { 0 },
            message: failure.map(|it| it.message.clone()).unwrap_or_default(),
            pods: Vec::new(),
            revisions: (object.is_observed()
                && !manual
                && held_back == 0
                && !status.update_revision.is_empty())
            .then(|| {
                [
                    status.current_revision.clone(),
                    status.update_revision.clone(),
                ]
            }),
            uid: object.metadata.uid.clone(),
            selector: selector(&spec.selector),
        }
    }

    pub fn is_complete(&self) -> bool {
        let is_settled = |pod: &PodHealth| pod.state == State::Ready;
        self.updated && self.available >= self.desired && self.pods.iter().all(is_settled)
    }

    /// Explains why the rollout is incomplete. A failing pod takes precedence over a slow one.
    pub async fn problem(&self, api: &mut Api, workload: &Workload, secrets: &Secrets) -> Problem {
        let failing = self.pods.iter().find_map(|pod| Some((pod, pod.failure()?)));
        if let Some((pod, failure)) = failing {
            return explain(pod, failure, &last_lines(api, pod, failure).await, secrets);
        }
        if let Some(message) = workload.refusal(api, self).await {
            let next = match message.contains("violates PodSecurity") {
                true => {
                    "set podSecurity: privileged for the add-on in kubernetes.addons, and apply the cluster file"
                }
                false => "correct what refuses them; the controller then tries again",
            };
            return Problem::new(
                Code::PodRefused,
                format!("the pods of {workload} are refused"),
            )
            .because(quote_output(&[format!("FailedCreate: {message}")], secrets))
            .next(next);
        }
        let unready = self.pods.iter().find_map(|pod| match &pod.state {
            State::Unschedulable(reason) => {
                Some(format!("pod {} cannot be scheduled: {reason}", pod.name))
            }
            State::Creating => Some(format!(
                "the containers of pod {} are being created",
                pod.name
            )),
            State::Running { ready: false } => {
                Some(format!("pod {} on {} is not ready", pod.name, pod.node))
            }
            State::Running { ready: true } | State::Ready | State::Failing(_) => None,
        });
        let cause = unready.unwrap_or_else(|| {
            "its controller has not created or replaced all of its pods yet".to_owned()
        });
        let available = self.available;
        let desired = self.desired;
        let Workload {
            kind,
            namespace,
            name,
        } = workload;
        Problem::new(
            Code::RolloutIncomplete,
            format!("{workload} has {available} of {desired} pods available"),
        )
        .because(cause)
        .next(format!("kubectl -n {namespace} describe {kind:?} {name}"))
    }
}

fn selector(selector: &Selector) -> String {
    let labels = selector
        .match_labels
        .0
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    let expressions = selector.match_expressions.iter().map(|it| {
        let key = &it.key;
        let values = it.values.join(",");
        match it.operator {
            Operator::In => format!("{key} in ({values})"),
            Operator::NotIn => format!("{key} notin ({values})"),
            Operator::DoesNotExist => format!("!{key}"),
            Operator::Exists | Operator::Other => key.clone(),
        }
    });
    labels.chain(expressions).collect::<Vec<_>>().join(",")
}

fn events_path(namespace: &str, uid: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/events?fieldSelector=involvedObject.uid%3D{uid}")
}

/// Reads pod objects, and looks up in their events why containers are not being created.
pub async fn read_pods(api: &mut Api, objects: &[Pod]) -> Result<Vec<PodHealth>, Problem> {
    let now = Timestamp::now();
    let mut pods: Vec<PodHealth> = objects
        .iter()
        .filter_map(|it| PodHealth::read(it, now))
        .collect();
    let creating = pods.iter_mut().filter(|it| it.state == State::Creating);
    for pod in creating.take(PODS_EXPLAINED) {
        let path = events_path(&pod.namespace, &pod.uid);
        if let Some(failure) = failure_in_events(&api.list(&path).await?) {
            pod.state = State::Failing(failure);
        }
    }
    Ok(pods)
}

/// The last lines of a crashed container. Empty for other failures, and if the log cannot be read.
pub async fn last_lines(api: &mut Api, pod: &PodHealth, failure: &PodFailure) -> Vec<String> {
    let FailureKind::Crash {
        container,
        restarted,
    } = &failure.kind
    else {
        return Vec::new();
    };
    log_lines(api, &pod.path(), container, *restarted).await
}

/// The last lines of a container's current or previous run, with their secrets. Empty if the log cannot be read.
pub async fn log_lines(
    api: &mut Api,
    pod_path: &str,
    container: &str,
    previous: bool,
) -> Vec<String> {
    let path = format!(
        "{pod_path}/log?container={container}&previous={previous}&tailLines=100&limitBytes={LOG_BYTES}"
    );
    let mut text = api.text(&path, LOG_TIMEOUT).await.unwrap_or_default();
    // The kubelet may have stopped within a secret, whose start is masked only before this mark.
    if text.len() >= LOG_BYTES {
        text.push_str(CUT);
    }
    let printable = |line: &str| line.replace(char::is_control, " ");
    text.lines().map(printable).collect()
}

pub fn explain(
    pod: &PodHealth,
    failure: &PodFailure,
    lines: &[String],
    secrets: &Secrets,
) -> Problem {
    let name = format!("pod {}/{}", pod.namespace, pod.name);
    let cannot_start = |what| (Code::PodCannotStart, what);
    let (code, what) = match &failure.kind {
        FailureKind::Crash { container, .. } => (
            Code::CrashLoop,
            format!("container {container} of {name} is in a crash loop"),
        ),
        FailureKind::Image => cannot_start(format!("the image of {name} cannot be pulled")),
        FailureKind::Create => cannot_start(format!("a container of {name} cannot be created")),
        FailureKind::Mount => cannot_start(format!("a volume of {name} cannot be mounted")),
        FailureKind::Sandbox => cannot_start(format!("the sandbox of {name} cannot be created")),
    };
    let next = if failure.kind == FailureKind::Image {
        "correct the image name, or add the image with `quorate artifacts add`, then apply the cluster file again"
    } else {
        "correct the cause, then apply the cluster file again"
    };
    let lines = [lines, std::slice::from_ref(&failure.message)].concat();
    Problem::new(code, what)
        .at(&pod.node)
        .because(quote_output(&lines, secrets))
        .next(next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_rollout_is_complete_when_the_controller_has_nothing_left_to_do() {
        use Controller::{DaemonSet, Deployment, StatefulSet};
        let old_pods =
            json!({"desiredNumberScheduled": 3, "numberAvailable": 3, "updatedNumberScheduled": 1});
        let three = |replicas, updated| json!({"replicas": replicas, "availableReplicas": 3, "updatedReplicas": updated});
        for (kind, spec, status, expected) in [
            (DaemonSet, json!({}), old_pods.clone(), false),
            (
                DaemonSet,
                json!({"updateStrategy": {"type": "OnDelete"}}),
                old_pods,
                true,
            ),
            (Deployment, json!({"replicas": 3}), three(3, 3), true),
            (Deployment, json!({"replicas": 3}), three(4, 3), false),
            (Deployment, json!({"replicas": 4}), three(4, 4), false),
            (StatefulSet, json!({"replicas": 3}), three(3, 1), false),
            (
                StatefulSet,
                json!({"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}}),
                three(3, 1),
                true,
            ),
        ] {
            let object = json!({"spec": spec, "status": status});
            assert_eq!(
                Rollout::read(kind, &object.clone().into()).is_complete(),
                expected,
                "{object}"
            );
        }
        let unobserved = json!({"metadata": {"generation": 1}, "status": {}});
        assert!(!Rollout::read(DaemonSet, &unobserved.into()).is_complete());
    }

    #[tokio::test]
    async fn the_event_of_a_refused_daemon_set_is_quoted() {
        let fake = crate::kubernetes::testing::FakeApi::start().await;
        let event = json!({"reason": "FailedCreate", "message": "violates PodSecurity"});
        fake.put(
            "/api/v1/namespaces/kube-system/events?fieldSelector=involvedObject.uid%3Du",
            json!({"items": [event]}),
        );
        let object = json!({"metadata": {"uid": "u"}, "status": {"desiredNumberScheduled": 3}});
        let rollout = Rollout::read(Controller::DaemonSet, &object.into());
        let problem = rollout
            .problem(
                &mut fake.client(),
                &Workload::kube_proxy(),
                &Secrets::default(),
            )
            .await;
        assert_eq!(problem.cause, "FailedCreate: violates PodSecurity");
    }

    #[test]
    fn selectors_become_queries() {
        let expressions = json!([
            {"key": "b", "operator": "In", "values": ["x", "y"]},
            {"key": "c", "operator": "DoesNotExist"},
        ]);
        let both = json!({"matchLabels": {"a": "1"}, "matchExpressions": expressions});
        assert_eq!(selector(&both.into()), "a=1,b in (x,y),!c");
    }
}
