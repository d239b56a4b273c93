//! The record of a hold: a ConfigMap with the volume of a claim. It is in kube-system, because its writer chooses a path on
//! a node. A placeholder has the volume's name meanwhile, so that no other controller can create the volume again.

use super::objects::{self, ClaimRef};
use crate::kubernetes::calls::conflict;
use crate::kubernetes::fields::own_metadata;
use crate::kubernetes::objects::config_value;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolume};
use kube::api::Preconditions;
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};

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
    fn is_set(self, record: &ConfigMap) -> bool {
        config_value(record, self.key()) == Some("true")
    }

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
        let saved = config_value(&object, VOLUME).unwrap_or_default();
        let volume = serde_json::from_str::<Verbatim<PersistentVolume>>(saved).ok();
        let Some(volume) = volume.filter(|it| object.name() == name(objects::owner(it).uid)) else {
            return Err(Problem::new(
                Code::ClusterObject,
                "the record of a held volume is invalid",
            )
            .at(format!("ConfigMap {}", object.qualified_name()))
            .because("it was not written by quorate, or was edited by hand")
            .next("undo the edit, or create the volume by hand and delete the ConfigMap"));
        };
        Ok(Record {
            volume,
            after_restore: Flag::AfterRestore.is_set(&object),
            stopped: Flag::Stopped.is_set(&object),
            id: object.uid_str().to_owned(),
        })
    }

    pub fn claim(&self) -> ClaimRef<'_> {
        objects::owner(&self.volume)
    }

    /// The volume that has the name now.
    pub async fn live_volume(&self, client: &Client) -> Result<Option<PersistentVolume>, Problem> {
        Api::all(client.clone()).find(self.volume.name()).await
    }

    /// Whether a release has made `live`, the volume that has the name now. The record is then only waiting to be deleted.
    pub fn has_ended_with(&self, live: &PersistentVolume) -> bool {
        let earlier = self.volume.annotation(RELEASED_FROM);
        let latest = live.annotation(RELEASED_FROM);
        latest.is_some() && latest != earlier
    }

    /// No pod can mount it, because it belongs to another claim, which does not exist, and fits no node. Its finalizer keeps it from a
    /// controller that deletes what it cannot change.
    pub fn placeholder(&self) -> Value {
        let mut metadata = json!(own_metadata(self.volume.name()));
        metadata["labels"][LABEL] = json!("true");
        metadata["finalizers"] = json!([LABEL]);
        let no_node = json!({"key": LABEL, "operator": "Exists"});
        let spec = json!({
            "claimRef": {"namespace": "kube-system", "name": name(self.claim().uid)},
            "persistentVolumeReclaimPolicy": "Retain",
            "capacity": {"storage": objects::capacity(&self.volume)},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": "/nonexistent"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [no_node]}]}},
        });
        json!({"metadata": metadata, "spec": spec})
    }

    /// Does nothing if a volume has the name. Returns false if the record is gone: the name may then be free because of a later hold.
    pub async fn create_volume(&self, client: &Client, volume: &Value) -> Result<bool, Problem> {
        let current = of_claim(client, self.claim().uid).await?;
        if current.is_none_or(|current| current.id != self.id) {
            return Ok(false);
        }
        let volumes = Api::<PersistentVolume>::all(client.clone());
        volumes.create_from(volume).await.map(|_| true)
    }

    /// Does nothing if the record is gone.
    pub async fn set(&self, client: &Client, flag: Flag) -> Result<(), Problem> {
        let patch = |live: &ConfigMap| {
            let is_due = live.uid_str() == self.id && !flag.is_set(live);
            let patch = json!({"data": {flag.key(): "true"}});
            Ok(is_due.then(|| live.unless_changed(patch)))
        };
        in_system(client)
            .update(&name(self.claim().uid), patch)
            .await
            .map(drop)
    }

    pub async fn delete(&self, client: &Client) -> Result<(), Problem> {
        let if_same = DeleteParams::default().preconditions(Preconditions {
            uid: Some(self.id.clone()),
            resource_version: None,
        });
        let records = in_system::<ConfigMap>(client);
        records
            .delete_if_present(&name(self.claim().uid), &if_same)
            .await
            .map(drop)
    }
}

pub fn is_placeholder(volume: &PersistentVolume) -> bool {
    volume.label(LABEL).is_some()
}

fn name(claim_uid: &str) -> String {
    format!("quorate-hold-{claim_uid}")
}

/// Selects the records among the ConfigMaps of kube-system.
pub fn selector() -> ListParams {
    ListParams::default().labels(LABEL)
}

pub async fn all(client: &Client) -> Result<Vec<Record>, Problem> {
    let objects = in_system(client).list_all(&selector()).await?;
    objects.into_iter().map(Record::parse).collect()
}

pub async fn of_claim(client: &Client, claim_uid: &str) -> Result<Option<Record>, Problem> {
    in_system(client)
        .find(&name(claim_uid))
        .await?
        .map(Record::parse)
        .transpose()
}

/// Saves a volume that has a claim. Returns the record that exists, if there is one.
pub async fn create(
    client: &Client,
    volume: &Verbatim<PersistentVolume>,
    flags: &[Flag],
) -> Result<Record, Problem> {
    let claim_uid = objects::owner(volume).uid;
    let mut saved = volume.json().clone();
    saved["metadata"]["managedFields"].take();
    let mut object =
        json!({"metadata": own_metadata(&name(claim_uid)), "data": {VOLUME: saved.to_string()}});
    object["metadata"]["labels"][LABEL] = json!("true");
    for flag in flags {
        object["data"][flag.key()] = json!("true");
    }
    let records = in_system::<ConfigMap>(client);
    match records.create_from(&object).await? {
        Some(created) => Record::parse(created),
        None => of_claim(client, claim_uid)
            .await?
            .ok_or_else(|| conflict(&records.path(&name(claim_uid)))),
    }
}
