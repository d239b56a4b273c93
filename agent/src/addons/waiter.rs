//! Says what applied add-ons still wait for: their workloads, a pod network and the cluster DNS.

use super::changed::Changed;
use super::pod_security;
use crate::activity::{Meter, Task};
use crate::context::Context;
use crate::deployed::held::HeldClaims;
use crate::deployed::rollouts::{self, Failures, WorkloadStatus};
use crate::host::logs::known_secrets;
use crate::kubernetes::api::{Api, cached};
use crate::kubernetes::health::dns::{self, Resolution};
use crate::kubernetes::health::findings::{lacks_network, no_network};
use crate::kubernetes::health::pod::{PodHealth, State};
use crate::kubernetes::health::quote_output;
use crate::kubernetes::health::workload::{self, Controller, Workload};
use crate::kubernetes::objects::cloud;
use crate::kubernetes::objects::nodes::NODES;
use crate::kubernetes::types::{ConditionStatus, Node, Pod};
use quorate_proto::mask::Secrets;
use quorate_proto::problem::WARNING;
use quorate_proto::v1::Problem;
use std::time::{Duration, Instant};

/// How long an operator that has rolled out may take to install its kinds, serve its webhook, create a pod network or initialize a Node.
const OPERATOR_GRACE: Duration = Duration::from_secs(45);
/// How long kube-proxy may take to route the DNS Service's address to a pod that already answers.
const ROUTING_GRACE: Duration = Duration::from_secs(20);
/// How long the cluster DNS may fail continuously while its pods run and nothing else is starting.
pub const DNS_GRACE: Duration = Duration::from_secs(120);
const REFUSAL_GRACE: Duration = Duration::from_secs(5);

pub struct AddonWaiter<'a> {
    context: &'a Context,
    pub api: Api,
    expected_nodes: usize,
    addons: Vec<Workload>,
    /// The add-ons, kube-proxy, CoreDNS, and a pod network that an operator has created.
    pub workloads: Vec<Workload>,
    pub changed: Changed<'a>,
    held: HeldClaims<'a>,
    failures: Failures,
    secrets: Secrets,
    meter: Meter,
    /// When the add-ons' workloads finished rolling out.
    pub rolled_out: Option<Instant>,
    /// When a DNS pod started to answer on its pod IP but not on the Service IP.
    pod_responds_since: Option<Instant>,
    /// When DNS started to fail continuously with nothing left to start.
    pub dns_failing_since: Option<Instant>,
    /// When Pod Security first refused a pod.
    refused_since: Option<Instant>,
    /// Since when nothing but a cloud controller manager has been missing.
    uninitialized_since: Option<Instant>,
}

impl<'a> AddonWaiter<'a> {
    pub fn new(
        context: &'a Context,
        expected_nodes: usize,
        addons: Vec<Workload>,
        changed: Changed<'a>,
        timeout: Duration,
    ) -> Result<Self, Problem> {
        Ok(AddonWaiter {
            context,
            api: Api::new(&context.paths)?,
            expected_nodes,
            workloads: [
                addons.as_slice(),
                &[Workload::kube_proxy(), Workload::coredns()],
            ]
            .concat(),
            addons,
            changed,
            held: HeldClaims::new(context, timeout),
            failures: Failures::default(),
            secrets: known_secrets(context.material.as_deref()),
            meter: Meter::default(),
            rolled_out: None,
            pod_responds_since: None,
            dns_failing_since: None,
            refused_since: None,
            uninitialized_since: None,
        })
    }

    /// The workloads for which the next stage has to wait too.
    pub fn postponed(self) -> Vec<Workload> {
        self.uninitialized_since
            .map(|_| self.addons)
            .unwrap_or_default()
    }

    pub fn grace_is_over(&self) -> bool {
        self.rolled_out
            .is_some_and(|it| it.elapsed() >= OPERATOR_GRACE)
    }

