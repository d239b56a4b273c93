//! Deployments, DaemonSets and StatefulSets: how far they have rolled out, and why their pods do not run.

use super::pod::{FailureKind, PodFailure, PodHealth, State, failure_in_events, recency};
use super::quote_output;
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::Resource;
use kube::api::{ApiResource, DynamicObject, LogParams, ObjectMeta};
use kube::core::Selector;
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
    pub fn resource(self) -> ApiResource {
        match self {
            Controller::Deployment => ApiResource::erase::<Deployment>(&()),
            Controller::DaemonSet => ApiResource::erase::<DaemonSet>(&()),
            Controller::StatefulSet => ApiResource::erase::<StatefulSet>(&()),
        }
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
        let kind = Controller::deserialize(&object["kind"]).ok()?;
        // Custom resources of other API groups reuse these kinds.
        let version = object["apiVersion"].as_str();
        let is_built_in = version.is_none_or(|version| version.starts_with("apps/"));
        let metadata = &object["metadata"];
        let namespace = metadata["namespace"].as_str().filter(|it| !it.is_empty());
        is_built_in.then_some(Workload {
            kind,
            namespace: namespace.unwrap_or("default").to_owned(),
            name: metadata["name"].as_str()?.to_owned(),
        })
    }

    pub fn all_of(objects: &[Value]) -> Vec<Self> {
        objects.iter().filter_map(Workload::from_object).collect()
    }

    pub fn path(&self) -> String {
        let collection = DynamicObject::url_path(&self.kind.resource(), Some(&self.namespace));
        format!("{collection}/{}", self.name)
    }

    /// The workloads of its kind and namespace, for what is the same in all three kinds.
    pub fn api(&self, client: &Client) -> Api<DynamicObject> {
        Api::namespaced_with(client.clone(), &self.namespace, &self.kind.resource())
    }

    /// Reads the rollout status, without the pods. `None` if the workload does not exist.
    pub async fn rollout(&self, client: &Client) -> Result<Option<Rollout>, Problem> {
        let (client, namespace, name) = (client.clone(), &self.namespace, &self.name);
        let rollout = match self.kind {
            Controller::Deployment => {
                let api = Api::<Deployment>::namespaced(client, namespace);
                api.find(name).await?.as_ref().map(Rollout::of_deployment)
            }
            Controller::DaemonSet => {
                let api = Api::<DaemonSet>::namespaced(client, namespace);
                api.find(name).await?.as_ref().map(Rollout::of_daemon_set)
            }
            Controller::StatefulSet => {
                let api = Api::<StatefulSet>::namespaced(client, namespace);
                api.find(name).await?.as_ref().map(Rollout::of_stateful_set)
            }
        };
        rollout.transpose()
    }

    /// Why the controller cannot create the pods that it lacks. Only a Deployment has that in its status.
    pub async fn refusal(&self, client: &Client, rollout: &Rollout) -> Option<String> {
        if self.kind == Controller::Deployment {
            return Some(rollout.message.clone()).filter(|message| !message.is_empty());
        }
        if rollout.updated && rollout.pods.len() as u64 >= rollout.desired {
            return None;
        }
        let events = events_of(client, &self.namespace, &rollout.uid)
            .await
            .ok()?;
        let of_creation = events
            .into_iter()
            .filter(|it| text(&it.reason).ends_with("Create"));
        let newest = of_creation.max_by_key(recency)?;
        (text(&newest.reason) == "FailedCreate").then(|| text(&newest.message).to_owned())
    }

    pub async fn pod_objects(
        &self,
        client: &Client,
        rollout: &Rollout,
    ) -> Result<Vec<Pod>, Problem> {
        let pods = Api::<Pod>::namespaced(client.clone(), &self.namespace);
        pods.list_cached(&everything().labels(&rollout.selector))
            .await
    }

    pub async fn pods(
        &self,
        client: &Client,
        rollout: &Rollout,
    ) -> Result<Vec<PodHealth>, Problem> {
        read_pods(client, &self.pod_objects(client, rollout).await?).await
    }
}

