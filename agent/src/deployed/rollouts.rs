//! Follows workloads while they roll out, and decides when a failing pod will not recover by itself.

use crate::kubernetes::health::blames_dependency;
use crate::kubernetes::health::causes::{explain, last_lines};
use crate::kubernetes::health::pod::{FailureKind, PodFailure, PodHealth, State};
use crate::kubernetes::health::workload::{Rollout, Workload};
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::mask::Secrets;
use quorate_proto::v1::Problem;
use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};
use std::time::{Duration, Instant};

/// A pod that is still not ready this many seconds after its start is no longer expected to fix the failures of others.
const STARTING_SECONDS: i64 = 20;
/// Restarts after which a container that blames an unavailable service counts as looping too.
const RESTARTS_FOR_DEPENDENCIES: u64 = 4;

pub type WorkloadStatus = Vec<(Workload, Rollout)>;

/// Reads the workloads and their pods. Workloads that do not exist are skipped.
pub async fn read_workloads(
    client: &Client,
    workloads: &[Workload],
) -> Result<WorkloadStatus, Problem> {
    let mut seen = Vec::new();
    for workload in workloads {
        if let Some(mut rollout) = workload.rollout(client).await? {
            rollout.pods = workload.pods(client, &rollout).await?;
            seen.push((workload.clone(), rollout));
        }
    }
    Ok(seen)
}

pub async fn pending_pods(client: &Client) -> Result<Vec<Pod>, Problem> {
    let pending = everything().fields("status.phase=Pending");
    Api::<Pod>::all(client.clone()).list_cached(&pending).await
}

/// Deletes failing pods, so that their controllers replace them at once. The kubelet would otherwise wait up to five minutes before it
/// tries a corrected image, and a StatefulSet or an `OnDelete` DaemonSet would never give such a pod its corrected template.
pub async fn replace_failing(client: &Client, seen: &[(Workload, Rollout)]) -> Result<(), Problem> {
    for pod in seen.iter().flat_map(|(_, rollout)| &rollout.pods) {
        if pod.is_between_attempts() {
            pod.delete(client).await?;
        }
    }
    Ok(())
}

/// Deletes the pods of a StatefulSet's abandoned revision. It would wait for ever for them to become ready before it replaces them.
pub async fn replace_abandoned(client: &Client, seen: &WorkloadStatus) -> Result<(), Problem> {
    for (_, rollout) in seen {
        for pod in rollout.pods.iter().filter(|pod| is_abandoned(pod, rollout)) {
            pod.delete(client).await?;
        }
    }
    Ok(())
}

fn is_abandoned(pod: &PodHealth, rollout: &Rollout) -> bool {
    rollout.revisions.iter().any(|[current, newest]| {
        // The selector may match other pods too. A StatefulSet's revisions start with its name.
        let [own, set] =
            [&pod.revision, newest].map(|revision| revision.rsplit_once('-').map(|(name, _)| name));
        own == set
            && !pod.is_ready()
            && pod.revision != *newest
            && (pod.revision != *current || pod.failure().is_some())
    })
}

/// Whether the newest template is ready on the other nodes, and no more pods are missing than the `lost` nodes explain.
pub fn is_complete_without(rollout: &Rollout, lost: &[&str]) -> bool {
    let (stranded, others): (Vec<_>, Vec<_>) = rollout
        .pods
        .iter()
        .partition(|pod| lost.contains(&pod.node.as_str()));
    let ready = Vec::from_iter(others.iter().filter(|pod| pod.state == State::Ready));
    let Some(first) = ready.first().filter(|_| !lost.is_empty()) else {
        return false;
    };
    // The controller only counts the newest pods. They are those on the other nodes if the rest are too few.
    let rest = stranded.iter().filter(|pod| pod.revision != first.revision);
    let is_newest =
        rollout.updated || rollout.newest as usize >= others.len().max(rest.count() + 1);
    is_newest
        && ready.len() + stranded.len().max(lost.len()) >= rollout.desired as usize
        && others.iter().all(|pod| {
            pod.revision == first.revision
                && matches!(pod.state, State::Ready | State::Unschedulable(_))
        })
}

/// The observed failures, by pod UID.
#[derive(Default)]
pub struct Failures(BTreeMap<String, Record>);

struct Record {
    kind: Discriminant<FailureKind>,
    since: Instant,
    /// The last attempt that failed while something else was still starting.
    excused: Option<u64>,
}

