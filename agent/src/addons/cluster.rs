//! What the sequence of the add-ons needs of the cluster beyond the steps of a release, and how a real cluster does it.

use super::changed::ChangedAddon;
use super::{pod_security, roll_out, traefik};
use crate::deployed::{growth, held, objects};
use crate::helm::LiveCluster;
use crate::helm::cluster::Cluster;
use crate::kubeadm::address_pins::AddressPins;
use crate::kubernetes::health::addons::{self, Addon};
use crate::kubernetes::health::workload::Workload;
use quorate_proto::v1::{ApplyManifests, Manifest, Problem};
use serde_json::Value;
use std::collections::BTreeMap;
use tonic::async_trait;

#[async_trait]
pub trait AddonCluster: Cluster {
    /// Records that this control plane applies the add-ons from now on.
    async fn take_over(&self, node: &str) -> Result<(), Problem>;

    async fn records(&self) -> Result<Vec<Addon>, Problem>;

    async fn record(&self, addons: &[Addon]) -> Result<(), Problem>;

    /// Fails if the add-ons would overwrite what someone else has installed.
    async fn admit(&self, addons: &[Manifest]) -> Result<(), Problem>;

    /// Finishes the replacement of StatefulSets, and gives the namespaces their Pod Security levels. Returns which pod networks get the nodes' addresses.
    async fn prepare(&self, addons: &[Manifest]) -> Result<AddressPins, Problem>;

    /// Gives the addresses and the Pod Security level to those `objects` of an add-on that exist.
    async fn adjust(
        &self,
        addon: &Manifest,
        objects: &[Value],
        pins: AddressPins,
    ) -> Result<(), Problem>;

    /// Applies the stage's files, and waits for its workloads. Returns those if they cannot start before a later stage.
    async fn roll_out(
        &self,
        action: &ApplyManifests,
        stage: Stage<'_>,
    ) -> Result<Vec<Workload>, Problem>;

    /// The API paths of the lasting objects that exist, by name.
    async fn present(&self, objects: &[Value]) -> Result<BTreeMap<String, String>, Problem>;
}

/// The add-ons that are waited for together.
pub struct Stage<'a> {
    pub manifests: &'a [Manifest],
    pub workloads: Vec<Workload>,
    pub changed: Vec<ChangedAddon>,
    pub is_last: bool,
}

#[async_trait]
impl AddonCluster for LiveCluster<'_> {
    async fn take_over(&self, node: &str) -> Result<(), Problem> {
        addons::take_over(&self.client, node).await
    }

    async fn records(&self) -> Result<Vec<Addon>, Problem> {
        Ok(addons::recorded_addons(&self.client)
            .await?
            .unwrap_or_default())
    }

    async fn record(&self, addons: &[Addon]) -> Result<(), Problem> {
        addons::record_addons(&self.client, addons).await
    }

    async fn admit(&self, addons: &[Manifest]) -> Result<(), Problem> {
        traefik::ensure_only_one(&self.client, addons).await
    }

    async fn prepare(&self, addons: &[Manifest]) -> Result<AddressPins, Problem> {
        growth::finish_interrupted(self.context, &self.client).await?;
        let pins = AddressPins::read(&self.client, self.context).await?;
        pod_security::label_namespaces(&self.client, addons, true).await?;
        Ok(pins)
    }

    async fn adjust(
        &self,
        addon: &Manifest,
        objects: &[Value],
        pins: AddressPins,
    ) -> Result<(), Problem> {
        if addon.chart.is_some() {
            pins.in_release(&self.client, objects).await?;
        }
        if !addon.pod_security.is_empty() {
            let workloads = Workload::all_of(objects);
            pod_security::wake(&self.client, &workloads, &addon.pod_security).await?;
        }
        Ok(())
    }

    async fn roll_out(
        &self,
        action: &ApplyManifests,
        stage: Stage<'_>,
    ) -> Result<Vec<Workload>, Problem> {
        let Stage {
            manifests,
            workloads,
            changed,
            is_last,
        } = stage;
        let manifests = held::without_managed_volumes(&self.client, manifests).await?;
        let files = roll_out::parse(&manifests)?;
        roll_out::roll_out(self.context, action, &files, workloads, changed, is_last).await
    }

    async fn present(&self, objects: &[Value]) -> Result<BTreeMap<String, String>, Problem> {
        objects::present(&self.client, objects).await
    }
}
