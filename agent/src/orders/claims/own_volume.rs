//! Builds the PersistentVolume of a directory on a node.

use crate::kubernetes::api::Api;
use crate::kubernetes::claims::objects::{NODE, PROVISIONED_BY};
use crate::kubernetes::objects::nodes::{HOSTNAME, node_path};
use crate::kubernetes::types::{Metadata, Object, ReclaimPolicy};
use quorate_proto::v1::Problem;
use quorate_proto::volumes::PROVISIONER;
use serde_json::{Value, json};

pub struct OwnVolume<'a> {
    pub name: &'a str,
    pub claim: &'a Metadata,
    pub class: &'a str,
    pub policy: ReclaimPolicy,
    pub size: &'a str,
    pub access_modes: &'a [String],
    pub node: &'a str,
    pub path: &'a str,
    /// The kubelet applies a pod's fsGroup to a `local` volume, and not to a `hostPath`.
    pub is_host_path: bool,
}

impl OwnVolume<'_> {
    pub async fn object(&self, api: &mut Api) -> Result<Value, Problem> {
        // The nodes of a restored cluster may not have joined yet.
        let node: Object = api.get_or_empty(&node_path(self.node)).await?;
        let hostname = node.metadata.labels.get(HOSTNAME).unwrap_or(self.node);
        let on_node = json!({"key": HOSTNAME, "operator": "In", "values": [hostname]});
        let mut spec = json!({
            "claimRef": {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "namespace": self.claim.namespace,
                "name": self.claim.name,
                "uid": self.claim.uid,
            },
            "storageClassName": self.class,
            "persistentVolumeReclaimPolicy": self.policy,
            "capacity": {"storage": self.size},
            "accessModes": self.access_modes,
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        });
        // With either source, no pod starts while the directory is missing.
        match self.is_host_path {
            true => spec["hostPath"] = json!({"path": self.path, "type": "Directory"}),
            false => spec["local"] = json!({"path": self.path}),
        }
        let annotations = json!({PROVISIONED_BY: PROVISIONER, NODE: self.node});
        Ok(json!({"metadata": {"name": self.name, "annotations": annotations}, "spec": spec}))
    }
}