/// A number of pods, which the API server omits when it is zero.
fn count(field: impl Into<Option<i32>>) -> u64 {
    field.into().unwrap_or(0).unsigned_abs().into()
}

impl Rollout {
    fn of_deployment(object: &Deployment) -> Result<Self, Problem> {
        let (spec, status) = (object.spec(), object.status());
        let desired = count(spec.replicas.unwrap_or(1));
        let newest = count(status.updated_replicas);
        let mut conditions = items(&status.conditions).iter();
        let failure = conditions.find(|it| it.type_ == "ReplicaFailure");
        let counted = Rollout {
            desired,
            available: count(status.available_replicas),
            updated: spec.paused == Some(true) || newest >= desired.max(count(status.replicas)),
            newest,
            message: failure
                .and_then(|it| it.message.clone())
                .unwrap_or_default(),
            ..Rollout::default()
        };
        counted.of(&object.metadata, &spec.selector, status.observed_generation)
    }

    fn of_daemon_set(object: &DaemonSet) -> Result<Self, Problem> {
        let (spec, status) = (object.spec(), object.status());
        let strategy = spec.update_strategy.clone().unwrap_or_default();
        let desired = count(status.desired_number_scheduled);
        let newest = count(status.updated_number_scheduled);
        let counted = Rollout {
            desired,
            available: count(status.number_available),
            updated: text(&strategy.type_) == "OnDelete" || newest >= desired,
            newest,
            ..Rollout::default()
        };
        counted.of(&object.metadata, &spec.selector, status.observed_generation)
    }

    fn of_stateful_set(object: &StatefulSet) -> Result<Self, Problem> {
        let (spec, status) = (object.spec(), object.status());
        let strategy = spec.update_strategy.clone().unwrap_or_default();
        let is_manual = text(&strategy.type_) == "OnDelete";
        let held_back = count(strategy.rolling_update.and_then(|it| it.partition));
        let desired = count(spec.replicas.unwrap_or(1));
        let newest = count(status.updated_replicas);
        let revisions = [&status.current_revision, &status.update_revision].map(text);
        let replaces_all = !is_manual && held_back == 0 && !revisions[1].is_empty();
        let counted = Rollout {
            desired,
            available: count(status.available_replicas),
            updated: is_manual || newest + held_back >= desired,
            newest,
            revisions: replaces_all.then(|| revisions.map(str::to_owned)),
            ..Rollout::default()
        };
        counted.of(&object.metadata, &spec.selector, status.observed_generation)
    }

    /// Adds what all kinds have. A status says nothing of the newest template until the controller has observed that generation.
    fn of(
        mut self,
        metadata: &ObjectMeta,
        selector: &LabelSelector,
        observed_generation: Option<i64>,
    ) -> Result<Self, Problem> {
        if observed_generation.unwrap_or(0) < metadata.generation.unwrap_or(0) {
            self.updated = false;
            self.newest = 0;
            self.revisions = None;
        }
        let selector = Selector::try_from(selector.clone()).map_err(|error| {
            Problem::new(Code::ClusterObject, error.to_string()).at(text(&metadata.name))
        })?;
        self.selector = selector.to_string();
        self.uid = text(&metadata.uid).to_owned();
        Ok(self)
    }

    pub fn is_complete(&self) -> bool {
        let is_settled = |pod: &PodHealth| pod.state == State::Ready;
        self.updated && self.available >= self.desired && self.pods.iter().all(is_settled)
    }