    /// Returns what is still pending. A permanent error ends the wait. While more is to be applied, DNS is not waited for.
    pub async fn poll(&mut self, applying: bool) -> Result<Option<Problem>, Problem> {
        // A poll that ends early, as with an overloaded API server, restarts the grace period.
        let dns_fails = self.dns_failing_since.take();
        let nodes: Vec<Node> = self.api.list(&cached(NODES)).await?;
        let lost = Vec::from_iter(nodes.iter().filter_map(lost_name));
        // An operator's workload may be bound to the lost node, as those of Ceph are.
        if lost.is_empty() {
            let owned = self.changed.new_workloads(&mut self.api).await?;
            self.addons.extend_from_slice(&owned);
            self.workloads.extend(owned);
        }
        let pending_job = self.changed.pending_job(&mut self.api).await?;
        let mut seen = rollouts::read_workloads(&mut self.api, &self.workloads).await?;
        let pending_claim = self
            .held
            .set_aside(&mut self.api, &mut seen, &self.addons)
            .await?;
        rollouts::replace_abandoned(&mut self.api, &seen).await?;
        let nodes_missing = nodes.len() < self.expected_nodes;
        self.changed
            .ensure_storage(&mut self.api, &seen, nodes_missing)
            .await?;
        let dependent = self.changed.excuse(&mut self.api, &seen, &lost).await?;
        if let Some(problem) = self
            .failures
            .permanent(
                &mut self.api,
                &seen,
                nodes_missing,
                &dependent,
                &self.secrets,
            )
            .await?
        {
            return Err(problem);
        }
        self.uninitialized_since = (!nodes_missing && waits_for_cloud(&seen, &nodes))
            .then(|| self.uninitialized_since.unwrap_or_else(Instant::now));
        if self
            .uninitialized_since
            .is_some_and(|since| since.elapsed() >= OPERATOR_GRACE)
        {
            self.rolled_out.get_or_insert_with(Instant::now);
            return Ok(self.finish(format!("{WARNING}{}", cloud::uninitialized("the nodes"))));
        }
        if pending_job.is_some() {
            self.rolled_out = None;
            return Ok(pending_job);
        }
        self.report_readiness(&seen);
        if let Some(restart) = self
            .changed
            .restart_outdated(&mut self.api, &seen, &lost)
            .await?
        {
            self.rolled_out = None;
            return Ok(Some(restart));
        }
        for (workload, rollout) in &seen {
            // kube-proxy on a node that is down must not keep an add-on from being changed, so it is waited for only while it crashes.
            let awaited = self.addons.contains(workload)
                || rollout.pods.iter().any(|it| it.failure().is_some());
            if awaited && !rollout.is_complete() && !rollouts::is_complete_without(rollout, &lost) {
                if self.addons.contains(workload) {
                    self.rolled_out = None;
                    if rollout.desired > 0
                        && rollout.pods.iter().all(PodHealth::is_ready)
                        && let Some(refusal) = pod_security::refusal(&mut self.api, workload).await
                    {
                        // The add-on may still label its namespace itself.
                        let since = self.refused_since.get_or_insert_with(Instant::now);
                        return if since.elapsed() < REFUSAL_GRACE {
                            Ok(Some(refusal))
                        } else {
                            Err(refusal)
                        };
                    }
                } else if applying {
                    continue;
                }
                return Ok(Some(
                    rollout
                        .problem(&mut self.api, workload, &self.secrets)
                        .await,
                ));
            }
        }
        if pending_claim.is_some() {
            self.rolled_out = None;
            return Ok(pending_claim);
        }
        if lost.is_empty()
            && !self.held.keep_pods_waiting()
            && let Some(problem) = self
                .changed
                .unready_operator_pod(&mut self.api, &self.secrets)
                .await?
        {
            self.rolled_out = None;
            return Ok(Some(problem));
        }
        let rolled_out = self.rolled_out.get_or_insert_with(Instant::now);
        if let Some(problem) = self.changed.awaited_operator(rolled_out.elapsed()) {
            return Ok(Some(problem));
        }
        if applying {
            return Ok(None);
        }
        let problem = match dns::resolve(&mut self.api, &self.context.paths).await? {
            Resolution::NotInstalled => return Ok(None),
            Resolution::Resolved(sentence) => {
                return Ok(self.finish(format!("the cluster DNS at {sentence}")));
            }
            Resolution::PodOnly(problem) => {
                let since = self.pod_responds_since.get_or_insert_with(Instant::now);
                return Ok(match since.elapsed() < ROUTING_GRACE {
                    true => Some(problem),
                    // Some replacements of kube-proxy route Service addresses for pods only.
                    false => self.finish(format!("{WARNING}from this node, {problem}")),
                });
            }
            Resolution::Failed(problem) => problem,
        };
        if dns_has_started(&seen, &nodes) {
            let since = dns_fails.unwrap_or_else(Instant::now);
            if since.elapsed() >= DNS_GRACE {
                return Err(self.with_dns_log(&seen, problem).await);
            }
            self.dns_failing_since = Some(since);
        }
        match lacks_network(&nodes) {
            true => self.network().await,
            false => self.dns_pods(&seen, &nodes, nodes_missing, problem).await,
        }
    }