impl Failures {
    /// The first permanent failure among these pods. `nodes_missing`: some nodes of the cluster file have not joined yet.
    /// The pods of the `dependent` workloads may crash, because something that they need is still starting.
    pub async fn permanent(
        &mut self,
        client: &Client,
        seen: &WorkloadStatus,
        nodes_missing: bool,
        dependent: &[Workload],
        secrets: &Secrets,
    ) -> Result<Option<Problem>, Problem> {
        let pods = || seen.iter().flat_map(|(_, rollout)| &rollout.pods);
        self.0
            .retain(|uid, _| pods().any(|pod| pod.uid == *uid && pod.state != State::Ready));
        if !pods().any(|pod| pod.failure().is_some()) {
            return Ok(None);
        }
        // Pods that an operator has created, such as those of a pod network.
        let pending = pending_pods(client).await?;
        let others = pending
            .iter()
            .filter(|it| it.spec().host_network == Some(true));
        let others: Vec<PodHealth> = others
            .filter_map(|it| PodHealth::read(it, Timestamp::now()))
            .filter(|other| !pods().any(|pod| pod.uid == other.uid))
            .collect();
        for (own, (workload, rollout)) in seen.iter().enumerate() {
            for pod in &rollout.pods {
                let Some(failure) = pod.failure() else {
                    continue;
                };
                let excused = (dependent.contains(workload) && failure.kind != FailureKind::Image)
                    || may_recover(pod, own, seen, nodes_missing)
                    || others
                        .iter()
                        .any(|it| it.node == pod.node && is_starting(it));
                if !self.persists(pod, failure, excused, Instant::now()) {
                    continue;
                }
                let lines = last_lines(client, pod, failure).await;
                if !blames_dependency(&lines) || failure.attempt >= RESTARTS_FOR_DEPENDENCIES {
                    return Ok(Some(explain(pod, failure, &lines, secrets)));
                }
            }
        }
        Ok(None)
    }

    /// Whether the failure has lasted for long enough, and has happened again since it was last excused.
    fn persists(
        &mut self,
        pod: &PodHealth,
        failure: &PodFailure,
        excused: bool,
        now: Instant,
    ) -> bool {
        let first = || Record {
            kind: discriminant(&failure.kind),
            since: now,
            excused: None,
        };
        let record = self.0.entry(pod.uid.clone()).or_insert_with(first);
        if record.kind != discriminant(&failure.kind) {
            *record = first();
        }
        let grace = Duration::from_secs(match failure.kind {
            FailureKind::Crash { .. } => 10,
            FailureKind::Image | FailureKind::Create | FailureKind::Mount => 30,
            // A pod network reports errors while it starts.
            FailureKind::Sandbox => 45,
        });
        if excused {
            record.excused = Some(failure.attempt);
            if failure.attempt == 0 {
                record.since = now;
            }
            return false;
        }
        let repeated = failure.attempt == 0 || record.excused < Some(failure.attempt);
        repeated && now.duration_since(record.since) >= grace
    }
}

/// Whether something that is still starting may be what a failing pod lacks: its own replacement, the pod network of its node, or a
/// controller that creates a Secret. `own` is the index of the pod's workload.
fn may_recover(
    failing: &PodHealth,
    own: usize,
    seen: &WorkloadStatus,
    nodes_missing: bool,
) -> bool {
    let kind = failing.failure().map(|it| &it.kind);
    let lacks_object = matches!(kind, Some(FailureKind::Mount | FailureKind::Create));
    seen.iter().enumerate().any(|(index, (_, rollout))| {
        rollout.pods.iter().any(|pod| {
            if index == own {
                let on_its_way = matches!(pod.state, State::Creating | State::Running { .. });
                return pod.revision != failing.revision && on_its_way;
            }
            let waits_for_node = nodes_missing && matches!(pod.state, State::Unschedulable(_));
            let matters = rollout.available == 0 || pod.node == failing.node;
            kind != Some(&FailureKind::Image)
                && matters
                && (is_starting(pod) || (lacks_object && waits_for_node))
        })
    })
}

