//! The kinds that an API server serves by default, from Kubernetes 1.31 on. Reviews and subresources are left out.

use quorate_proto::releases::Minor;
use std::ops::Range;

/// A later release may serve stable kinds that the table lacks.
pub const COMPLETE_UNTIL: Minor = Minor(1, 35);
const ALWAYS: Range<Minor> = since(0);

/// Each API version with its kinds, and the releases that serve them.
const TABLE: [(&str, &str, Range<Minor>); 24] = [
    (
        "v1",
        "ConfigMap Endpoints Event LimitRange Namespace Node PersistentVolume PersistentVolumeClaim Pod PodTemplate \
         ReplicationController ResourceQuota Secret Service ServiceAccount",
        ALWAYS,
    ),
    (
        "admissionregistration.k8s.io/v1",
        "MutatingWebhookConfiguration ValidatingWebhookConfiguration ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding",
        ALWAYS,
    ),
    (
        "admissionregistration.k8s.io/v1",
        "MutatingAdmissionPolicy MutatingAdmissionPolicyBinding",
        since(36),
    ),
    (
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        ALWAYS,
    ),
    ("apiregistration.k8s.io/v1", "APIService", ALWAYS),
    (
        "apps/v1",
        "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet",
        ALWAYS,
    ),
    ("autoscaling/v2", "HorizontalPodAutoscaler", ALWAYS),
    ("autoscaling/v1", "HorizontalPodAutoscaler", ALWAYS),
    ("batch/v1", "CronJob Job", ALWAYS),
    (
        "certificates.k8s.io/v1",
        "CertificateSigningRequest",
        ALWAYS,
    ),
    ("coordination.k8s.io/v1", "Lease", ALWAYS),
    ("discovery.k8s.io/v1", "EndpointSlice", ALWAYS),
    ("events.k8s.io/v1", "Event", ALWAYS),
    (
        "flowcontrol.apiserver.k8s.io/v1",
        "FlowSchema PriorityLevelConfiguration",
        ALWAYS,
    ),
    (
        "flowcontrol.apiserver.k8s.io/v1beta3",
        "FlowSchema PriorityLevelConfiguration",
        Minor(1, 26)..Minor(1, 32),
    ),
    (
        "networking.k8s.io/v1",
        "Ingress IngressClass NetworkPolicy",
        ALWAYS,
    ),
    ("networking.k8s.io/v1", "IPAddress ServiceCIDR", since(33)),
    ("node.k8s.io/v1", "RuntimeClass", ALWAYS),
    ("policy/v1", "PodDisruptionBudget", ALWAYS),
    (
        "rbac.authorization.k8s.io/v1",
        "ClusterRole ClusterRoleBinding Role RoleBinding",
        ALWAYS,
    ),
    (
        "resource.k8s.io/v1",
        "DeviceClass ResourceClaim ResourceClaimTemplate ResourceSlice",
        since(34),
    ),
    ("scheduling.k8s.io/v1", "PriorityClass", ALWAYS),
    (
        "storage.k8s.io/v1",
        "CSIDriver CSINode CSIStorageCapacity StorageClass VolumeAttachment",
        ALWAYS,
    ),
    ("storage.k8s.io/v1", "VolumeAttributesClass", since(34)),
];

const fn since(minor: u32) -> Range<Minor> {
    Minor(1, minor)..Minor(u32::MAX, 0)
}

pub struct Api {
    /// With its group, such as `apps/v1`.
    pub version: &'static str,
    pub kind: &'static str,
    pub releases: Range<Minor>,
}

/// The preferred version of a kind comes first.
pub fn all() -> impl Iterator<Item = Api> {
    TABLE.into_iter().flat_map(|(version, kinds, releases)| {
        kinds.split(' ').map(move |kind| Api {
            version,
            kind,
            releases: releases.clone(),
        })
    })
}

pub fn served_by(kubernetes: Minor) -> impl Iterator<Item = Api> {
    all().filter(move |api| api.releases.contains(&kubernetes))
}

/// The core group's name is empty.
pub fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

/// The group of a custom resource has a dot.
pub fn is_builtin(group: &str) -> bool {
    !group.contains('.') || all().any(|api| group_of(api.version) == group)
}