    fn report_readiness(&mut self, seen: &WorkloadStatus) {
        let own = seen
            .iter()
            .filter(|(workload, _)| self.addons.contains(workload));
        let (ready, unready): (Vec<_>, Vec<_>) =
            own.partition(|(_, rollout)| rollout.is_complete());
        let total = ready.len() + unready.len();
        let name = unready.first().map_or("", |(workload, _)| &workload.name);
        let activity = Task::AwaitPods.at(ready.len() as u64, total as u64, name);
        self.meter.offer(self.context, Some(activity));
    }

    /// Adds the last lines of a CoreDNS pod that runs but is not ready. They say what it waits for.
    async fn with_dns_log(&mut self, seen: &WorkloadStatus, mut problem: Problem) -> Problem {
        let pods = coredns_pods(seen).unwrap_or_default();
        let unready = State::Running { ready: false };
        if let Some(pod) = pods.iter().find(|it| it.state == unready) {
            let mut lines = workload::log_lines(&mut self.api, &pod.path(), "coredns", false).await;
            lines.push(format!(
                "pod {} on {} runs but is not ready",
                pod.name, pod.node
            ));
            problem.cause = quote_output(&lines, &self.secrets);
        }
        problem
    }

    fn finish(&self, line: String) -> Option<Problem> {
        self.context.say(line);
        None
    }

    /// Waits for a pod network, unless the add-ons include none.
    async fn network(&mut self) -> Result<Option<Problem>, Problem> {
        let mut on_host = self.api.list(&cached("/api/v1/pods")).await?;
        on_host.retain(is_addon_on_host);
        let plugins: Vec<Workload> = on_host.iter().filter_map(network_plugin).collect();
        let may_come = !plugins.is_empty() || (!on_host.is_empty() && !self.grace_is_over());
        for plugin in plugins {
            if !self.workloads.contains(&plugin) {
                self.workloads.push(plugin);
            }
        }
        Ok(match may_come {
            true => Some(
                no_network()
                    .because("the add-ons have not configured a CNI plugin on any node")
                    .next("kubectl get pods --all-namespaces"),
            ),
            false => self.finish(format!("{WARNING}{}", no_network())),
        })
    }

    /// Waits for CoreDNS, unless no node of the cluster file accepts its pods.
    async fn dns_pods(
        &mut self,
        seen: &WorkloadStatus,
        nodes: &[Node],
        nodes_missing: bool,
        unresolved: Problem,
    ) -> Result<Option<Problem>, Problem> {
        let coredns = seen
            .iter()
            .find(|(it, rollout)| *it == Workload::coredns() && !rollout.is_complete());
        let Some((workload, rollout)) = coredns else {
            return Ok(Some(unresolved));
        };
        let problem = rollout
            .problem(&mut self.api, workload, &self.secrets)
            .await;
        let unscheduled = rollout
            .pods
            .iter()
            .all(|it| matches!(it.state, State::Unschedulable(_)));
        let no_node = unscheduled
            && !nodes_missing
            && !nodes.is_empty()
            && nodes.iter().all(excludes_coredns);
        Ok(match no_node {
            true => self.finish(format!(
                "{WARNING}every node has a taint that CoreDNS does not tolerate: {problem}"
            )),
            false => Some(problem),
        })
    }
}

