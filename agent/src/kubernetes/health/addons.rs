//! What the cluster remembers of each add-on: its workloads and objects, and how its last change went.

use super::workload::Workload;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

/// The ConfigMap that lists the add-ons' workloads, so that every control plane can report on them.
const ADDONS: &str = "quorate-addons";
/// Its key that holds the records as JSON.
const RECORDS: &str = "addons";
/// Its key that names the control plane which has last begun to apply them.
const APPLIED_BY: &str = "appliedBy";
/// How often a control plane looks for a takeover while Helm rolls back.
const TAKEOVER_POLL: Duration = Duration::from_millis(500);
/// The time that it gets to notice one and to stop Helm, which is enough for several slow answers.
const HANDOVER: Duration = Duration::from_secs(5);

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
pub async fn record_addons(client: &Client, addons: &[Addon]) -> Result<(), Problem> {
    write(client, RECORDS, json!(addons).to_string()).await
}

/// Records that this control plane applies the add-ons from now on, and gives the one before it the time to stop.
pub async fn take_over(client: &Client, node: &str) -> Result<(), Problem> {
    let earlier = other_holder(client, node).await?;
    write(client, APPLIED_BY, node.to_owned()).await?;
    if earlier.is_some() {
        tokio::time::sleep(HANDOVER).await;
    }
    Ok(())
}

/// Fails if another control plane has taken over. That happens while this node's agent is silent, although its order still runs.
pub async fn ensure_not_taken_over(client: &Client, node: &str) -> Result<(), Problem> {
    match other_holder(client, node).await? {
        Some(holder) => Err(taken_over(&holder)),
        None => Ok(()),
    }
}

/// Returns only once another control plane has taken over, so the caller must bound it.
pub async fn await_takeover(client: &Client, node: &str) -> Problem {
    loop {
        tokio::time::sleep(TAKEOVER_POLL).await;
        if let Ok(Some(holder)) = other_holder(client, node).await {
            return taken_over(&holder);
        }
    }
}

async fn other_holder(client: &Client, node: &str) -> Result<Option<String>, Problem> {
    let holder = read(client, APPLIED_BY).await?;
    Ok(holder.filter(|holder| !holder.is_empty() && holder != node))
}

fn taken_over(holder: &str) -> Problem {
    let what = format!("{holder} has taken over the add-ons");
    Problem::new(Code::NotReady, what)
}

fn config_maps(client: &Client) -> Api<ConfigMap> {
    Api::namespaced(client.clone(), "kube-system")
}

async fn read(client: &Client, key: &str) -> Result<Option<String>, Problem> {
    let object = config_maps(client).find(ADDONS).await?;
    Ok(object.and_then(|it| it.data?.remove(key)))
}

async fn write(client: &Client, key: &str, value: String) -> Result<(), Problem> {
    let api = config_maps(client);
    let object = json!({"metadata": {"name": ADDONS}, "data": {key: value}});
    let written = match api.exists(ADDONS).await? {
        true => api.merge(ADDONS, &object).await?,
        false => api.create_from(&object).await?,
    };
    let conflict = || {
        Problem::new(Code::ApiRefused, "the ConfigMap was modified concurrently")
            .at(api.path(ADDONS))
    };
    written.map(drop).ok_or_else(conflict)
}

/// `None` if no add-ons have been applied.
pub async fn recorded_addons(client: &Client) -> Result<Option<Vec<Addon>>, Problem> {
    let records = read(client, RECORDS).await?;
    let parsed = records.map(|text| serde_json::from_str(&text));
    // The copy that returns is intact, because a control plane stores no copies while this fails.
    parsed.transpose().map_err(|error| {
        Problem::new(Code::ClusterObject, format!("the ConfigMap kube-system/{ADDONS} is damaged"))
            .because(error.to_string())
            .next(format!("kubectl -n kube-system delete configmap {ADDONS}; then `quorate repair ClusterObjects` puts its last copy back"))
    })
}
