//! Short ways to read the objects of k8s-openapi, in which nearly every field is optional.

use jiff::Timestamp;
use k8s_openapi::api::apps::v1 as apps;
use k8s_openapi::api::core::v1::{
    self as core, Container, ContainerStateTerminated, ContainerStatus, Node, NodeCondition,
    NodeSelectorRequirement, PersistentVolume, Pod, PodCondition, Volume,
};
use k8s_openapi::api::policy::v1 as policy;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, Time};
use kube::api::{DeleteParams, ObjectMeta, Preconditions};
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};
use std::sync::LazyLock;

/// The annotation of a static pod's mirror.
pub const MIRROR: &str = "kubernetes.io/config.mirror";
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";

/// The metadata of an object that quorate creates.
pub fn own_metadata(name: &str) -> ObjectMeta {
    ObjectMeta {
        name: Some(name.to_owned()),
        labels: Some([(MANAGED_BY.to_owned(), "quorate".to_owned())].into()),
        ..ObjectMeta::default()
    }
}

/// A string that the API server omits when it is empty.
pub fn text(field: &Option<String>) -> &str {
    field.as_deref().unwrap_or_default()
}

/// A list that the API server omits when it is empty.
pub fn items<T>(field: &Option<Vec<T>>) -> &[T] {
    field.as_deref().unwrap_or_default()
}

/// Converts a time of k8s-openapi, which has an older release of jiff.
pub trait TimeExt {
    fn timestamp(&self) -> Option<Timestamp>;
}

impl TimeExt for Option<Time> {
    fn timestamp(&self) -> Option<Timestamp> {
        Timestamp::from_microsecond(self.as_ref()?.0.as_microsecond()).ok()
    }
}

impl TimeExt for Option<MicroTime> {
    fn timestamp(&self) -> Option<Timestamp> {
        self.as_ref().map(|it| Time(it.0)).timestamp()
    }
}

pub trait ObjectExt: Resource + Sized {
    fn name(&self) -> &str {
        text(&self.meta().name)
    }

    /// The namespace, which is empty for an object of the cluster.
    fn namespace_name(&self) -> &str {
        text(&self.meta().namespace)
    }

    fn uid_str(&self) -> &str {
        text(&self.meta().uid)
    }

    /// `NAMESPACE/NAME`.
    fn qualified_name(&self) -> String {
        format!("{}/{}", self.namespace_name(), self.name())
    }

    fn label(&self, key: &str) -> Option<&str> {
        self.labels().get(key).map(String::as_str)
    }

    fn annotation(&self, key: &str) -> Option<&str> {
        self.annotations().get(key).map(String::as_str)
    }

    /// Whether quorate has created it.
    fn is_own(&self) -> bool {
        self.label(MANAGED_BY) == Some("quorate")
    }

    fn is_terminating(&self) -> bool {
        self.meta().deletion_timestamp.is_some()
    }

    /// Makes a merge patch fail if the object has changed since it was read.
    fn unless_changed(&self, mut patch: Value) -> Value {
        patch["metadata"]["resourceVersion"] = json!(self.meta().resource_version);
        patch
    }

    /// Makes a deletion or an eviction fail if another object has this name by now.
    fn if_same(&self) -> DeleteParams {
        DeleteParams::default().preconditions(Preconditions {
            uid: self.uid(),
            resource_version: None,
        })
    }

    /// Makes a deletion fail if the object has changed since it was read.
    fn if_unchanged(&self) -> DeleteParams {
        DeleteParams::default().preconditions(Preconditions {
            uid: self.uid(),
            resource_version: self.resource_version(),
        })
    }
}

impl<K: Resource> ObjectExt for K {}

/// The spec and the status of an object. One that is absent, like the status of a new object, has no fields set.
pub trait Parts {
    type Spec;
    type Status;
    fn spec(&self) -> &Self::Spec;
    fn status(&self) -> &Self::Status;
}

macro_rules! parts {
    ($($module:ident: $kind:ident, $spec:ident, $status:ident;)*) => {$(
        impl Parts for $module::$kind {
            type Spec = $module::$spec;
            type Status = $module::$status;

            fn spec(&self) -> &Self::Spec {
                static ABSENT: LazyLock<$module::$spec> = LazyLock::new(Default::default);
                self.spec.as_ref().unwrap_or(&ABSENT)
            }

            fn status(&self) -> &Self::Status {
                static ABSENT: LazyLock<$module::$status> = LazyLock::new(Default::default);
                self.status.as_ref().unwrap_or(&ABSENT)
            }
        }
    )*};
}

parts! {
    core: Node, NodeSpec, NodeStatus;
    core: PersistentVolume, PersistentVolumeSpec, PersistentVolumeStatus;
    core: PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeClaimStatus;
    core: Pod, PodSpec, PodStatus;
    core: Service, ServiceSpec, ServiceStatus;
    apps: DaemonSet, DaemonSetSpec, DaemonSetStatus;
    apps: Deployment, DeploymentSpec, DeploymentStatus;
    apps: StatefulSet, StatefulSetSpec, StatefulSetStatus;
    policy: PodDisruptionBudget, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus;
}

