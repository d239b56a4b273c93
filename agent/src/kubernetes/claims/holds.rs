//! The record of a hold: a ConfigMap with the volume of a claim. It is in kube-system, because its writer chooses a path on
//! a node. A placeholder has the volume's name meanwhile, so that no other controller can create the volume again.

use super::objects::{VOLUMES, volume_path};
use crate::json::Verbatim;
use crate::kubernetes::api::{Api, conflict, percent_encode};
use crate::kubernetes::types::{ConfigMap, Metadata, PersistentVolume};
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
const LABEL: &str = "quorate.dev/hold";
const VOLUME: &str = "volume";
/// On a volume: the ID of the last hold that has ended with it.
pub const RELEASED_FROM: &str = "quorate.dev/released-from";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    AfterRestore,
    Stopped,
}

impl Flag {
    fn key(self) -> &'static str {
        match self {
            Flag::AfterRestore => "after-restore",
            Flag::Stopped => "stopped",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Record {
    pub id: String,
    /// As it was before the hold.
    pub volume: Verbatim<PersistentVolume>,
    pub after_restore: bool,
    pub stopped: bool,
}

impl Record {
    fn parse(object: ConfigMap) -> Result<Self, Problem> {
        let volume: Verbatim<PersistentVolume> =
            crate::json::from_bytes(object.data.text(VOLUME).as_bytes());
        if object.metadata.name != name(&volume.spec.claim_ref.uid) {
            return Err(Problem::new(
                Code::ClusterObject,
                "the record of a held volume is invalid",
            )
            .at(format!("ConfigMap {}", object.metadata.qualified_name()))
            .because("it was not written by quorate, or was edited by hand")
            .next("undo the edit, or create the volume by hand and delete the ConfigMap"));
        }
        let has = |flag: Flag| object.data.text(flag.key()) == "true";
        Ok(Record {
            volume,
            after_restore: has(Flag::AfterRestore),
            stopped: has(Flag::Stopped),
            id: object.metadata.uid,
        })
    }

    /// Its namespace, name and UID.
    pub fn claim(&self) -> &Metadata {
        &self.volume.spec.claim_ref
    }

    pub fn volume_path(&self) -> String {
        volume_path(&self.volume.metadata.name)
    }

    /// Whether a release has made `live`, the volume that has the name now. The record is then only waiting to be deleted.
    pub fn has_ended_with(&self, live: &PersistentVolume) -> bool {
        let earlier = self.volume.metadata.annotations.get(RELEASED_FROM);
        let latest = live.metadata.annotations.get(RELEASED_FROM);
        latest.is_some() && latest != earlier
    }

    /// No pod can mount it, because it belongs to another claim, which does not exist, and fits no node. Its finalizer keeps it from a
    /// controller that deletes what it cannot change.
    pub fn placeholder(&self) -> Value {
        let mut metadata = Metadata::own(&self.volume.metadata.name);
        metadata["labels"][LABEL] = json!("true");
        metadata["finalizers"] = json!([LABEL]);
        let no_node = json!({"key": LABEL, "operator": "Exists"});
        let spec = json!({
            "claimRef": {"namespace": "kube-system", "name": name(&self.claim().uid)},
            "persistentVolumeReclaimPolicy": "Retain",
            "capacity": {"storage": self.volume.spec.capacity.text("storage")},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": "/nonexistent"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [no_node]}]}},
        });
        json!({"metadata": metadata, "spec": spec})
    }

    /// Does nothing if a volume has the name. Returns false if the record is gone: the name may then be free because of a later hold.
    pub async fn create_volume(&self, api: &mut Api, volume: &Value) -> Result<bool, Problem> {
        let current = of_claim(api, &self.claim().uid).await?;
        if current.is_none_or(|current| current.id != self.id) {
            return Ok(false);
        }
        api.create(VOLUMES, volume).await.map(|_| true)
    }

    /// Does nothing if the record is gone.
    pub async fn set(&self, api: &mut Api, flag: Flag) -> Result<(), Problem> {
        let patch = |live: &ConfigMap| {
            let is_due = live.metadata.uid == self.id && live.data.text(flag.key()) != "true";
            let patch = json!({"data": {flag.key(): "true"}});
            Ok(is_due.then(|| live.metadata.unless_changed(patch)))
        };
        api.update(&path(&self.claim().uid), patch).await.map(drop)
    }

    pub async fn delete(&self, api: &mut Api) -> Result<(), Problem> {
        let options = json!({"preconditions": {"uid": self.id}});
        let path = path(&self.claim().uid);
        api.delete_with_options(&path, &options).await.map(drop)
    }
}

pub fn is_placeholder(volume: &PersistentVolume) -> bool {
    volume.metadata.labels.get(LABEL).is_some()
}

fn name(claim_uid: &str) -> String {
    format!("quorate-hold-{claim_uid}")
}

fn path(claim_uid: &str) -> String {
    format!("{CONFIG_MAPS}/{}", percent_encode(&name(claim_uid)))
}

pub async fn all(api: &mut Api) -> Result<Vec<Record>, Problem> {
    let path = format!("{CONFIG_MAPS}?labelSelector={LABEL}");
    let objects: Vec<ConfigMap> = api.list_strictly(&path).await?;
    objects.into_iter().map(Record::parse).collect()
}

pub async fn of_claim(api: &mut Api, claim_uid: &str) -> Result<Option<Record>, Problem> {
    api.get(&path(claim_uid))
        .await?
        .map(Record::parse)
        .transpose()
}

/// Saves a volume that has a claim. Returns the record that exists, if there is one.
pub async fn create(
    api: &mut Api,
    volume: &Verbatim<PersistentVolume>,
    flags: &[Flag],
) -> Result<Record, Problem> {
    let claim_uid = &volume.spec.claim_ref.uid;
    let mut saved = Value::from(volume.clone());
    saved["metadata"]["managedFields"].take();
    let mut object =
        json!({"metadata": Metadata::own(&name(claim_uid)), "data": {VOLUME: saved.to_string()}});
    object["metadata"]["labels"][LABEL] = json!("true");
    for flag in flags {
        object["data"][flag.key()] = json!("true");
    }
    match api.create(CONFIG_MAPS, &object).await? {
        Some(created) => Record::parse(created.into()),
        None => of_claim(api, claim_uid)
            .await?
            .ok_or_else(|| conflict(&path(claim_uid))),
    }
}
