//! Finds the workloads that would not survive the loss of one node.

use crate::kube::api::{Api, cached};
use crate::kube::types::{ClaimSource, Metadata, PersistentVolume};
use quorate_proto::v1::{FragileWorkloads, Fragility, KubeNode, Problem};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

const MAX_NAMES: usize = 100;

const UNFINISHED: &str =
    "/api/v1/pods?fieldSelector=status.phase%21%3DSucceeded,status.phase%21%3DFailed";

/// Also returns how many objects it has read.
pub async fn read(
    api: &mut Api,
    nodes: &[KubeNode],
) -> Result<(Vec<FragileWorkloads>, usize), Problem> {
    let volumes: Vec<PersistentVolume> = api.list(&cached("/api/v1/persistentvolumes")).await?;
    let replicas: Vec<Replica> = api.skim(UNFINISHED).await?;
    Ok((
        find(&replicas, &volumes, nodes),
        replicas.len() + volumes.len(),
    ))
}

#[derive(Deserialize)]
struct Pod {
    metadata: Metadata,
    spec: Placement,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Placement {
    node_name: String,
    volumes: Vec<Volume>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Volume {
    persistent_volume_claim: Option<ClaimSource>,
}

/// The little that matters of a pod, because a cluster has thousands.
#[derive(Deserialize)]
#[serde(from = "Pod")]
struct Replica {
    /// `None` if the pod is no replica of anything that should move.
    workload: Option<String>,
    node: String,
    /// As `NAMESPACE/NAME`.
    claims: Vec<String>,
}

impl From<Pod> for Replica {
    fn from(pod: Pod) -> Self {
        let claims = pod
            .spec
            .volumes
            .iter()
            .flat_map(|it| &it.persistent_volume_claim);
        Replica {
            workload: workload(&pod),
            claims: claims
                .map(|it| format!("{}/{}", pod.metadata.namespace, it.claim_name))
                .collect(),
            node: pod.spec.node_name,
        }
    }
}

/// DNS and Ceph are judged as parts of the cluster.
fn workload(pod: &Pod) -> Option<String> {
    let label = |key: &str| pod.metadata.labels.get(key).unwrap_or_default();
    let is_part = label("k8s-app") == "kube-dns" || label("app").starts_with("rook-ceph-");
    let owner = pod
        .metadata
        .owner_references
        .iter()
        .find(|it| it.controller)?;
    if is_part
        || pod.spec.node_name.is_empty()
        || ["DaemonSet", "Job", "Node"].contains(&owner.kind.as_str())
    {
        return None;
    }
    let deployment = owner
        .name
        .strip_suffix(&format!("-{}", label("pod-template-hash")));
    let (kind, name) = deployment.map_or((owner.kind.as_str(), owner.name.as_str()), |it| {
        ("Deployment", it)
    });
    Some(format!("{kind} {}/{name}", pod.metadata.namespace))
}

fn find(
    replicas: &[Replica],
    volumes: &[PersistentVolume],
    nodes: &[KubeNode],
) -> Vec<FragileWorkloads> {
    let volumes = BTreeMap::from_iter(
        volumes
            .iter()
            .map(|it| (it.spec.claim_ref.qualified_name(), it)),
    );
    let mut workloads = BTreeMap::<&str, Vec<&Replica>>::new();
    for (workload, replica) in replicas
        .iter()
        .filter_map(|it| Some((it.workload.as_ref()?, it)))
    {
        workloads.entry(workload).or_default().push(replica);
    }
    let mut found = BTreeMap::<Fragility, Vec<String>>::new();
    for (name, replicas) in workloads {
        let has = |replica: &Replica, wanted: &dyn Fn(&PersistentVolume) -> bool| {
            replica
                .claims
                .iter()
                .filter_map(|it| volumes.get(it))
                .any(|it| wanted(it))
        };
        // The pod of a StatefulSet is not even replaced.
        let waits = |it: &PersistentVolume| {
            !it.is_local() && (name.starts_with("StatefulSet ") || !it.is_shared())
        };
        let is_stranded = |replica: &&Replica| {
            nodes.iter().any(|it| it.name == replica.node && !it.ready) && has(replica, &waits)
        };
        let fragility = match &replicas[..] {
            [only] if has(only, &PersistentVolume::is_local) => Fragility::LocalVolume,
            [only] if has(only, &waits) => Fragility::AttachedVolume,
            [_] => continue,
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
    use serde_json::{Value, json};

    fn pod(kind: &str, owner: &str, node: &str, claim: &str) -> Replica {
        let metadata = json!({"namespace": "a", "labels": {"pod-template-hash": "5f"}, "ownerReferences": [{"kind": kind, "name": owner, "controller": true}]});
        let pod = json!({"metadata": metadata, "spec": {"nodeName": node, "volumes": [{"persistentVolumeClaim": {"claimName": claim}}]}});
        serde_json::from_str(&pod.to_string()).unwrap()
    }

    fn volume(claim: &str, mut spec: Value) -> PersistentVolume {
        spec["claimRef"] = json!({"namespace": "a", "name": claim});
        json!({"spec": spec}).into()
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
            pod("StatefulSet", "spread", "w1", "lvm"),
            pod("StatefulSet", "spread", "down", "lvm"),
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
            (Fragility::LocalVolume, "Deployment a/git, StatefulSet a/db"),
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