pub trait NodeExt: Parts<Status = core::NodeStatus> {
    fn condition(&self, wanted: &str) -> Option<&NodeCondition> {
        let all = items(&self.status().conditions);
        all.iter().find(|it| it.type_ == wanted)
    }

    fn is_ready(&self) -> bool {
        self.condition("Ready")
            .is_some_and(|it| it.status == "True")
    }

    fn internal_ip(&self) -> Option<&str> {
        let mut addresses = items(&self.status().addresses).iter();
        Some(&addresses.find(|it| it.type_ == "InternalIP")?.address)
    }

    /// An image that the node has, also at an air-gapped site. A Node lists only its largest images, so `usual` is also the fallback.
    fn sandbox_image<'a>(&'a self, usual: Option<&'a str>) -> Option<&'a str> {
        let images = items(&self.status().images).iter();
        let listed = images.flat_map(|it| items(&it.names)).map(String::as_str);
        let pauses = listed.filter(|name| Some(*name) == usual || name.contains("/pause:"));
        pauses.min_by_key(|name| Some(*name) != usual).or(usual)
    }
}

impl NodeExt for Node {}

pub trait PodExt: ObjectExt + Parts<Spec = core::PodSpec, Status = core::PodStatus> {
    fn condition(&self, wanted: &str) -> Option<&PodCondition> {
        let all = items(&self.status().conditions);
        all.iter().find(|it| it.type_ == wanted)
    }

    fn is_ready(&self) -> bool {
        self.condition("Ready")
            .is_some_and(|it| it.status == "True")
    }

    /// Whether it is the API server's mirror of a static pod.
    fn is_static(&self) -> bool {
        self.annotation(MIRROR).is_some()
    }

    fn has_finished(&self) -> bool {
        matches!(text(&self.status().phase), "Succeeded" | "Failed")
    }

    /// The node that it is bound to, or an empty string.
    fn node_name(&self) -> &str {
        text(&self.spec().node_name)
    }

    fn first_container(&self) -> Option<&Container> {
        self.spec().containers.first()
    }

    /// The image of the first container.
    fn image(&self) -> Option<&str> {
        self.first_container()?.image.as_deref()
    }

    /// The values of a flag in the command of the first container. `option` ends with `=`.
    fn flag(&self, option: &str) -> impl Iterator<Item = &str> {
        let container = self.first_container().into_iter();
        let command = container.flat_map(|it| items(&it.command));
        command.filter_map(move |it| it.strip_prefix(option))
    }

    fn volumes(&self) -> &[Volume] {
        items(&self.spec().volumes)
    }

    /// The names of the volume claims that it mounts.
    fn claims(&self) -> impl Iterator<Item = &str> {
        let volumes = self.volumes().iter();
        volumes.filter_map(|it| Some(it.persistent_volume_claim.as_ref()?.claim_name.as_str()))
    }

    fn host_paths(&self) -> impl Iterator<Item = &str> {
        let volumes = self.volumes().iter();
        volumes.filter_map(|it| Some(it.host_path.as_ref()?.path.as_str()))
    }

    /// The init containers come first.
    fn container_statuses(&self) -> impl Iterator<Item = &ContainerStatus> {
        let init = items(&self.status().init_container_statuses).iter();
        init.chain(items(&self.status().container_statuses))
    }
}

impl PodExt for Pod {}

/// Why a container has ended.
pub fn describe_exit(ended: &ContainerStateTerminated) -> String {
    let details = format!("{} {}", text(&ended.reason), text(&ended.message));
    format!("exit code {}, {}", ended.exit_code, details.trim())
}

pub trait VolumeExt: Parts<Spec = core::PersistentVolumeSpec> {
    /// Whether it exists on one node only.
    fn is_local(&self) -> bool {
        self.is_pinned() || self.spec().host_path.is_some() || self.spec().local.is_some()
    }

    /// Whether its pods can run on one node only.
    fn is_pinned(&self) -> bool {
        self.node_label().is_some()
    }

    /// The key and the value of the label that names its only node. CSI drivers for local disks have a topology key of their own.
    fn node_label(&self) -> Option<(&str, &str)> {
        let names_node = |it: &&NodeSelectorRequirement| {
            let key = it.key.rsplit('/').next().unwrap_or_default();
            ["hostname", "node", "nodename", "nodeid"].contains(&key)
                && it.operator == "In"
                && items(&it.values).len() == 1
        };
        let required = self.spec().node_affinity.as_ref()?.required.as_ref()?;
        let [only] = &required.node_selector_terms[..] else {
            return None;
        };
        let label = items(&only.match_expressions).iter().find(names_node)?;
        Some((&label.key, items(&label.values).first()?))
    }

    fn is_shared(&self) -> bool {
        let modes = items(&self.spec().access_modes);
        modes.iter().any(|it| it.ends_with("Many"))
    }
}

impl VolumeExt for PersistentVolume {}
