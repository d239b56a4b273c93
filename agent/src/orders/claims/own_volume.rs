//! Builds the PersistentVolume of a directory on a node.

use crate::kubernetes::claims::objects::{ClaimRef, NODE, PROVISIONED_BY, ReclaimPolicy};
use crate::kubernetes::objects::nodes::HOSTNAME;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Node;
use quorate_proto::v1::Problem;
use quorate_proto::volumes::PROVISIONER;
use serde_json::{Value, json};

pub struct OwnVolume<'a> {
    pub name: &'a str,
    pub claim: ClaimRef<'a>,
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
    pub async fn object(&self, client: &Client) -> Result<Value, Problem> {
        // The nodes of a restored cluster may not have joined yet.
        let node = Api::<Slim<Node>>::all(client.clone())
            .find(self.node)
            .await?;
        let hostname = node
            .as_ref()
            .and_then(|it| it.label(HOSTNAME))
            .unwrap_or(self.node);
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
