//! Waits for a node's pods to be ready again after a restart of its kubelet, so that a rollout never has all replicas unready at once.
//!
//! Before Kubernetes 1.35, a kubelet that starts has forgotten the results of its probes. It runs each again at a random time within the
//! probe's period, and the pod may leave its Services until that has succeeded.

use super::wait::{ready_if, until};
use crate::context::Context;
use crate::kubernetes::objects::pods::{self, probe_period};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{Pod, Probe};
use quorate_proto::v1::Problem;
use std::collections::BTreeSet;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// A probe with a longer period is not waited for to its end.
const MAX_PERIOD: Duration = Duration::from_secs(30);
/// A pod that is still unready then has another reason, and must not hold up the operation.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// The ready pods on this node whose readiness depends on a probe.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReadyPods {
    uids: BTreeSet<String>,
    longest_period: Duration,
}

impl ReadyPods {
    /// Call it before the restart.
    pub async fn find(context: &Context) -> Self {
        match list(context).await {
            Ok(pods) => Self::among(&pods),
            Err(_) => Self::unknown(),
        }
    }

    /// An API server that is too busy to list the pods may still hear that they are unready. They are presumed to have default probes.
    fn unknown() -> Self {
        ReadyPods {
            uids: BTreeSet::new(),
            longest_period: probe_period(&Probe::default()),
        }
    }

    fn among(pods: &[Pod]) -> Self {
        let mut found = ReadyPods::default();
        for pod in pods.iter().filter(|it| it.is_ready() && may_serve(it)) {
            if let Some(period) = longest_period(pod) {
                found.uids.insert(pod.uid_str().to_owned());
                found.longest_period = found.longest_period.max(period.min(MAX_PERIOD));
            }
        }
        found
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Call it once the new kubelet runs. A timeout is a warning.
    pub async fn wait_until_ready_again(&self, context: &Context) {
        if self.is_empty() {
            return;
        }
        context.say("waiting for the kubelet to probe its pods");
        tokio::time::sleep(self.longest_period.min(context.time_left())).await;
        let are_ready = async || {
            let unready = self.unready(&list(context).await?).join(", ");
            ready_if(unready.is_empty(), &format!("not ready: {unready}"))
        };
        let what = "the node's pods to be ready again";
        if let Err(problem) = until(context, what, READY_TIMEOUT, are_ready).await {
            context.warn(problem);
        }
    }

    fn unready(&self, pods: &[Pod]) -> Vec<String> {
        let was_ready = |pod: &&Pod| self.uids.contains(pod.uid_str());
        let remaining = pods.iter().filter(was_ready).filter(|it| may_serve(it));
        let unready = remaining.filter(|pod| !pod.is_ready());
        unready.map(|pod| pod.qualified_name()).collect()
    }
}

async fn list(context: &Context) -> Result<Vec<Pod>, Problem> {
    let client = client::connect(client::kubelet_target(&context.paths)?, REQUEST_TIMEOUT)?;
    pods::of_node(&client, &context.node()?.name).await
}

/// The control plane's static pods are probed directly, and get no clients through their readiness.
fn may_serve(pod: &Pod) -> bool {
    !pod.is_static() && !pod.is_terminating() && !pod.has_finished()
}

fn longest_period(pod: &Pod) -> Option<Duration> {
    let containers = pod
        .spec()
        .containers
        .iter()
        .chain(items(&pod.spec().init_containers));
    let probes = containers.flat_map(|it| [&it.readiness_probe, &it.startup_probe]);
    probes.flatten().map(probe_period).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::testing::temp_root::temp_context;
    use serde_json::{Value, json};

    fn pod(name: &str, is_ready: bool, container: Value) -> Pod {
        let status = if is_ready { "True" } else { "False" };
        testing::object::<Pod>(json!({
            "metadata": {"namespace": "shop", "name": name, "uid": name},
            "spec": {"containers": [container]},
            "status": {"conditions": [{"type": "Ready", "status": status}]},
        }))
    }

    fn probed_every(seconds: u32) -> Value {
        json!({"readinessProbe": {"periodSeconds": seconds}})
    }

    #[test]
    fn the_slowest_probe_of_a_ready_pod_sets_the_wait() {
        let mut of_control_plane = pod("etcd", true, probed_every(20));
        of_control_plane.metadata =
            testing::object(json!({"annotations": {"kubernetes.io/config.mirror": "x"}}));
        for (other, seconds) in [
            (pod("b", true, json!({})), 2),
            (pod("b", true, json!({"livenessProbe": {}})), 2),
            (pod("b", false, probed_every(20)), 2),
            (of_control_plane, 2),
            (pod("b", true, json!({"readinessProbe": {}})), 10),
            (pod("b", true, json!({"startupProbe": {}})), 10),
            (pod("b", true, probed_every(600)), 30),
        ] {
            let found = ReadyPods::among(&[pod("a", true, probed_every(2)), other]);
            assert_eq!(found.longest_period.as_secs(), seconds);
        }
        let unprobed = [pod("a", true, json!({}))];
        assert!(ReadyPods::among(&unprobed).is_empty());
    }

    #[tokio::test]
    async fn pods_that_cannot_be_listed_are_waited_for() {
        let (_root, context) = temp_context();
        let found = ReadyPods::find(&context).await;
        assert!(!found.is_empty());
        assert_eq!(found.longest_period.as_secs(), 10);
    }

    #[test]
    fn only_pods_that_were_ready_and_still_run_are_waited_for() {
        let with = |name, is_ready| pod(name, is_ready, probed_every(10));
        let before = ["flips", "stays", "leaves", "is-deleted"].map(|name| with(name, true));
        let found = ReadyPods::among(&[before.as_slice(), &[with("broken", false)]].concat());
        let mut leaves = with("leaves", false);
        leaves.metadata.deletion_timestamp = testing::object(json!("2027-01-01T00:00:00Z"));
        let after = [
            with("flips", false),
            with("stays", true),
            with("broken", false),
            with("new", false),
            leaves,
        ];
        assert_eq!(found.unready(&after), ["shop/flips"]);
    }
}
