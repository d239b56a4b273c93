//! Finds the workloads that would not survive the loss of one node, and in the same list of pods the users of each volume claim.

use crate::kubernetes::claims::objects::ephemeral_claim;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{
    self as core, PersistentVolume, PersistentVolumeClaimVolumeSource,
};
use quorate_proto::v1::{ClaimUser, ClaimUsers, FragileWorkloads, Fragility, KubeNode, Problem};
use quorate_proto::volumes::MAX_CLAIMS;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::{BTreeMap, BTreeSet};

const MAX_NAMES: usize = 100;
/// More would not fit into a report.
const MAX_USERS: usize = 2 * MAX_CLAIMS;
/// Velero's annotation. It lists the names of a pod's volumes, with commas between them.
const EXCLUDED: &str = "backup.velero.io/backup-volumes-excludes";

const UNFINISHED: &str = "status.phase!=Succeeded,status.phase!=Failed";

#[derive(Default)]
pub struct Workloads {
    pub fragile: Vec<FragileWorkloads>,
    /// `None`: unknown.
    pub users: Option<ClaimUsers>,
}

/// Also returns how many objects it has read.
pub async fn read(client: &Client, nodes: &[KubeNode]) -> Result<(Workloads, usize), Problem> {
    let volumes = Api::<PersistentVolume>::all(client.clone())
        .list_cached(&everything())
        .await?;
    let pods = Api::<Pod>::all(client.clone());
    let unfinished = everything().fields(UNFINISHED);
    let replicas = pods
        .list_map(&unfinished, |pod| Some(Replica::from(pod)))
        .await?;
    let workloads = Workloads {
        fragile: find(&replicas, &volumes, nodes),
        users: users(&replicas),
    };
    Ok((workloads, replicas.len() + volumes.len()))
}

