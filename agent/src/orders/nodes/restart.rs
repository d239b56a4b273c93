//! Restarts the pods of a node for a key rotation. A controller loses one ready pod at a time.
//!
//! ```text
//!   drain, if the pods have somewhere to go ─> DaemonSets ─> uncordon ─> the pods that are left
//! ```

use super::cordon::{self, Change, Purpose};
use super::evicted;
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::ownership;
use crate::kubernetes::evictions::{is_daemon, restarter, serves};
use crate::kubernetes::key_users::{self, Spare, is_old};
use crate::kubernetes::objects::pods;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::{Code, DrainNode, Problem, RestartPods};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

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
    /// The node is cordoned, so a successor may have to wait for it.
    drains: bool,
}

#[derive(Debug, PartialEq)]
enum Next<'a> {
    Evict(&'a Pod),
    Wait(String),
    Done,
}

pub async fn run(context: &Context, order: &RestartPods) -> Done {
    ownership::require(context)?;
    let client = &client::admin(&context.paths)?;
    let pods = pods::of_node(client, &order.node).await?;
    let spare = match order.keep_mounts {
        true => Spare::All,
        false => Spare::Unmanaged,
    };
    let users = key_users::of_node(&pods, order.before_unix, spare);
    for plugin in &users.kept_plugins {
        let name = plugin.qualified_name();
        context.warn(format!("pod {name} is not restarted, because it may serve the volume of a running pod; to give it the new keys, stop the pods with volumes on its node, then delete it"));
    }
    let restart = Restart {
        node: &order.node,
        before: order.before_unix,
        deadline: Instant::now() + context.time_left().saturating_sub(MARGIN),
        drains: false,
    };
    let daemons = restart.all(context, client, &users.daemons).await;
    cordon::apply(client, &order.node, Change::Undo(Purpose::Temporary)).await?;
    daemons?;
    if let Err(problem) = evicted::wait(context, client, order.ready_seconds).await {
        context.warn(format!("cannot wait for the evicted pods: {problem}"));
    }
    restart.all(context, client, &users.workloads).await?;
    Ok(Outcome::done())
}

/// Moves the pods off a cordoned node.
pub async fn drain(context: &Context, client: &Client, order: &DrainNode) -> Result<(), Problem> {
    let pods = pods::of_node(client, &order.name).await?;
    let mut workloads = key_users::of_node(&pods, order.before_unix, Spare::Immovable).workloads;
    workloads.retain(|pod| !is_daemon(pod));
    let restart = Restart {
        node: &order.name,
        before: order.before_unix,
        deadline: Instant::now() + Duration::from_secs(order.within_seconds.into()),
        drains: true,
    };
    restart.all(context, client, &workloads).await
}

struct Restart<'a> {
    node: &'a str,
    before: i64,
    deadline: Instant,
    drains: bool,
}

