//! Evicts the pods of a node that may have cached a CA or a token. A controller loses one ready pod at a time.

use crate::context::{Context, Done, Outcome};
use crate::json::array;
use crate::kube::api::Api;
use crate::kube::objects::nodes::pods_path;
use crate::kube::types::{OwnerReference, Pod};
use crate::kubeadm::ownership;
use quorate_proto::v1::{Code, Problem, RestartPods};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Leaves the time to say what the order was waiting for.
const MARGIN: Duration = Duration::from_secs(15);

/// The pods of one controller.
#[derive(Default)]
struct Group {
    namespace: String,
    /// The UIDs of those to evict. They are chosen once, so that a wrong clock cannot make their successors look old.
    old: BTreeSet<String>,
    /// The UIDs of those that were ready before the last eviction.
    ready: BTreeSet<String>,
}

#[derive(Debug, PartialEq)]
enum Next<'a> {
    Evict(&'a Pod),
    Wait(String),
    Done,
}

pub async fn run(context: &Context, order: &RestartPods) -> Done {
    ownership::require(context)?;
    let mut api = Api::new(&context.paths)?;
    let mut groups = BTreeMap::<String, Group>::new();
    for pod in api.list::<Pod>(&pods_path(&order.node)).await? {
        if let Some(owner) =
            restarter(&pod).filter(|_| has_token(&pod) && is_old(&pod, order.before_unix))
        {
            let group = groups.entry(owner.uid.clone()).or_default();
            group.namespace.clone_from(&pod.metadata.namespace);
            group.old.insert(pod.metadata.uid.clone());
        }
    }
    loop {
        let waits = round(context, &mut api, &mut groups, order.before_unix).await?;
        if waits.is_empty() {
            return Ok(Outcome::done());
        }
        if context.time_left() < MARGIN {
            return Err(Problem::new(Code::DrainBlocked, format!("the pods on {} were not restarted in time", order.node))
                .because(waits.join("; "))
                .next("look at these pods and at `kubectl get pdb -A`; a pod that you delete yourself counts as restarted"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Takes each group one step further. Returns what the unfinished ones wait for.
async fn round(
    context: &Context,
    api: &mut Api,
    groups: &mut BTreeMap<String, Group>,
    before: i64,
) -> Result<Vec<String>, Problem> {
    let mut pods: Vec<Pod> = Vec::new();
    for namespace in BTreeSet::from_iter(groups.values().map(|it| &it.namespace)) {
        pods.extend(
            api.list(&format!("/api/v1/namespaces/{namespace}/pods"))
                .await?,
        );
    }
    let mut waits = BTreeMap::new();
    for (owner, group) in groups.iter_mut() {
        let own = Vec::from_iter(
            pods.iter()
                .filter(|it| restarter(it).is_some_and(|it| it.uid == *owner)),
        );
        let wait = match next(group, &own, before) {
            Next::Done => continue,
            Next::Wait(reason) => reason,
            Next::Evict(pod) => match evict(api, pod).await {
                Ok(()) => {
                    context.say(format!("evicted pod {}", pod.metadata.qualified_name()));
                    group.ready = own
                        .iter()
                        .filter(|it| serves(it))
                        .map(|it| it.metadata.uid.clone())
                        .collect();
                    format!("pod {} is stopping", pod.metadata.qualified_name())
                }
                Err(problem) => format!("pod {}: {}", pod.metadata.qualified_name(), problem.what),
            },
        };
        waits.insert(owner.clone(), wait);
    }
    groups.retain(|owner, _| waits.contains_key(owner));
    Ok(waits.into_values().collect())
}

fn next<'a>(group: &Group, pods: &[&'a Pod], before: i64) -> Next<'a> {
    let wait =
        |pod: &Pod, what| Next::Wait(format!("pod {} {what}", pod.metadata.qualified_name()));
    let old = Vec::from_iter(
        pods.iter()
            .filter(|it| group.old.contains(&it.metadata.uid)),
    );
    if let Some(pod) = old.iter().find(|it| it.metadata.is_terminating()) {
        return wait(pod, "is stopping");
    }
    if let Some(pod) = old.iter().find(|it| !it.is_ready()) {
        return Next::Evict(pod);
    }
    // This includes the successors that an earlier order has left.
    let starting = pods
        .iter()
        .find(|it| !is_old(it, before) && !it.is_ready() && !it.metadata.is_terminating());
    // A pod on a node that has just died still counts as ready for a while, so the earlier number may not be reached again.
    let serving = BTreeSet::from_iter(
        pods.iter()
            .filter(|it| serves(it))
            .map(|it| it.metadata.uid.clone()),
    );
    let has_lost_one = group
        .ready
        .iter()
        .any(|uid| group.old.contains(uid) && !serving.contains(uid));
    let is_short = has_lost_one && serving.is_subset(&group.ready);
    match (starting, old.first()) {
        (Some(pod), next) if is_short || next.is_some() => wait(pod, "is not ready"),
        (None, _) if is_short => Next::Wait(format!(
            "a controller in {} has not replaced its pod",
            group.namespace
        )),
        (_, Some(pod)) => Next::Evict(pod),
        (_, None) => Next::Done,
    }
}

async fn evict(api: &mut Api, pod: &Pod) -> Result<(), Problem> {
    let eviction = json!({
        "apiVersion": "policy/v1", "kind": "Eviction",
        "metadata": {"name": pod.metadata.name, "namespace": pod.metadata.namespace},
        "deleteOptions": {"preconditions": {"uid": pod.metadata.uid}},
    });
    api.create(&format!("{}/eviction", pod.path()), &eviction)
        .await
        .map(drop)
}

/// The controller that would replace a running pod. A Job would lose its work, and a static pod belongs to its Node.
pub fn restarter(pod: &Pod) -> Option<&OwnerReference> {
    let owner = pod
        .metadata
        .owner_references
        .iter()
        .find(|it| it.controller);
    owner.filter(|it| !pod.has_finished() && !["Job", "Node"].contains(&it.kind.as_str()))
}

pub fn has_token(pod: &Pod) -> bool {
    let mut sources = pod
        .spec
        .volumes
        .iter()
        .flat_map(|it| array(&it.projected["sources"]));
    sources.any(|it| it["serviceAccountToken"].is_object())
}

fn is_old(pod: &Pod, before: i64) -> bool {
    pod.metadata
        .creation_timestamp
        .is_none_or(|it| it.as_second() <= before)
}

fn serves(pod: &Pod) -> bool {
    pod.is_ready() && !pod.metadata.is_terminating()
}

#[cfg(test)]
pub mod tests {
    use super::*;

    fn pod(name: &str, ready: bool) -> Pod {
        let created = if name.starts_with("old") {
            "1970-01-01T00:00:01Z"
        } else {
            "1970-01-01T00:00:09Z"
        };
        let status = if ready { "True" } else { "False" };
        Pod::from(json!({
            "metadata": {"namespace": "n", "name": name, "uid": name, "creationTimestamp": created},
            "status": {"conditions": [{"type": "Ready", "status": status}]},
        }))
    }

    pub fn a_controller_loses_one_ready_pod_at_a_time() {
        let (a, b, broken) = (pod("old-a", true), pod("old-b", true), pod("old-c", false));
        let (starting, started) = (pod("new", false), pod("new", true));
        let decide = |ready: &[&str], pods: &[&Pod]| {
            let ready = ready.iter().map(|it| (*it).to_owned()).collect();
            let old = ["old-a", "old-b", "old-c"].map(str::to_owned).into();
            match next(
                &Group {
                    namespace: "n".into(),
                    old,
                    ready,
                },
                pods,
                5,
            ) {
                Next::Evict(pod) => pod.metadata.name.clone(),
                Next::Wait(_) => "wait".to_owned(),
                Next::Done => "done".to_owned(),
            }
        };
        assert_eq!(decide(&[], &[&a, &b]), "old-a");
        assert_eq!(decide(&["old-a", "old-b"], &[&b]), "wait");
        assert_eq!(decide(&["old-a", "old-b"], &[&b, &starting]), "wait");
        assert_eq!(
            decide(&[], &[&b, &starting]),
            "wait",
            "after a restart of the order"
        );
        assert_eq!(decide(&["old-a", "old-b"], &[&b, &started]), "old-b");
        assert_eq!(decide(&["old-a"], &[&starting]), "wait");
        assert_eq!(decide(&["old-a"], &[&started]), "done");
        let away = pod("old-away", false);
        assert_eq!(
            decide(&["old-a", "old-away"], &[&started, &away]),
            "done",
            "its node has died meanwhile"
        );
        assert_eq!(decide(&[], &[&broken]), "old-c");
        assert_eq!(
            decide(&[], &[&starting]),
            "done",
            "it was not ready before either"
        );
    }
}
