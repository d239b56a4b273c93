//! What the cluster remembers of each add-on: its workloads and objects, and how its last change went.

use super::workload::Workload;
use crate::kubernetes::api::Api;
use crate::kubernetes::types::ConfigMap;
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
/// The ConfigMap that lists the add-ons' workloads, so that every control plane can report on them.
const ADDONS: &str = "quorate-addons";
/// Its key that names the control plane which has last begun to apply them.
const APPLIED_BY: &str = "appliedBy";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Addon {
    pub name: String,
    /// The API server has accepted all of it.
    pub applied: bool,
    pub workloads: Vec<Workload>,
    /// The API paths of its lasting objects by name, once it has rolled out.
    #[serde(default)]
    pub objects: BTreeMap<String, String>,
    /// The manifest's digest or the release's revision, once that has rolled out.
    #[serde(default)]
    pub rolled_out: Option<String>,
    /// What `rolled_out` was when all add-ons last became ready. Returning to it is a rollback.
    #[serde(default)]
    pub last_good: Option<String>,
    /// Its pods may log a chart's values, which only the order that brings them can censor.
    #[serde(default)]
    pub has_values: bool,
    /// What Helm was last told to do with a chart, until that has rolled out or is rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<Attempt>,
    /// The namespace of the Helm release, once there has been an attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

impl Addon {
    pub fn last_good_revision(&self) -> Option<u64> {
        self.last_good.as_ref()?.parse().ok()
    }

    /// The attempt, unless Helm has refused it at once, so that the release's `newest` revision is still one that has rolled out.
    pub fn attempt_at(&self, newest: u64) -> Option<Attempt> {
        let newest = Some(newest.to_string());
        self.attempt
            .filter(|_| self.rolled_out != newest && self.last_good != newest)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Attempt {
    Installation,
    Upgrade,
}

/// Records in the cluster which workloads the add-ons have.
pub async fn record_addons(api: &mut Api, addons: &[Addon]) -> Result<(), Problem> {
    // Older agents read only the first key.
    let workloads = Vec::from_iter(addons.iter().flat_map(|it| &it.workloads));
    let data =
        json!({"workloads": json!(workloads).to_string(), "addons": json!(addons).to_string()});
    write(api, data).await
}

/// Records that this control plane applies the add-ons from now on.
pub async fn take_over(api: &mut Api, node: &str) -> Result<(), Problem> {
    write(api, json!({APPLIED_BY: node})).await
}

/// Fails if another control plane has taken over. That happens while this node's agent is silent, although its order still runs.
pub async fn ensure_not_taken_over(api: &mut Api, node: &str) -> Result<(), Problem> {
    let object: ConfigMap = api.get_or_empty(&format!("{CONFIG_MAPS}/{ADDONS}")).await?;
    let holder = object.data.text(APPLIED_BY);
    match holder.is_empty() || holder == node {
        true => Ok(()),
        false => Err(Problem::new(
            Code::NotReady,
            format!("{holder} has taken over the add-ons"),
        )),
    }
}

async fn write(api: &mut Api, data: Value) -> Result<(), Problem> {
    let path = format!("{CONFIG_MAPS}/{ADDONS}");
    let object = json!({"metadata": {"name": ADDONS}, "data": data});
    let written = match api.exists(&path).await? {
        true => api.merge(&path, &object).await?,
        false => api.create(CONFIG_MAPS, &object).await?,
    };
    let conflict =
        || Problem::new(Code::ApiRefused, "the ConfigMap was modified concurrently").at(&path);
    written.map(drop).ok_or_else(conflict)
}

/// `None` if no add-ons have been applied, or an older agent has applied them.
pub async fn recorded_addons(api: &mut Api) -> Result<Option<Vec<Addon>>, Problem> {
    let object: ConfigMap = api.get_or_empty(&format!("{CONFIG_MAPS}/{ADDONS}")).await?;
    let Ok(workloads) = serde_json::from_str::<Vec<Workload>>(object.data.text("workloads")) else {
        return Ok(None);
    };
    let addons = serde_json::from_str::<Vec<Addon>>(object.data.text("addons")).ok();
    // An older agent has written the first key alone.
    let addons = addons.filter(|it| it.iter().flat_map(|it| &it.workloads).eq(&workloads));
    Ok(Some(addons.unwrap_or_else(|| {
        vec![Addon {
            applied: true,
            workloads,
            ..Addon::default()
        }]
    })))
}
