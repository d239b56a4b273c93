//! The Kubernetes objects that the agent reads, with only the fields in use. They are never written whole: a change is a merge patch,
//! and because that replaces a list, the elements of such a list are [`Verbatim`].

use crate::json::{StringMap, Verbatim, lenient_structs};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;

lenient_structs! {
    /// An object of any kind.
    struct Object { metadata: Metadata }
    struct Metadata {
        name: String,
        namespace: String,
        uid: String,
        resource_version: Option<String>,
        generation: u64,
        creation_timestamp: Option<Timestamp>,
        deletion_timestamp: Option<String>,
        deletion_grace_period_seconds: Option<i64>,
        finalizers: Vec<String>,
        labels: StringMap,
        annotations: StringMap,
        owner_references: Vec<OwnerReference>,
        managed_fields: Vec<ManagedFields>,
    }
    struct OwnerReference { api_version: String, kind: String, name: String, uid: String, controller: bool }
    struct ManagedFields { subresource: String, time: Option<Timestamp> }
    struct Condition {
        r#type: ConditionType,
        status: ConditionStatus,
        reason: String,
        message: String,
        last_heartbeat_time: Option<Timestamp>,
        last_transition_time: Option<Timestamp>,
    }
    /// A label selector, or a term of a node selector.
    struct Selector { match_labels: StringMap, match_expressions: Vec<Requirement>, match_fields: Vec<Requirement> }
    struct Requirement { key: String, operator: Operator, values: Vec<String> }

    struct Node { metadata: Metadata, spec: NodeSpec, status: NodeStatus }
    struct NodeSpec {
        unschedulable: bool,
        taints: Vec<Verbatim<Taint>>,
        #[serde(rename = "providerID")]
        provider_id: String,
        #[serde(rename = "podCIDR")]
        pod_cidr: Option<String>,
        #[serde(rename = "podCIDRs")]
        pod_cidrs: Vec<String>,
    }
    struct Taint { key: String, value: String, effect: String }
    struct NodeStatus { allocatable: StringMap, conditions: Conditions, addresses: Vec<NodeAddress>, node_info: NodeInfo, images: Vec<NodeImage>, volumes_in_use: Vec<String> }
    struct NodeImage { names: Vec<String> }
    struct NodeAddress { r#type: String, address: String }
    struct NodeInfo {
        kubelet_version: String,
        container_runtime_version: String,
        #[serde(rename = "bootID")]
        boot_id: String,
    }
    struct Lease { spec: LeaseSpec }
    struct LeaseSpec { renew_time: Option<Timestamp> }

    /// A Pod, a static pod's manifest or a pod template.
    struct Pod { metadata: Metadata, spec: PodSpec, status: PodStatus }
    struct PodSpec {
        node_name: String,
        host_network: bool,
        dns_policy: String,
        dns_config: DnsConfig,
        priority: i32,
        restart_policy: RestartPolicy,
        active_deadline_seconds: Option<u64>,
        service_account_name: String,
        runtime_class_name: Option<String>,
        init_containers: Vec<Container>,
        containers: Vec<Container>,
        volumes: Vec<Volume>,
        node_selector: StringMap,
        affinity: Affinity,
        tolerations: Vec<Verbatim<Toleration>>,
        topology_spread_constraints: Vec<Verbatim<SpreadConstraint>>,
    }
    struct DnsConfig { nameservers: Vec<String> }
    struct Container {
        name: String,
        image: Option<String>,
        command: Vec<String>,
        args: Vec<String>,
        env: Vec<Verbatim<EnvVar>>,
        env_from: Vec<Verbatim<EnvSource>>,
        volume_mounts: Vec<VolumeMount>,
        liveness_probe: Option<Probe>,
        readiness_probe: Option<Probe>,
        startup_probe: Option<Probe>,
    }
    struct Probe { period_seconds: Option<u32>, timeout_seconds: Option<u32>, failure_threshold: Option<u32> }
    struct EnvVar { name: String, value: String }
    struct EnvSource { config_map_ref: ConfigMapRef }
    struct ConfigMapRef { name: String }
    struct VolumeMount { name: String, mount_path: Option<String>, sub_path: String, mount_propagation: Propagation }
    struct Volume {
        name: String,
        host_path: Option<HostPath>,
        persistent_volume_claim: Option<ClaimSource>,
        projected: Projected,
        ephemeral: Option<Value>,
        csi: Option<RemoteSource>,
        nfs: Option<RemoteSource>,
        iscsi: Option<RemoteSource>,
        fc: Option<RemoteSource>,
        flex_volume: Option<RemoteSource>,
        vsphere_volume: Option<RemoteSource>,
    }
    struct Projected { sources: Vec<Projection> }
    struct Projection { service_account_token: Option<Value> }
    struct RemoteSource { read_only: bool }
    struct HostPath { path: String, r#type: String }
    struct ClaimSource { claim_name: String, read_only: bool }
    struct Affinity { node_affinity: NodeAffinity }
    struct NodeAffinity { required_during_scheduling_ignored_during_execution: Option<NodeSelector> }
    struct NodeSelector { node_selector_terms: Vec<Selector> }
    struct Toleration { key: String, operator: Operator, value: String, effect: String }
    struct SpreadConstraint { topology_key: String }
    struct PodStatus {
        phase: Phase,
        reason: String,
        message: String,
        conditions: Conditions,
        #[serde(rename = "podIP")]
        pod_ip: String,
        init_container_statuses: Vec<ContainerStatus>,
        container_statuses: Vec<ContainerStatus>,
    }
    struct ContainerStatus {
        name: String,
        ready: bool,
        restart_count: u64,
        state: ContainerState,
        last_state: ContainerState,
        #[serde(rename = "imageID")]
        image_id: String,
    }
    struct ContainerState { waiting: Option<Waiting>, running: Option<Running>, terminated: Option<Terminated> }
    struct Waiting { reason: String, message: String }
    struct Running { started_at: Option<Timestamp> }
    struct Terminated {
        exit_code: Option<i64>,
        reason: String,
        message: String,
        started_at: Option<Timestamp>,
        finished_at: Option<Timestamp>,
    }
    struct Event { r#type: String, reason: String, message: String, last_timestamp: Option<Timestamp> }
    struct VolumeClaim { metadata: Metadata, spec: VolumeClaimSpec, status: StorageStatus }
    struct VolumeClaimSpec {
        volume_name: String,
        storage_class_name: Option<String>,
        access_modes: Vec<String>,
        volume_mode: VolumeMode,
        resources: Resources,
        selector: Option<Value>,
        data_source: Option<Value>,
        data_source_ref: Option<Value>,
    }
    struct Resources { requests: StringMap }
    struct StorageStatus { phase: StoragePhase }
    struct StorageClass { metadata: Metadata, provisioner: String, reclaim_policy: ReclaimPolicy, volume_binding_mode: String }
    struct PersistentVolume { metadata: Metadata, spec: PersistentVolumeSpec, status: StorageStatus }
    struct PersistentVolumeSpec {
        claim_ref: Metadata,
        storage_class_name: String,
        access_modes: Vec<String>,
        capacity: StringMap,
        volume_mode: VolumeMode,
        persistent_volume_reclaim_policy: ReclaimPolicy,
        host_path: Option<HostPath>,
        local: Option<HostPath>,
        node_affinity: VolumeAffinity,
    }
    struct VolumeAffinity { required: NodeSelector }

    /// A Deployment, a DaemonSet or a StatefulSet.
    struct WorkloadObject { metadata: Metadata, spec: WorkloadSpec, status: WorkloadCounts }
    struct WorkloadSpec {
        replicas: Option<u64>,
        paused: bool,
        selector: Verbatim<Selector>,
        template: Pod,
        update_strategy: UpdateStrategy,
        volume_claim_templates: Vec<VolumeClaim>,
    }
    struct UpdateStrategy { r#type: String, rolling_update: RollingUpdate }
    struct RollingUpdate { partition: u64 }
    struct WorkloadCounts {
        observed_generation: u64,
        conditions: Conditions,
        replicas: u64,
        ready_replicas: u64,
        available_replicas: u64,
        updated_replicas: u64,
        current_revision: String,
        update_revision: String,
        desired_number_scheduled: u64,
        number_ready: u64,
        number_available: u64,
        updated_number_scheduled: u64,
    }
    /// A PodDisruptionBudget.
    struct Budget { metadata: Metadata, spec: BudgetSpec, status: BudgetStatus }
    struct BudgetSpec {
        selector: Option<Selector>,
        /// A number or a percentage.
        max_unavailable: Value,
    }
    struct BudgetStatus { observed_generation: u64, disruptions_allowed: u64, expected_pods: u64, desired_healthy: u64 }

    struct Service { metadata: Metadata, spec: ServiceSpec }
    struct ServiceSpec {
        #[serde(rename = "clusterIP")]
        cluster_ip: String,
        ports: Vec<Port>,
        publish_not_ready_addresses: bool,
    }
    struct Port { name: String, protocol: String, port: Option<u16> }
    struct EndpointSlice { metadata: Metadata, address_type: String, endpoints: Vec<Verbatim<SliceEndpoint>>, ports: Vec<Port> }
    struct SliceEndpoint { addresses: Vec<String>, conditions: EndpointConditions, node_name: Option<String>, target_ref: Option<TargetRef> }
    struct EndpointConditions { ready: Option<bool> }
    struct TargetRef { name: String, uid: String }

    struct ConfigMap { metadata: Metadata, data: StringMap }
    struct Secret { metadata: Metadata, r#type: String, data: StringMap }
    /// A CertificateSigningRequest.
    struct Csr { metadata: Metadata, spec: CsrSpec, status: CsrStatus }
    struct CsrSpec { signer_name: String, username: String, groups: Vec<String>, usages: Vec<String>, request: String }
    struct CsrStatus { conditions: Conditions, certificate: Option<String> }

    struct ApiGroups { groups: Vec<ApiGroup> }
    struct ApiGroup { name: String, versions: Vec<GroupVersion> }
    struct GroupVersion { group_version: String }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum ConditionType {
    Ready,
    DiskPressure,
    MemoryPressure,
    PIDPressure,
    PodScheduled,
    DisruptionTarget,
    ReplicaFailure,
    Approved,
    Denied,
    Established,
    Complete,
    Failed,
    #[default]
    Other,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum ConditionStatus {
    True,
    False,
    #[default]
    Unknown,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum RestartPolicy {
    #[default]
    Always,
    OnFailure,
    Never,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum Propagation {
    Bidirectional,
    #[default]
    Other,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
    #[default]
    Other,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum Phase {
    Succeeded,
    Failed,
    #[default]
    Unfinished,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum VolumeMode {
    #[default]
    Filesystem,
    Block,
}

/// The deprecated policy Recycle counts as Retain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum ReclaimPolicy {
    Delete,
    #[default]
    Retain,
}

/// The phase of a claim or a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum StoragePhase {
    Bound,
    /// A volume fails if nothing can apply its policy after its release.
    #[serde(alias = "Failed")]
    Released,
    #[default]
    Other,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Conditions(pub Vec<Verbatim<Condition>>);

impl Conditions {
    pub fn get(&self, wanted: ConditionType) -> Option<&Condition> {
        self.0.iter().find(|it| it.r#type == wanted).map(|it| &**it)
    }

    pub fn ready(&self) -> Option<&Condition> {
        self.get(ConditionType::Ready)
    }

    pub fn is_true(&self, wanted: ConditionType) -> bool {
        self.get(wanted)
            .is_some_and(|it| it.status == ConditionStatus::True)
    }

    fn is_ready(&self) -> bool {
        self.is_true(ConditionType::Ready)
    }
}

impl Metadata {
    /// For an object that quorate creates.
    pub fn own(name: &str) -> Value {
        json!({"name": name, "labels": {"app.kubernetes.io/managed-by": "quorate"}})
    }

    pub fn is_own(&self) -> bool {
        self.labels.text("app.kubernetes.io/managed-by") == "quorate"
    }

    /// `NAMESPACE/NAME`.
    pub fn qualified_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    pub fn is_terminating(&self) -> bool {
        self.deletion_timestamp.is_some()
    }

    /// Makes a merge patch fail if the object has changed since it was read.
    pub fn unless_changed(&self, mut patch: Value) -> Value {
        patch["metadata"]["resourceVersion"] = json!(self.resource_version);
        patch
    }
}

impl Node {
    pub fn is_ready(&self) -> bool {
        self.status.conditions.is_ready()
    }

    /// An image that the node has, also at an air-gapped site. A Node lists only its largest images, so `usual` is also the fallback.
    pub fn sandbox_image<'a>(&'a self, usual: Option<&'a str>) -> Option<&'a str> {
        let listed = self
            .status
            .images
            .iter()
            .flat_map(|image| &image.names)
            .map(String::as_str);
        let pauses = listed.filter(|name| Some(*name) == usual || name.contains("/pause:"));
        pauses.min_by_key(|name| Some(*name) != usual).or(usual)
    }

    pub fn internal_ip(&self) -> Option<&str> {
        let mut addresses = self.status.addresses.iter();
        Some(&addresses.find(|it| it.r#type == "InternalIP")?.address)
    }
}

impl Taint {
    /// A node has at most one taint with a key and an effect.
    pub fn is_same(&self, other: &Taint) -> bool {
        self.key == other.key && self.effect == other.effect
    }
}

impl Pod {
    pub fn path(&self) -> String {
        format!(
            "/api/v1/namespaces/{}/pods/{}",
            self.metadata.namespace, self.metadata.name
        )
    }

    pub fn is_ready(&self) -> bool {
        self.status.conditions.is_ready()
    }

    /// Whether it is the API server's mirror of a static pod.
    pub fn is_static(&self) -> bool {
        let annotations = &self.metadata.annotations;
        annotations.get("kubernetes.io/config.mirror").is_some()
    }

    pub fn has_finished(&self) -> bool {
        self.status.phase != Phase::Unfinished
    }

    /// The image of the first container.
    pub fn image(&self) -> Option<&str> {
        self.spec.containers.first()?.image.as_deref()
    }

    /// The values of a flag in the command of the first container. `option` ends with `=`.
    pub fn flag(&self, option: &str) -> impl Iterator<Item = &str> {
        let command = self
            .spec
            .containers
            .first()
            .into_iter()
            .flat_map(|it| &it.command);
        command.filter_map(move |it| it.strip_prefix(option))
    }

    /// The names of the volume claims that it mounts.
    pub fn claims(&self) -> impl Iterator<Item = &str> {
        let volumes = self.spec.volumes.iter();
        volumes
            .filter_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.as_str()))
    }

    pub fn host_paths(&self) -> impl Iterator<Item = &str> {
        let volumes = self.spec.volumes.iter();
        volumes.filter_map(|it| Some(it.host_path.as_ref()?.path.as_str()))
    }
}

impl Probe {
    pub fn period(&self) -> Duration {
        Duration::from_secs(self.period_seconds.unwrap_or(10).into())
    }
}

impl PodStatus {
    /// The init containers first.
    pub fn containers(&self) -> impl Iterator<Item = &ContainerStatus> {
        self.init_container_statuses
            .iter()
            .chain(&self.container_statuses)
    }
}

impl Terminated {
    pub fn describe(&self) -> String {
        let code = self
            .exit_code
            .map_or("unknown".to_owned(), |code| code.to_string());
        let details = format!("{} {}", self.reason, self.message);
        format!("exit code {code}, {}", details.trim())
    }
}

impl PersistentVolume {
    /// Whether it exists on one node only.
    pub fn is_local(&self) -> bool {
        self.is_pinned() || self.spec.host_path.is_some() || self.spec.local.is_some()
    }

    /// Whether its pods can run on one node only.
    pub fn is_pinned(&self) -> bool {
        self.node_label().is_some()
    }

    /// The key and the value of the label that names its only node. CSI drivers for local disks have a topology key of their own.
    pub fn node_label(&self) -> Option<(&str, &str)> {
        let names_node = |it: &&Requirement| {
            let key = it.key.rsplit('/').next().unwrap_or_default();
            ["hostname", "node", "nodename", "nodeid"].contains(&key)
                && it.operator == Operator::In
                && it.values.len() == 1
        };
        let [only] = &self.spec.node_affinity.required.node_selector_terms[..] else {
            return None;
        };
        let label = only.match_expressions.iter().find(names_node)?;
        Some((&label.key, label.values.first()?))
    }

    pub fn is_shared(&self) -> bool {
        self.spec.access_modes.iter().any(|it| it.ends_with("Many"))
    }
}

impl WorkloadObject {
    /// Whether the controller has seen the newest spec.
    pub fn is_observed(&self) -> bool {
        self.status.observed_generation >= self.metadata.generation
    }

    /// As the controller has last counted them. A DaemonSet has only the first field, and the other kinds only the second.
    pub fn ready_pods(&self) -> u64 {
        self.status.number_ready + self.status.ready_replicas
    }
}

impl SliceEndpoint {
    /// Kubernetes counts an unknown state as ready.
    pub fn is_ready(&self) -> bool {
        self.conditions.ready != Some(false)
    }
}

/// Whether a budget covers a pod of its namespace. An empty selector matches every pod, and a missing one matches none.
pub fn covers(budget: &Budget, labels: &StringMap) -> bool {
    let selector = budget.spec.selector.as_ref();
    selector.is_some_and(|it| selects(it, labels))
}

/// Whether the node selector and the required node affinity of a pod allow this node. Terms that match fields count as unmet.
pub fn selects_node(pod: &PodSpec, node: &Node) -> bool {
    let labels = &node.metadata.labels;
    let affinity = &pod.affinity.node_affinity;
    let required = affinity
        .required_during_scheduling_ignored_during_execution
        .as_ref();
    let is_met = |term: &Selector| term.match_fields.is_empty() && selects(term, labels);
    has_labels(&pod.node_selector, labels)
        && required.is_none_or(|it| it.node_selector_terms.iter().any(is_met))
}

/// `tolerationSeconds` is left to Kubernetes to enforce.
pub fn tolerates(pod: &PodSpec, taint: &Taint) -> bool {
    pod.tolerations.iter().any(|it| {
        let exists = it.operator == Operator::Exists;
        (it.key == taint.key || (exists && it.key.is_empty()))
            && (it.effect == taint.effect || it.effect.is_empty())
            && (exists || it.value == taint.value)
    })
}

fn selects(selector: &Selector, labels: &StringMap) -> bool {
    let mut expressions = selector.match_expressions.iter();
    has_labels(&selector.match_labels, labels) && expressions.all(|it| holds(it, labels))
}

fn has_labels(wanted: &StringMap, labels: &StringMap) -> bool {
    wanted
        .0
        .iter()
        .all(|(key, value)| labels.get(key) == Some(value))
}

fn holds(requirement: &Requirement, labels: &StringMap) -> bool {
    let value = labels.0.get(&requirement.key);
    let listed = value.is_some_and(|it| requirement.values.contains(it));
    match requirement.operator {
        Operator::In => listed,
        Operator::NotIn => !listed,
        Operator::Exists => value.is_some(),
        Operator::DoesNotExist => value.is_none(),
        Operator::Other => false,
    }
}
