//! Deployments, DaemonSets and StatefulSets: how far they have rolled out, and why their pods do not run.

use super::causes::{events_of, explain, last_lines, read_pods};
use super::pod::{PodHealth, State, recency};
use super::quote_output;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::{
    DaemonSet, Deployment, DeploymentCondition, StatefulSet, StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::Resource;
use kube::api::{ApiResource, DynamicObject};
use kube::core::Selector;
use quorate_proto::entrances::TRAEFIK;
use quorate_proto::mask::Secrets;
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Controller {
    Deployment,
    DaemonSet,
    StatefulSet,
}

impl Controller {
    pub const ALL: [Self; 3] = [Self::Deployment, Self::DaemonSet, Self::StatefulSet];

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

/// A workload of any kind without its template, because each one is read every few seconds.
type Object = Slim<DynamicObject, Spec, Status>;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    replicas: Option<u64>,
    paused: bool,
    selector: LabelSelector,
    /// That of a DaemonSet differs only in having no partition.
    update_strategy: StatefulSetUpdateStrategy,
}

/// The aliases are a DaemonSet's names for the same counts.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    observed_generation: i64,
    conditions: Option<Vec<DeploymentCondition>>,
    desired_number_scheduled: u64,
    replicas: u64,
    #[serde(alias = "numberAvailable")]
    available_replicas: u64,
    #[serde(alias = "updatedNumberScheduled")]
    updated_replicas: u64,
    current_revision: String,
    update_revision: String,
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

    pub fn traefik() -> Self {
        Workload {
            kind: Controller::Deployment,
            namespace: TRAEFIK.to_owned(),
            name: TRAEFIK.to_owned(),
        }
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
        let api =
            Api::<Object>::namespaced_with(client.clone(), &self.namespace, &self.kind.resource());
        let object = api.find(&self.name).await?;
        object.map(|it| Rollout::read(self.kind, it)).transpose()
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

/// The name and the rollout status of each workload of this kind in a namespace, without the pods.
pub async fn rollouts(
    client: &Client,
    kind: Controller,
    namespace: &str,
) -> Result<Vec<(String, Rollout)>, Problem> {
    let api = Api::<Object>::namespaced_with(client.clone(), namespace, &kind.resource());
    let objects = api.list_cached(&everything()).await?.into_iter();
    let named = objects.map(|it| Ok((it.name().to_owned(), Rollout::read(kind, it)?)));
    named.collect()
}

impl Rollout {
    fn read(kind: Controller, object: Object) -> Result<Self, Problem> {
        let Object {
            metadata,
            spec,
            status,
            ..
        } = object;
        let desired = match kind {
            Controller::DaemonSet => status.desired_number_scheduled,
            Controller::Deployment | Controller::StatefulSet => spec.replicas.unwrap_or(1),
        };
        let strategy = spec.update_strategy;
        let held_back = strategy.rolling_update.and_then(|it| it.partition);
        let held_back = u64::from(held_back.unwrap_or(0).unsigned_abs());
        let manual = text(&strategy.type_) == "OnDelete" || spec.paused;
        let newest = status.updated_replicas;
        let old_pods_remain = kind == Controller::Deployment && status.replicas > newest;
        let is_observed = status.observed_generation >= metadata.generation.unwrap_or(0);
        let replaces_all = !manual && held_back == 0 && !status.update_revision.is_empty();
        let failure = items(&status.conditions)
            .iter()
            .find(|it| it.type_ == "ReplicaFailure");
        let selector = Selector::try_from(spec.selector);
        let selector = selector.map_err(|it| Problem::new(Code::ClusterObject, it.to_string()))?;
        Ok(Rollout {
            desired,
            available: status.available_replicas,
            updated: is_observed && (manual || (newest + held_back >= desired && !old_pods_remain)),
            newest: if is_observed { newest } else { 0 },
            message: failure.map_or("", |it| text(&it.message)).to_owned(),
            pods: Vec::new(),
            revisions: (is_observed && replaces_all)
                .then_some([status.current_revision, status.update_revision]),
            uid: metadata.uid.unwrap_or_default(),
            selector: selector.to_string(),
        })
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::{FakeApi, object};
    use serde_json::json;

    fn read(kind: Controller, json: Value) -> Rollout {
        Rollout::read(kind, object(json)).unwrap()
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
            let object = json!({"metadata": {}, "spec": spec, "status": status});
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
        let rollout = read(
            Controller::Deployment,
            json!({"metadata": {}, "spec": {"selector": both}}),
        );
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
