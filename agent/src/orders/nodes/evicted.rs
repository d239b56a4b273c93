//! Remembers which controllers lose pods in a rollout's drain, so that the next drain can wait until they have them back. The record is a
//! ConfigMap with a key for each node, because another control plane may run that drain.

use super::cordon;
use crate::context::Context;
use crate::kubernetes::evictions::{is_daemon, restarter, serves};
use crate::kubernetes::fields::own_metadata;
use crate::kubernetes::objects::config_value;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::pods;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};
use quorate_proto::v1::Problem;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const NAME: &str = "quorate-evicted";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Keeps the order from timing out in the wait.
const MARGIN_SECONDS: u64 = 30;

/// The number of ready pods before the drain, by namespace and by the UID of their controller.
type Ready = BTreeMap<String, BTreeMap<String, usize>>;

/// The pods of a namespace that have one of these controllers.
pub async fn pods_of<T>(
    client: &Client,
    namespace: &str,
    owners: &BTreeMap<String, T>,
) -> Result<Vec<Pod>, Problem> {
    let is_owned = |pod: &Pod| restarter(pod).is_some_and(|it| owners.contains_key(&it.uid));
    pods::of_namespace(client, namespace, is_owned).await
}

/// A repeated drain keeps the numbers of the first.
pub async fn record(client: &Client, node: &str) -> Result<(), Problem> {
    let mut ready = Ready::new();
    for pod in pods::of_node(client, node).await? {
        if let Some(owner) = restarter(&pod).filter(|_| serves(&pod)) {
            let owners = ready.entry(pod.namespace_name().to_owned()).or_default();
            owners.insert(owner.uid.clone(), 0);
        }
    }
    for (namespace, owners) in &mut ready {
        let pods = pods_of(client, namespace, owners).await?;
        for (owner, count) in owners {
            *count = replicas(&pods, owner, node)
                .filter(|pod| serves(pod))
                .count();
        }
    }
    let maps = in_system::<ConfigMap>(client);
    if !maps.exists(NAME).await? {
        let empty = ConfigMap {
            metadata: own_metadata(NAME),
            ..ConfigMap::default()
        };
        maps.create_if_absent(&empty).await?;
    }
    let patch = json!({"data": {node: json!(ready).to_string()}});
    let add = |map: &ConfigMap| {
        Ok((map.is_own() && config_value(map, node).is_none()).then(|| patch.clone()))
    };
    maps.update(NAME, add).await.map(drop)
}

