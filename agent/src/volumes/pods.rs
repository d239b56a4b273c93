//! Finds the pods that run on claims on this node, and how long each may be paused.

use super::hooks::Hooks;
use crate::host::cgroups::{self, Cgroup};
use crate::kubernetes::claims::objects::{ClaimRef, ephemeral_claim, volume_name};
use crate::kubernetes::objects::pods::{self, probe_period};
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Probe};
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

/// What a probe that has waited for the pause gets to be answered.
const ANSWER_TIME: Duration = Duration::from_millis(500);

/// At worst, the first attempt starts with the pause. The last one that may fail must be answered before its timeout.
fn tolerance_of(probe: &Probe) -> Duration {
    let failures = probe
        .failure_threshold
        .unwrap_or(3)
        .unsigned_abs()
        .saturating_sub(1);
    let last_start = probe_period(probe).saturating_mul(failures);
    let timeout = Duration::from_secs(probe.timeout_seconds.unwrap_or(1).unsigned_abs().into());
    last_start
        .saturating_add(timeout)
        .saturating_sub(ANSWER_TIME)
}

/// The claims that the pod mounts, as NAMESPACE/NAME, and whether it may write to each.
fn mounted_claims(pod: &Pod) -> impl Iterator<Item = (String, bool)> {
    pod.volumes().iter().filter_map(|volume| {
        let (name, writes) = match (&volume.persistent_volume_claim, &volume.ephemeral) {
            (Some(claim), _) => (claim.claim_name.clone(), claim.read_only != Some(true)),
            (None, Some(_)) => (ephemeral_claim(pod.name(), &volume.name), true),
            (None, None) => return None,
        };
        Some((format!("{}/{name}", pod.namespace_name()), writes))
    })
}

fn runs_a_container(pod: &Pod) -> bool {
    let statuses = items(&pod.status().container_statuses).iter();
    statuses
        .flat_map(|it| &it.state)
        .any(|state| state.running.is_some())
}

fn tolerance(pod: &Pod) -> Duration {
    let containers = pod
        .spec()
        .containers
        .iter()
        .chain(items(&pod.spec().init_containers));
    let probes =
        containers.flat_map(|it| [&it.liveness_probe, &it.readiness_probe, &it.startup_probe]);
    probes
        .flatten()
        .map(tolerance_of)
        .min()
        .unwrap_or(Duration::MAX)
}

/// A pod that has started on some of the claims.
#[derive(Clone)]
pub struct User {
    /// NAMESPACE/NAME
    pub name: String,
    pub uid: String,
    pub cgroup: Cgroup,
    pub writes: bool,
    /// The longest pause after which it is still ready and is not restarted.
    pub tolerance: Duration,
    pub hooks: Hooks,
}

/// Sorted by UID.
pub async fn find(paths: &Paths, node: &str, claims: &[String]) -> Result<Vec<User>, Problem> {
    let pods = pods::of_node(&client::kubelet(paths)?, node).await?;
    let mut cgroups = cgroups::of_pods(paths);
    let mut users = Vec::new();
    for pod in pods {
        let mounted = mounted_claims(&pod).filter(|(claim, _)| claims.contains(claim));

        let (Some(writes), false) = (mounted.map(|(_, writes)| writes).max(), pod.has_finished())
        else {
            continue;
        };
        let name = pod.qualified_name();
        let Some(cgroups) = cgroups.as_mut().filter(|_| !cgroups::are_turned_off(paths)) else {
            return Err(Problem::new(
                Code::VolumeInconsistent,
                "the pod cannot be paused for a copy",
            )
            .at(format!("pod {name}"))
            .because("the kubelet has not started, or its cgroupsPerQOS is off")
            .next("quorate logs NODE kubelet"));
        };
        let Some(cgroup) = cgroups.remove(pod.uid_str()) else {
            continue;
        };
        let first_container = pod.first_container().map_or("", |it| &it.name);
        users.push(User {
            name,
            uid: pod.uid_str().to_owned(),
            cgroup,
            writes,
            tolerance: tolerance(&pod),
            // A pod that waits for an image or a restart has nothing to prepare, and its data may be needed most.
            hooks: match runs_a_container(&pod) {
                true => Hooks::of(&pod, first_container),
                false => Hooks::default(),
            },
        });
    }
    users.sort_by(|a, b| a.uid.cmp(&b.uid));
    Ok(users)
}

/// The name of a claim's PersistentVolume. A kubelet may read the claims of its own pods.
pub async fn volume_of(paths: &Paths, claim: &str) -> Result<String, Problem> {
    let wanted = ClaimRef::named(claim, "");
    let claims =
        Api::<PersistentVolumeClaim>::namespaced(client::kubelet(paths)?, wanted.namespace);
    let found = claims.find(wanted.name).await?;
    Ok(found.as_ref().map_or("", volume_name).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde_json::json;

    #[test]
    fn the_strictest_probe_bounds_the_pause() {
        let quick = json!({"periodSeconds": 2, "failureThreshold": 2});
        let single = json!({"failureThreshold": 1, "timeoutSeconds": 5});
        for (container, sidecar, milliseconds) in [
            (json!({}), json!({}), Duration::MAX.as_millis()),
            (json!({"livenessProbe": {}}), json!({}), 20_500),
            (
                json!({"livenessProbe": {}, "readinessProbe": quick}),
                json!({}),
                2_500,
            ),
            (
                json!({"livenessProbe": {}}),
                json!({"livenessProbe": single}),
                4_500,
            ),
        ] {
            let pod = testing::object::<Pod>(
                json!({"spec": {"containers": [container], "initContainers": [sidecar]}}),
            );
            assert_eq!(tolerance(&pod).as_millis(), milliseconds);
        }
    }

    #[test]
    fn a_pod_mounts_named_and_ephemeral_claims() {
        let volumes = json!([
            {"persistentVolumeClaim": {"claimName": "a", "readOnly": true}},
            {"name": "b", "ephemeral": {}},
            {"name": "c", "emptyDir": {}},
        ]);
        let pod = testing::object::<Pod>(
            json!({"metadata": {"namespace": "n", "name": "p"}, "spec": {"volumes": volumes}}),
        );
        assert_eq!(
            Vec::from_iter(mounted_claims(&pod)),
            [("n/a".into(), false), ("n/p-b".into(), true)]
        );
    }
}