impl Restart<'_> {
    async fn all(&self, context: &Context, client: &Client, pods: &[&Pod]) -> Result<(), Problem> {
        let mut groups = BTreeMap::<String, Group>::new();
        for pod in pods {
            if let Some(owner) = restarter(pod) {
                let group = groups.entry(owner.uid.clone()).or_default();
                group.namespace = pod.namespace_name().to_owned();
                group.old.insert(pod.uid_str().to_owned());
                group.drains = self.drains;
            }
        }
        loop {
            let waits = round(context, client, &mut groups, self.before).await?;
            if waits.is_empty() {
                return Ok(());
            }
            if Instant::now() >= self.deadline {
                let what = format!("the pods on {} were not restarted in time", self.node);
                return Err(Problem::new(Code::DrainBlocked, what)
                    .because(waits.join("; "))
                    .next("look at these pods and at `kubectl get pdb -A`; a budget that allows no eviction needs more replicas, or has to be relaxed"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Takes each group one step further. Returns what the unfinished ones wait for.
async fn round(
    context: &Context,
    client: &Client,
    groups: &mut BTreeMap<String, Group>,
    before: i64,
) -> Result<Vec<String>, Problem> {
    let mut pods: Vec<Pod> = Vec::new();
    for namespace in BTreeSet::from_iter(groups.values().map(|it| &it.namespace)) {
        pods.extend(evicted::pods_of(client, namespace, groups).await?);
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
            Next::Evict(pod) => match pods::evict(client, pod).await {
                Ok(_) => {
                    context.say(format!("evicted pod {}", pod.qualified_name()));
                    group.ready = serving(&own);
                    format!("pod {} is stopping", pod.qualified_name())
                }
                Err(problem) => format!("pod {}: {}", pod.qualified_name(), problem.what),
            },
        };
        waits.insert(owner.clone(), wait);
    }
    groups.retain(|owner, _| waits.contains_key(owner));
    Ok(waits.into_values().collect())
}

fn next<'a>(group: &Group, pods: &[&'a Pod], before: i64) -> Next<'a> {
    let wait = |pod: &Pod, what| Next::Wait(format!("pod {} {what}", pod.qualified_name()));
    let old = Vec::from_iter(pods.iter().filter(|it| group.old.contains(it.uid_str())));
    if let Some(pod) = old.iter().find(|it| it.is_terminating()) {
        return wait(pod, "is stopping");
    }
    if let Some(pod) = old.iter().find(|it| !it.is_ready()) {
        return Next::Evict(pod);
    }
    // This includes the successors that an earlier order has left.
    let starting = pods
        .iter()
        .find(|it| !is_old(it, before) && !it.is_ready() && !it.is_terminating());
    // If no other node takes a successor, the remaining replicas keep serving until this one is uncordoned.
    if group.drains && (old.is_empty() || starting.is_some_and(|pod| is_unschedulable(pod))) {
        return Next::Done;
    }
    // A pod on a node that has just died still counts as ready for a while, so the earlier number may not be reached again.
    let serving = serving(pods);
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

/// The UIDs of the pods that serve.
fn serving(pods: &[&Pod]) -> BTreeSet<String> {
    let pods = pods.iter().filter(|pod| serves(pod));
    pods.map(|pod| pod.uid_str().to_owned()).collect()
}

fn is_unschedulable(pod: &Pod) -> bool {
    let scheduled = pod.condition("PodScheduled");
    scheduled.is_some_and(|condition| condition.status == "False")
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::testing::fixtures::strings;
    use serde_json::json;

    fn pod(name: &str, ready: bool) -> Pod {
        let created = if name.starts_with("old") {
            "1970-01-01T00:00:01Z"
        } else {
            "1970-01-01T00:00:09Z"
        };
        let status = if ready { "True" } else { "False" };
        testing::object::<Pod>(json!({
            "metadata": {"namespace": "n", "name": name, "uid": name, "creationTimestamp": created},
            "status": {"conditions": [{"type": "Ready", "status": status}]},
        }))
    }

    #[test]
    fn a_drain_leaves_the_replicas_that_no_other_node_takes() {
        let old = pod("old", true);
        let starting = pod("new", false);
        let mut pending = pod("new", false);
        pending.status =
            testing::object(json!({"conditions": [{"type": "PodScheduled", "status": "False"}]}));
        let group = Group {
            old: ["old".to_owned()].into(),
            drains: true,
            ..Group::default()
        };
        assert!(matches!(next(&group, &[&old, &starting], 5), Next::Wait(_)));
        assert_eq!(next(&group, &[&old, &pending], 5), Next::Done);
        assert_eq!(next(&group, &[&starting], 5), Next::Done);
    }

    pub fn a_controller_loses_one_ready_pod_at_a_time() {
        let a = pod("old-a", true);
        let b = pod("old-b", true);
        let broken = pod("old-c", false);
        let starting = pod("new", false);
        let started = pod("new", true);
        let decide = |ready: &[&str], pods: &[&Pod]| {
            let group = Group {
                old: ["old-a", "old-b", "old-c"].map(str::to_owned).into(),
                ready: BTreeSet::from_iter(strings(ready)),
                ..Group::default()
            };
            match next(&group, pods, 5) {
                Next::Evict(pod) => pod.name_any(),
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