pub fn is_starting(pod: &PodHealth) -> bool {
    match pod.state {
        State::Creating => true,
        State::Running { .. } => pod.age < STARTING_SECONDS,
        State::Ready | State::Unschedulable(_) | State::Failing(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::health::fixtures::{crashing, pod, put_workload, running, waiting};
    use crate::kubernetes::testing::{FakeApi, object};
    use serde_json::Value;

    fn read(container: Value) -> PodHealth {
        PodHealth::read(&object(pod("a", container)), Timestamp::now()).unwrap()
    }

    /// Each observation has a time in seconds, a container status, and whether the failure is excused.
    fn persists(looks: &[(u64, Value, bool)]) -> bool {
        let mut failures = Failures::default();
        let start = Instant::now();
        looks.iter().any(|(second, container, excused)| {
            let pod = read(container.clone());
            failures.persists(
                &pod,
                pod.failure().unwrap(),
                *excused,
                start + Duration::from_secs(*second),
            )
        })
    }

    #[test]
    fn a_failure_is_permanent_once_it_lasts_with_nothing_left_to_wait_for() {
        let twice = || crashing(2);
        let thrice = || crashing(3);
        assert!(persists(&[(0, twice(), false), (10, twice(), false)]));
        assert!(!persists(&[(0, twice(), true), (30, twice(), false)]));
        assert!(persists(&[(0, twice(), true), (30, thrice(), false)]));
        let pull = || waiting("ImagePullBackOff");
        assert!(!persists(&[(0, pull(), false), (20, pull(), false)]));
        assert!(persists(&[(0, pull(), false), (30, pull(), false)]));
    }

    #[test]
    fn only_an_unready_pod_of_an_abandoned_revision_is_replaced() {
        let rollout = Rollout {
            revisions: Some(["db-1", "db-3"].map(String::from)),
            ..Rollout::default()
        };
        let judge = |revision: &str, container| {
            is_abandoned(
                &PodHealth {
                    revision: revision.into(),
                    ..read(container)
                },
                &rollout,
            )
        };
        let unready = ["db-1", "db-2", "db-3", "web-2"]
            .map(|revision| judge(revision, waiting("ContainerCreating")));
        assert_eq!(unready, [false, true, false, false]);
        assert!(!judge("db-2", running(60)));
    }

    #[tokio::test]
    async fn only_failing_pods_are_replaced() {
        let fake = FakeApi::start().await;
        let workloads = [Workload::coredns()];
        let containers = [
            crashing(3),
            waiting("CreateContainerConfigError"),
            running(60),
        ];
        put_workload(&fake, &workloads[0], &containers);
        let client = fake.kube();
        let seen = read_workloads(&client, &workloads).await.unwrap();
        let paths = ["coredns-0", "coredns-1", "coredns-2"].map(|name| {
            let path = format!("/api/v1/namespaces/kube-system/pods/{name}");
            fake.put(&path, serde_json::json!({"metadata": {"uid": name}}));
            path
        });
        replace_failing(&client, &seen).await.unwrap();
        let kept = paths.iter().map(|path| fake.all().contains_key(path));
        assert_eq!(kept.collect::<Vec<_>>(), [false, false, true]);
    }

    #[tokio::test]
    async fn a_crash_is_excused_while_a_dependency_or_a_replacement_starts() {
        let api = FakeApi::start().await;
        let workloads = [Workload::coredns(), Workload::kube_proxy()];
        for (proxy, new_revision, expected) in [
            (waiting("ContainerCreating"), false, true),
            (running(60), false, false),
            (running(60), true, true),
        ] {
            let coredns = [crashing(3), waiting("ContainerCreating")];
            put_workload(&api, &workloads[0], &coredns);
            put_workload(&api, &workloads[1], &[proxy]);
            let mut seen = read_workloads(&api.kube(), &workloads).await.unwrap();
            if new_revision {
                seen[0].1.pods[1].revision = "new".to_owned();
            }
            assert_eq!(may_recover(&seen[0].1.pods[0], 0, &seen, false), expected);
        }
    }

    #[test]
    fn a_lost_node_excuses_only_its_own_pod() {
        let judge = |revision: &str, container: Value, lost: &[&str]| {
            let pods = [
                ("n1", "old", waiting("ContainerCreating")),
                ("n2", "new", running(60)),
                ("n3", revision, container),
            ];
            let pods = pods.map(|(node, revision, container)| PodHealth {
                node: node.into(),
                revision: revision.into(),
                ..read(container)
            });
            is_complete_without(
                &Rollout {
                    desired: 3,
                    newest: 2,
                    pods: pods.into(),
                    ..Rollout::default()
                },
                lost,
            )
        };
        assert!(judge("new", running(60), &["n1"]));
        assert!(!judge("new", running(60), &[]));
        assert!(!judge("old", running(60), &["n1"]));
        assert!(!judge("new", crashing(3), &["n1"]));
    }
}