/// Waits for the pods of the nodes that are back in service. A pod that never starts must not stop all maintenance, so it is forgotten in the end.
/// Returns whether it had to wait.
pub async fn wait(context: &Context, client: &Client, seconds: u32) -> Result<bool, Problem> {
    let seconds =
        u64::from(seconds).min(context.time_left().as_secs().saturating_sub(MARGIN_SECONDS));
    let deadline = Instant::now() + Duration::from_secs(seconds);
    let mut said = String::new();
    loop {
        let is_last = Instant::now() >= deadline;
        let reason = match first_starting(client, is_last).await {
            Ok(None) => return Ok(!said.is_empty()),
            Ok(Some(pod)) => format!("pod {pod} is not ready"),
            Err(problem) if is_last => return Err(problem),
            Err(problem) => problem.what,
        };
        if is_last {
            context.warn(format!(
                "no longer waiting for the evicted pods after {seconds} s: {reason}"
            ));
            return Ok(true);
        }
        if reason != said {
            context.say(format!("waiting for the evicted pods: {reason}"));
            said = reason;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Also forgets the nodes that need no more waiting.
async fn first_starting(client: &Client, gives_up: bool) -> Result<Option<String>, Problem> {
    let maps = in_system::<ConfigMap>(client);
    let Some(map) = maps.find(NAME).await?.filter(ConfigMap::is_own) else {
        return Ok(None);
    };
    let mut first = None;
    for (node, text) in &map.data.unwrap_or_default() {
        let object = Api::<Node>::all(client.clone()).find(node).await?;
        if object.is_some_and(|it| cordon::is_temporary(&it)) {
            continue;
        }
        for (namespace, owners) in serde_json::from_str::<Ready>(text).unwrap_or_default() {
            let pods = pods_of(client, &namespace, &owners).await?;
            let found = owners
                .iter()
                .find_map(|(owner, ready)| starting(&pods, owner, node, *ready));
            first = first.or(found.map(|pod| pod.qualified_name()));
            if first.is_some() && !gives_up {
                return Ok(first);
            }
        }
        maps.merge(NAME, &json!({"data": {node: null}})).await?;
    }
    Ok(first)
}

/// A pod that the controller needs to be as ready as before. It has none if it was scaled down or deleted meanwhile.
fn starting<'a>(pods: &'a [Pod], owner: &str, node: &str, before: usize) -> Option<&'a Pod> {
    let (ready, others): (Vec<_>, Vec<_>) =
        replicas(pods, owner, node).partition(|pod| serves(pod));
    others.first().copied().filter(|_| ready.len() < before)
}

/// Of a DaemonSet, only the node's own pod counts.
fn replicas<'a>(pods: &'a [Pod], owner: &str, node: &str) -> impl Iterator<Item = &'a Pod> {
    pods.iter().filter(move |pod| {
        restarter(pod).is_some_and(|controller| controller.uid == owner)
            && (!is_daemon(pod) || pod.node_name() == node)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::key_users::tests::pod;
    use crate::kubernetes::objects::nodes::{node_path, pods_path};
    use crate::kubernetes::testing::FakeApi;
    use cordon::{Change, Purpose};

    const PATH: &str = "/api/v1/namespaces/kube-system/configmaps/quorate-evicted";

    #[tokio::test]
    async fn the_next_drain_waits_until_a_controller_is_as_ready_as_before() {
        let fake = FakeApi::start().await;
        let api = &fake.kube();
        let set = |names: &[&str]| {
            let pods = Vec::from_iter(names.iter().map(|name| pod(name, "ReplicaSet")));
            fake.put(&pods_path("w1"), json!({"items": pods[..1]}));
            fake.put("/api/v1/namespaces/n/pods", json!({"items": pods}));
        };
        fake.put(&node_path("w1"), json!({"metadata": {}}));
        for (after, gives_up, waits) in [
            (&["web-b", "web-starting"][..], false, true),
            (&["web-b", "web-starting"], true, true),
            (&["web-b", "web-c", "web-starting"], false, false),
            (&["web-b", "other-starting"], false, false),
        ] {
            cordon::apply(api, "w1", Change::Cordon(Purpose::Temporary))
                .await
                .unwrap();
            for pods in [&["web-a", "web-b"], after] {
                set(pods);
                record(api, "w1").await.unwrap();
            }
            assert_eq!(
                first_starting(api, gives_up).await,
                Ok(None),
                "w1 is still out"
            );
            cordon::apply(api, "w1", Change::Uncordon).await.unwrap();
            let found = first_starting(api, gives_up).await.unwrap();
            assert_eq!(
                found.as_deref(),
                waits.then_some("n/web-starting"),
                "{after:?}"
            );
            assert_eq!(fake.get(PATH)["data"]["w1"].is_string(), waits && !gives_up);
        }
    }

    #[tokio::test]
    async fn someone_elses_config_map_stays_as_it_is() {
        let fake = FakeApi::start().await;
        let api = &fake.kube();
        fake.put(&pods_path("w1"), json!({"items": []}));
        fake.put(PATH, json!({"metadata": {}, "data": {"a": "b"}}));
        record(api, "w1").await.unwrap();
        assert_eq!(first_starting(api, true).await, Ok(None));
        assert_eq!(fake.get(PATH)["data"], json!({"a": "b"}));
    }
}