/// The name of a node whose kubelet has stopped reporting.
fn lost_name(node: &Node) -> Option<&str> {
    (node.status.conditions.ready()?.status == ConditionStatus::Unknown)
        .then_some(node.metadata.name.as_str())
}

/// Whether the nodes take no ordinary pods until they are initialized, and each workload is ready or lacks only a node.
fn waits_for_cloud(seen: &WorkloadStatus, nodes: &[Node]) -> bool {
    let lacks_node = |pod: &PodHealth| matches!(pod.state, State::Unschedulable(_));
    nodes.iter().any(cloud::is_uninitialized)
        && nodes
            .iter()
            .all(|node| cloud::is_uninitialized(node) || excludes_coredns(node))
        && seen
            .iter()
            .all(|(_, rollout)| rollout.is_complete() || rollout.pods.iter().any(lacks_node))
}

/// `None` if the cluster has no CoreDNS.
fn coredns_pods(seen: &WorkloadStatus) -> Option<&[PodHealth]> {
    let (_, rollout) = seen.iter().find(|(it, _)| *it == Workload::coredns())?;
    Some(&rollout.pods)
}

/// Whether CoreDNS runs, and neither a pod nor the network of a node is still being set up.
fn dns_has_started(seen: &WorkloadStatus, nodes: &[Node]) -> bool {
    let runs = |pod: &PodHealth| matches!(pod.state, State::Ready | State::Running { .. });
    let mut pods = seen.iter().flat_map(|(_, rollout)| &rollout.pods);
    coredns_pods(seen).is_none_or(|it| it.iter().any(runs))
        && pods.all(|it| it.state != State::Creating)
        && !nodes.chunks(1).any(lacks_network)
}

/// Whether a pod runs in the host's network, as every pod network and its operator do, and is not one of kubeadm's.
fn is_addon_on_host(pod: &Pod) -> bool {
    let owner = pod.metadata.owner_references.first();
    pod.spec.host_network
        && owner.is_none_or(|it| it.kind != "Node")
        && pod.metadata.labels.text("k8s-app") != "kube-proxy"
}

/// Returns the pod's DaemonSet if the pod mounts the host's CNI directories.
fn network_plugin(pod: &Pod) -> Option<Workload> {
    let mounts_cni = pod.host_paths().any(|it| it.contains("/cni"));
    let owner = pod.metadata.owner_references.first()?;
    (mounts_cni && owner.kind == "DaemonSet").then(|| Workload {
        kind: Controller::DaemonSet,
        namespace: pod.metadata.namespace.clone(),
        name: owner.name.clone(),
    })
}

/// Whether a node has a taint that keeps CoreDNS off it, and that does not go away by itself.
pub fn excludes_coredns(node: &Node) -> bool {
    let harmless = [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/network-unavailable",
        crate::kubeadm::control_plane_role::CONTROL_PLANE,
        cloud::UNINITIALIZED,
        "CriticalAddonsOnly",
    ];
    node.spec.taints.iter().any(|taint| {
        let key = taint.key.as_str();
        taint.effect != "PreferNoSchedule"
            && !harmless.contains(&key)
            && !key.ends_with("agent-not-ready")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_wait_for_a_cloud_controller_ends_with_the_first_initialized_node() {
        let waiting = || Node::from(json!({"spec": {"taints": [{"key": cloud::UNINITIALIZED}]}}));
        assert!(!excludes_coredns(&waiting()));
        assert!(waits_for_cloud(&Vec::new(), &[waiting(), waiting()]));
        assert!(!waits_for_cloud(&Vec::new(), &[waiting(), Node::default()]));
    }
}
