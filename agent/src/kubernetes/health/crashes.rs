//! Finds the crash loops of charts that the counts of their workloads do not show. A pod may be ready between two crashes, and an
//! operator's pods belong to no workload of its chart.

use super::addons::Addon;
use super::causes::explain;
use super::pod::{FailureKind, PodHealth, relapse};
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::mask::Secrets;
use quorate_proto::problem::LOG_WITHHELD;
use quorate_proto::v1::Problem;
use std::collections::{BTreeMap, BTreeSet};

/// Only this many pods of a namespace are read, because that happens every few seconds.
const MAX_PODS: u32 = 200;
/// This namespace has pods on every node, and most of them belong to no chart.
const SYSTEM: &str = "kube-system";
/// A pod in this namespace may be anybody's.
const SHARED: &str = "default";

/// The first crash loop of each chart, by the name of its add-on.
pub async fn of_charts(
    client: &Client,
    addons: &[Addon],
) -> Result<BTreeMap<String, Problem>, Problem> {
    let mut all = BTreeSet::from_iter(addons.iter().flat_map(namespaces));
    all.remove(SYSTEM);
    let mut found = BTreeMap::new();
    for namespace in all {
        let api = Api::<Pod>::namespaced(client.clone(), namespace);
        let pods = api.list(&everything().limit(MAX_PODS)).await;
        for pod in pods.map_err(client::problem)?.items {
            if let Some(problem) = crash_loop(&pod, Timestamp::now())
                && let Some(addon) = chart_of(&pod, addons)
            {
                found.entry(addon.name.clone()).or_insert(problem);
            }
        }
    }
    Ok(found)
}

/// It is empty unless the add-on is a chart. An earlier release did not record a chart's own namespace.
fn namespaces(addon: &Addon) -> Vec<&str> {
    if addon.namespace.is_none() && !addon.has_values {
        return Vec::new();
    }
    let of_workloads = addon.workloads.iter().map(|it| it.namespace.as_str());
    Vec::from_iter(of_workloads.chain(addon.namespace.as_deref()))
}

/// A Job's pod does not count, because it serves nobody, and neither does one that a person has started.
fn crash_loop(pod: &Pod, now: Timestamp) -> Option<Problem> {
    pod.owner_references().iter().find(|it| it.kind != "Job")?;
    let health = PodHealth::read(pod, now)?;
    let failure = health.failure().cloned();
    let failure = failure.filter(|it| matches!(it.kind, FailureKind::Crash { .. }));
    let failure = failure.or_else(|| pod.container_statuses().find_map(|it| relapse(it, now)))?;
    Some(explain(&health, &failure, &[], &Secrets::default()).because(LOG_WITHHELD))
}

/// A pod's name begins with that of its workload. Another pod counts for the last chart of its namespace, because an operator's chart
/// comes before the one that uses it.
fn chart_of<'a>(pod: &Pod, addons: &'a [Addon]) -> Option<&'a Addon> {
    let namespace = pod.namespace_name();
    let matching = addons.iter().filter_map(|addon| {
        let near = addon
            .workloads
            .iter()
            .filter(|it| it.namespace == namespace);
        let own = near.filter(|it| pod.name().starts_with(&format!("{}-", it.name)));
        Some((own.map(|it| it.name.len()).max()?, addon))
    });
    let addon = match matching.max_by_key(|(length, _)| *length) {
        Some((_, addon)) => addon,
        None if namespace == SHARED => return None,
        None => addons
            .iter()
            .rfind(|it| it.namespace.as_deref() == Some(namespace))?,
    };
    (!namespaces(addon).is_empty()).then_some(addon)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::health::fixtures::{crashing, pod, restarted, running};
    use crate::kubernetes::health::workload::{Controller, Workload};
    use crate::kubernetes::testing::FakeApi;
    use serde_json::{Value, json};

    /// The charts that are blamed for this pod, each with what is said.
    async fn blamed(name: &str, owner: &str, container: Value) -> Vec<String> {
        let api = FakeApi::start().await;
        let mut pod = pod(name, container);
        pod["metadata"]["namespace"] = json!("wiki");
        pod["metadata"]["ownerReferences"] =
            json!([{"apiVersion": "v1", "kind": owner, "name": "x", "uid": "x"}]);
        let list = json!({"metadata": {}, "items": [pod]}).to_string();
        api.reply("/api/v1/namespaces/wiki/pods", 200, &list);
        let chart = |name: &str| Addon {
            name: name.to_owned(),
            namespace: Some("wiki".to_owned()),
            workloads: vec![Workload {
                kind: Controller::Deployment,
                namespace: "wiki".to_owned(),
                name: name.to_owned(),
            }],
            ..Addon::default()
        };
        let charts = [chart("operator"), chart("web")];
        let found = of_charts(&api.kube(), &charts).await.unwrap();
        Vec::from_iter(
            found
                .iter()
                .map(|(name, it)| format!("{name}: {}", it.what)),
        )
    }

    #[tokio::test]
    async fn a_crash_loop_reads_the_same_between_its_crashes() {
        let said = ["operator: container main of pod wiki/operator-1 is in a crash loop"];
        for container in [crashing(3), restarted(4, 40, 1), restarted(4, 40, 39)] {
            assert_eq!(blamed("operator-1", "ReplicaSet", container).await, said);
        }
    }

    #[tokio::test]
    async fn an_operators_pod_counts_and_a_jobs_does_not() {
        let said = ["web: container main of pod wiki/db-1 is in a crash loop"];
        assert_eq!(blamed("db-1", "Cluster", crashing(3)).await, said);
        assert!(blamed("db-1", "Cluster", running(60)).await.is_empty());
        assert!(blamed("web-report-1", "Job", crashing(3)).await.is_empty());
    }
}