    /// Explains why the rollout is incomplete. A failing pod takes precedence over a slow one.
    pub async fn problem(
        &self,
        client: &Client,
        workload: &Workload,
        secrets: &Secrets,
    ) -> Problem {
        let failing = self.pods.iter().find_map(|pod| Some((pod, pod.failure()?)));
        if let Some((pod, failure)) = failing {
            return explain(
                pod,
                failure,
                &last_lines(client, pod, failure).await,
                secrets,
            );
        }
        if let Some(message) = workload.refusal(client, self).await {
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

async fn events_of(client: &Client, namespace: &str, uid: &str) -> Result<Vec<Event>, Problem> {
    let of_object = everything().fields(&format!("involvedObject.uid={uid}"));
    Api::<Event>::namespaced(client.clone(), namespace)
        .list_all(&of_object)
        .await
}

/// Reads pod objects, and looks up in their events why containers are not being created.
pub async fn read_pods(client: &Client, objects: &[Pod]) -> Result<Vec<PodHealth>, Problem> {
    let now = Timestamp::now();
    let mut pods: Vec<PodHealth> = objects
        .iter()
        .filter_map(|it| PodHealth::read(it, now))
        .collect();
    let creating = pods.iter_mut().filter(|it| it.state == State::Creating);
    for pod in creating.take(PODS_EXPLAINED) {
        let events = events_of(client, &pod.namespace, &pod.uid).await?;
        if let Some(failure) = failure_in_events(&events) {
            pod.state = State::Failing(failure);
        }
    }
    Ok(pods)
}

/// The last lines of a crashed container. Empty for other failures, and if the log cannot be read.
pub async fn last_lines(client: &Client, pod: &PodHealth, failure: &PodFailure) -> Vec<String> {
    let FailureKind::Crash {
        container,
        restarted,
    } = &failure.kind
    else {
        return Vec::new();
    };
    log_lines(client, &pod.namespace, &pod.name, container, *restarted).await
}

/// The last lines of a container's current or previous run, with their secrets. Empty if the log cannot be read.
pub async fn log_lines(
    client: &Client,
    namespace: &str,
    pod: &str,
    container: &str,
    previous: bool,
) -> Vec<String> {
    let params = LogParams {
        container: Some(container.to_owned()),
        previous,
        tail_lines: Some(100),
        limit_bytes: Some(LOG_BYTES as i64),
        ..LogParams::default()
    };
    let pods = Api::<Pod>::namespaced(client.clone(), namespace);
    let mut text = match tokio::time::timeout(LOG_TIMEOUT, pods.logs(pod, &params)).await {
        Ok(Ok(text)) => text,
        // A container may print any bytes, and the limit may fall within a character.
        Ok(Err(kube::Error::FromUtf8(error))) => {
            String::from_utf8_lossy(error.as_bytes()).into_owned()
        }
        Ok(Err(_)) | Err(_) => return Vec::new(),
    };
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
    use crate::kubernetes::testing::{FakeApi, object};
    use serde_json::json;

    fn read(kind: Controller, json: Value) -> Rollout {
        let rollout = match kind {
            Controller::Deployment => Rollout::of_deployment(&object(json)),
            Controller::DaemonSet => Rollout::of_daemon_set(&object(json)),
            Controller::StatefulSet => Rollout::of_stateful_set(&object(json)),
        };
        rollout.unwrap()
    }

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
                read(kind, object.clone()).is_complete(),
                expected,
                "{object}"
            );
        }
        let unobserved = json!({"metadata": {"generation": 1}, "status": {}});
        assert!(!read(DaemonSet, unobserved).is_complete());
    }

    #[tokio::test]
    async fn the_event_of_a_refused_daemon_set_is_quoted() {
        let fake = FakeApi::start().await;
        let event = json!({"reason": "FailedCreate", "message": "violates PodSecurity"});
        fake.put(
            "/api/v1/namespaces/kube-system/events?fieldSelector=involvedObject.uid%3Du",
            json!({"items": [event]}),
        );
        let object = json!({"metadata": {"uid": "u"}, "status": {"desiredNumberScheduled": 3}});
        let rollout = read(Controller::DaemonSet, object);
        let problem = rollout
            .problem(&fake.kube(), &Workload::kube_proxy(), &Secrets::default())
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
        let rollout = read(Controller::Deployment, json!({"spec": {"selector": both}}));
        assert_eq!(rollout.selector, "a=1,b in (x,y),!c");
    }

    #[tokio::test]
    async fn a_count_of_another_type_is_an_error_and_not_zero() {
        let fake = FakeApi::start().await;
        let proxy = Workload::kube_proxy();
        fake.put(
            &proxy.path(),
            json!({"status": {"desiredNumberScheduled": "3"}}),
        );
        let problem = proxy.rollout(&fake.kube()).await.unwrap_err();
        assert_eq!(problem.code, Code::ClusterObject);
    }
}
