//! Finds the pods that run on claims on this node, and how long each may be paused.

use super::hooks::Hooks;
use crate::host::cgroups::{self, Cgroup};
use crate::json::lenient_structs;
use crate::kubernetes::api::{Api, kubelet_target};
use crate::kubernetes::objects::nodes::pods_path;
use crate::kubernetes::types::{
    Container, ContainerStatus, Metadata, Phase, Probe, Volume, VolumeClaim,
};
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

/// What a probe that has waited for the pause gets to be answered.
const ANSWER_TIME: Duration = Duration::from_millis(500);

lenient_structs! {
    struct Pod { metadata: Metadata, spec: PodSpec, status: PodStatus }
    struct PodSpec { init_containers: Vec<Container>, containers: Vec<Container>, volumes: Vec<Volume> }
    struct PodStatus { phase: Phase, container_statuses: Vec<ContainerStatus> }
}

/// At worst, the first attempt starts with the pause. The last one that may fail must be answered before its timeout.
fn tolerance_of(probe: &Probe) -> Duration {
    let failures = probe.failure_threshold.unwrap_or(3).saturating_sub(1);
    let last_start = probe.period().saturating_mul(failures);
    let timeout = Duration::from_secs(probe.timeout_seconds.unwrap_or(1).into());
    last_start
        .saturating_add(timeout)
        .saturating_sub(ANSWER_TIME)
}

impl Pod {
    /// The claims that it mounts, as NAMESPACE/NAME, and whether it may write to each.
    fn claims(&self) -> impl Iterator<Item = (String, bool)> {
        let Metadata {
            namespace, name, ..
        } = &self.metadata;
        self.spec
            .volumes
            .iter()
            .filter_map(move |volume| match &volume.persistent_volume_claim {
                Some(claim) => Some((
                    format!("{namespace}/{}", claim.claim_name),
                    !claim.read_only,
                )),
                None => volume
                    .ephemeral
                    .as_ref()
                    .map(|_| (format!("{namespace}/{name}-{}", volume.name), true)),
            })
    }

    fn runs_a_container(&self) -> bool {
        let mut statuses = self.status.container_statuses.iter();
        statuses.any(|it| it.state.running.is_some())
    }

    fn tolerance(&self) -> Duration {
        let containers = self
            .spec
            .containers
            .iter()
            .chain(&self.spec.init_containers);
        let probes =
            containers.flat_map(|it| [&it.liveness_probe, &it.readiness_probe, &it.startup_probe]);
        probes
            .flatten()
            .map(tolerance_of)
            .min()
            .unwrap_or(Duration::MAX)
    }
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
    let mut api = Api::at(kubelet_target(paths)?);
    let pods: Vec<Pod> = api.list(&pods_path(node)).await?;
    let mut cgroups = cgroups::of_pods(paths);
    let mut users = Vec::new();
    for pod in pods {
        let mounted = pod.claims().filter(|(claim, _)| claims.contains(claim));
        let has_ended = matches!(pod.status.phase, Phase::Succeeded | Phase::Failed);
        let (Some(writes), false) = (mounted.map(|(_, writes)| writes).max(), has_ended) else {
            continue;
        };
        let name = pod.metadata.qualified_name();
        let Some(cgroups) = cgroups.as_mut().filter(|_| !cgroups::are_turned_off(paths)) else {
            return Err(Problem::new(
                Code::VolumeInconsistent,
                "the pod cannot be paused for a copy",
            )
            .at(format!("pod {name}"))
            .because("the kubelet has not started, or its cgroupsPerQOS is off")
            .next("quorate logs NODE kubelet"));
        };
        let Some(cgroup) = cgroups.remove(&pod.metadata.uid) else {
            continue;
        };
        let first_container = pod.spec.containers.first().map_or("", |it| &it.name);
        users.push(User {
            name,
            uid: pod.metadata.uid.clone(),
            cgroup,
            writes,
            tolerance: pod.tolerance(),
            // A pod that waits for an image or a restart has nothing to prepare, and its data may be needed most.
            hooks: match pod.runs_a_container() {
                true => Hooks::of(&pod.metadata, first_container),
                false => Hooks::default(),
            },
        });
    }
    users.sort_by(|a, b| a.uid.cmp(&b.uid));
    Ok(users)
}

/// The name of a claim's PersistentVolume. A kubelet may read the claims of its own pods.
pub async fn volume_of(paths: &Paths, claim: &str) -> Result<String, Problem> {
    let (namespace, name) = claim.split_once('/').unwrap_or_default();
    let path = format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}");
    let claim: VolumeClaim = Api::at(kubelet_target(paths)?).get_or_empty(&path).await?;
    Ok(claim.spec.volume_name)
}

#[cfg(test)]
mod tests {
    use super::*;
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
            let pod = Pod::from(
                json!({"spec": {"containers": [container], "initContainers": [sidecar]}}),
            );
            assert_eq!(pod.tolerance().as_millis(), milliseconds);
        }
    }

    #[test]
    fn a_pod_mounts_named_and_ephemeral_claims() {
        let volumes = json!([
            {"persistentVolumeClaim": {"claimName": "a", "readOnly": true}},
            {"name": "b", "ephemeral": {}},
            {"name": "c", "emptyDir": {}},
        ]);
        let pod = Pod::from(
            json!({"metadata": {"namespace": "n", "name": "p"}, "spec": {"volumes": volumes}}),
        );
        assert_eq!(
            Vec::from_iter(pod.claims()),
            [("n/a".into(), false), ("n/p-b".into(), true)]
        );
    }
}