type Pod = Slim<core::Pod, Placement>;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Placement {
    node_name: String,
    volumes: Vec<Volume>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Volume {
    #[serde(default)]
    name: String,
    persistent_volume_claim: Option<PersistentVolumeClaimVolumeSource>,
    ephemeral: Option<IgnoredAny>,
}

/// The little that matters of a pod, because a cluster has thousands.
struct Replica {
    name: String,
    /// `None` if the pod is no replica of anything that should move.
    workload: Option<String>,
    is_of_stateful_set: bool,
    /// DNS and Ceph are judged as parts of the cluster.
    is_part_of_cluster: bool,
    is_terminating: bool,
    node: String,
    mounts: Vec<Mount>,
}

struct Mount {
    /// As `NAMESPACE/NAME`.
    claim: String,
    /// The claim is deleted with the pod.
    is_ephemeral: bool,
    is_excluded: bool,
}

impl From<Pod> for Replica {
    fn from(pod: Pod) -> Self {
        let mounts = pod.spec.volumes.iter();
        let mut owners = pod.owner_references().iter();
        Replica {
            workload: workload(&pod),
            is_of_stateful_set: owners
                .any(|it| it.controller == Some(true) && it.kind == "StatefulSet"),
            is_part_of_cluster: pod.label("k8s-app") == Some("kube-dns")
                || pod
                    .label("app")
                    .is_some_and(|it| it.starts_with("rook-ceph-")),
            is_terminating: pod.is_terminating(),
            mounts: mounts.filter_map(|it| mount(&pod, it)).collect(),
            name: pod.name().to_owned(),
            node: pod.spec.node_name,
        }
    }
}

fn mount(pod: &Pod, volume: &Volume) -> Option<Mount> {
    let name = match (&volume.persistent_volume_claim, volume.ephemeral) {
        (Some(source), _) => source.claim_name.clone(),
        (None, Some(_)) => ephemeral_claim(pod.name(), &volume.name),
        (None, None) => return None,
    };
    let excluded = pod.annotation(EXCLUDED);
    Some(Mount {
        claim: format!("{}/{name}", pod.namespace_name()),
        is_ephemeral: volume.ephemeral.is_some(),
        is_excluded: excluded
            .is_some_and(|names| names.split(',').any(|name| name.trim() == volume.name)),
    })
}

fn users(replicas: &[Replica]) -> Option<ClaimUsers> {
    let mut counts = BTreeMap::<&str, usize>::new();
    let staying = replicas.iter().filter(|replica| !replica.is_terminating);
    for workload in staying.filter_map(|replica| replica.workload.as_deref()) {
        *counts.entry(workload).or_default() += 1;
    }
    let mut users = Vec::new();
    for replica in replicas {
        let workload = replica.workload.as_deref();
        let is_alone = |workload| counts.get(workload).is_none_or(|count| *count == 1);
        users.extend(replica.mounts.iter().map(|mount| ClaimUser {
            claim: mount.claim.clone(),
            pod: replica.name.clone(),
            node: replica.node.clone(),
            workload: workload.unwrap_or_default().to_owned(),
            only_replica: workload.is_some_and(is_alone),
            excluded: mount.is_excluded,
        }));
    }
    (users.len() <= MAX_USERS).then_some(ClaimUsers { users })
}

fn workload(pod: &Pod) -> Option<String> {
    let hash = pod.label("pod-template-hash").unwrap_or_default();
    let mut owners = pod.owner_references().iter();
    let owner = owners.find(|it| it.controller == Some(true))?;
    if ["DaemonSet", "Job", "Node"].contains(&owner.kind.as_str()) {
        return None;
    }
    let deployment = owner.name.strip_suffix(&format!("-{hash}"));
    let (kind, name) = deployment.map_or((owner.kind.as_str(), owner.name.as_str()), |it| {
        ("Deployment", it)
    });
    Some(format!("{kind} {}/{name}", pod.namespace_name()))
}

fn find(
    replicas: &[Replica],
    volumes: &[PersistentVolume],
    nodes: &[KubeNode],
) -> Vec<FragileWorkloads> {
    let volumes = BTreeMap::from_iter(volumes.iter().filter_map(|volume| {
        let claim = volume.spec().claim_ref.as_ref()?;
        Some((
            format!("{}/{}", text(&claim.namespace), text(&claim.name)),
            volume,
        ))
    }));
    let mut workloads = BTreeMap::<&str, Vec<&Replica>>::new();
    for (workload, replica) in replicas
        .iter()
        .filter(|it| !it.is_part_of_cluster && !it.node.is_empty())
        .filter_map(|it| Some((it.workload.as_ref()?, it)))
    {
        workloads.entry(workload).or_default().push(replica);
    }
    let mut found = BTreeMap::<Fragility, Vec<String>>::new();
    for (name, replicas) in workloads {
        let has = |replica: &Replica, wanted: &dyn Fn(&PersistentVolume) -> bool| {
            replica
                .mounts
                .iter()
                .filter(|it| !it.is_ephemeral)
                .filter_map(|it| volumes.get(&it.claim))
                .any(|it| wanted(it))
        };
        // The pod of a StatefulSet is not even replaced.
        let is_stateful = replicas.iter().any(|it| it.is_of_stateful_set);
        let waits = |it: &PersistentVolume| !it.is_local() && (is_stateful || !it.is_shared());
        let is_stranded = |replica: &&Replica| {
            nodes.iter().any(|it| it.name == replica.node && !it.ready) && has(replica, &waits)
        };
        // Such replicas cannot be spread, because the volume keeps them together.
        let is_common = |volume: &PersistentVolume| {
            let is_same = |other: &PersistentVolume| std::ptr::eq(other, volume);
            volume.is_pinned() && replicas.iter().all(|it| has(it, &is_same))
        };
        let fragility = match &replicas[..] {
            [only] if has(only, &PersistentVolume::is_local) => Fragility::LocalVolume,
            [only] if has(only, &waits) => Fragility::AttachedVolume,
            [_] => continue,
            [first, ..] if has(first, &is_common) => Fragility::LocalVolume,
            all if all.iter().any(is_stranded) => Fragility::AttachedVolume,
            all if BTreeSet::from_iter(all.iter().map(|it| &it.node)).len() == 1 => {
                Fragility::OneNode
            }
            _ => continue,
        };
        let names = found.entry(fragility).or_default();
        names.extend((names.len() < MAX_NAMES).then(|| name.to_owned()));
    }
    found
        .into_iter()
        .map(|(fragility, names)| FragileWorkloads {
            fragility: fragility.into(),
            names,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::object;
    use serde_json::{Value, json};

    fn pod(kind: &str, owner: &str, node: &str, claim: &str) -> Replica {
        let metadata = json!({"namespace": "a", "labels": {"pod-template-hash": "5f"}, "ownerReferences": [{"kind": kind, "name": owner, "controller": true}]});
        let pod = json!({"metadata": metadata, "spec": {"nodeName": node, "volumes": [{"persistentVolumeClaim": {"claimName": claim}}]}});
        object::<Pod>(pod).into()
    }

    fn volume(claim: &str, mut spec: Value) -> PersistentVolume {
        spec["claimRef"] = json!({"namespace": "a", "name": claim});
        object(json!({"spec": spec}))
    }

    #[test]
    fn users_include_unscheduled_pods_and_ephemeral_volumes() {
        let metadata =
            json!({"namespace": "a", "name": "tool", "annotations": {EXCLUDED: "logs, scratch"}});
        let volumes =
            json!([{"name": "scratch", "ephemeral": {}}, {"name": "settings", "configMap": {}}]);
        let tool = json!({"metadata": metadata, "spec": {"volumes": volumes}});
        let pods = [
            pod("StatefulSet", "db", "", "data"),
            pod("ReplicaSet", "web-5f", "w1", "files"),
            pod("ReplicaSet", "web-5f", "", "files"),
            object::<Pod>(tool).into(),
        ];
        let users = users(&pods).unwrap().users;
        let found = users
            .iter()
            .map(|it| (&*it.claim, &*it.workload, it.only_replica, it.excluded));
        let expected = [
            ("a/data", "StatefulSet a/db", true, false),
            ("a/files", "Deployment a/web", false, false),
            ("a/files", "Deployment a/web", false, false),
            ("a/tool-scratch", "", false, true),
        ];
        assert_eq!(Vec::from_iter(found), expected);
    }

    #[test]
    fn only_workloads_that_one_node_takes_down_are_named() {
        let within = |key: &str| json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": key, "operator": "In", "values": ["x"]}]}]}}});
        let volumes = [
            volume("path", json!({"hostPath": {"path": "/a"}})),
            volume("lvm", within("topology.topolvm.io/node")),
            volume("zonal", within("topology.kubernetes.io/zone")),
            volume("nfs", json!({"accessModes": ["ReadWriteMany"]})),
        ];
        let pods = [
            pod("StatefulSet", "db", "w1", "path"),
            pod("ReplicaSet", "git-5f", "w1", "lvm"),
            pod("ReplicaSet", "wiki-5f", "w1", "zonal"),
            pod("ReplicaSet", "files-5f", "w1", "nfs"),
            pod("ReplicaSet", "stateless-5f", "w1", ""),
            pod("DaemonSet", "logs", "w1", "path"),
            pod("ReplicaSet", "web-5f", "w1", ""),
            pod("ReplicaSet", "web-5f", "w1", ""),
            pod("ReplicaSet", "share-5f", "w1", "lvm"),
            pod("ReplicaSet", "share-5f", "w1", "lvm"),
            pod("StatefulSet", "spread", "w1", "lvm"),
            pod("StatefulSet", "spread", "down", "path"),
            pod("StatefulSet", "stranded", "w1", "nfs"),
            pod("StatefulSet", "stranded", "down", "nfs"),
        ];
        let down = KubeNode {
            name: "down".into(),
            ..KubeNode::default()
        };
        let found = Vec::from_iter(
            find(&pods, &volumes, &[down])
                .into_iter()
                .map(|it| (it.fragility(), it.names.join(", "))),
        );
        let expected = [
            (
                Fragility::LocalVolume,
                "Deployment a/git, Deployment a/share, StatefulSet a/db",
            ),
            (Fragility::OneNode, "Deployment a/web"),
            (
                Fragility::AttachedVolume,
                "Deployment a/wiki, StatefulSet a/stranded",
            ),
        ];
        assert_eq!(
            found,
            expected.map(|(kind, names)| (kind, names.to_owned()))
        );
    }
}
