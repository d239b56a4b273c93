//! Says what applied add-ons still wait for: their workloads, a pod network and the cluster DNS.
//!
//! Each poll finds the [`Phase`] that the cluster is in. Some phases end the wait once they have lasted for their grace period.

use super::changed::Changed;
use super::network::{
    coredns_pods, dns_has_started, is_addon_on_host, network_plugin, no_node_takes_coredns,
    waits_for_cloud,
};
use super::{pod_security, traefik};
use crate::activity::{Meter, Task};
use crate::context::Context;
use crate::deployed::held::HeldClaims;
use crate::deployed::rollouts::{self, Failures, WorkloadStatus};
use crate::host::logs::known_secrets;
use crate::kubernetes::health::causes::log_lines;
use crate::kubernetes::health::dns::{self, Resolution};
use crate::kubernetes::health::findings::{lacks_network, no_network};
use crate::kubernetes::health::pod::{PodHealth, State};
use crate::kubernetes::health::quote_output;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::objects::cloud;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{Node, Pod};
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

/// What is awaited. A poll finds the first phase that applies, so a wait may return to an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// A Job, a workload, a claim or an operator's pod of an add-on is not ready.
    RollingOut,
    /// Pod Security refuses an add-on's pods. The add-on may label its namespace within [`REFUSAL_GRACE`].
    Refused,
    /// kube-proxy, CoreDNS or an operator's pod network has a failing pod.
    SystemPodFailing,
    /// An operator may still create workloads.
    AwaitingOperator,
    AwaitingNetwork,
    /// DNS does not resolve, and something that it needs is still starting.
    DnsStarting,
    /// DNS does not resolve, although nothing is starting. The wait fails after [`DNS_GRACE`].
    DnsFailing,
    /// Only the DNS pods' own addresses answer. The wait ends with a warning after [`ROUTING_GRACE`].
    DnsUnrouted,
}

enum Found {
    Waiting(Phase, Problem),
    /// Holds the last line for the operator, if there is one.
    Done(Option<String>),
}

fn warning(line: impl std::fmt::Display) -> Found {
    Found::Done(Some(format!("{WARNING}{line}")))
}

/// What one poll has read.
struct Look {
    nodes: Vec<Node>,
    /// Some nodes of the cluster file have not joined yet.
    nodes_missing: bool,
    seen: WorkloadStatus,
    pending_job: Option<Problem>,
    pending_claim: Option<Problem>,
}

pub struct AddonWaiter<'a> {
    context: &'a Context,
    client: Client,
    expected_nodes: usize,
    addons: Vec<Workload>,
    /// The add-ons, kube-proxy, CoreDNS, and a pod network that an operator has created.
    workloads: Vec<Workload>,
    pub changed: Changed<'a>,
    /// [`Workload::traefik`] is that of `ingress: traefik`.
    pub has_traefik: bool,
    held: HeldClaims<'a>,
    failures: Failures,
    secrets: Secrets,
    meter: Meter,
    /// The phase that the last poll has found, and when it began.
    pub phase: Option<(Phase, Instant)>,
    /// When the add-ons' workloads finished rolling out.
    rolled_out: Option<Instant>,
    /// Since when nothing but a cloud controller manager has been missing. That can be so in any phase.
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
            client: client::admin(&context.paths)?,
            expected_nodes,
            workloads: [
                addons.as_slice(),
                &[Workload::kube_proxy(), Workload::coredns()],
            ]
            .concat(),
            addons,
            changed,
            has_traefik: false,
            held: HeldClaims::new(context, timeout),
            failures: Failures::default(),
            secrets: known_secrets(context.material.as_deref()),
            meter: Meter::default(),
            phase: None,
            rolled_out: None,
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

    /// Gives operators their time again, because more has been applied.
    pub fn start_over(&mut self) {
        self.rolled_out = None;
    }

    /// Replaces the pods that were already failing before the add-ons were applied.
    pub async fn replace_failing(&self) -> Result<(), Problem> {
        let seen = rollouts::read_workloads(&self.client, &self.workloads).await?;
        rollouts::replace_failing(&self.client, &seen).await
    }

    /// Returns what is still pending. A permanent error ends the wait. While more is to be applied, DNS is not waited for.
    pub async fn poll(&mut self, applying: bool) -> Result<Option<Problem>, Problem> {
        let previous = self.phase;
        // A poll that ends early restarts the grace period of DNS, because an overloaded API server may be why DNS fails.
        self.phase.take_if(|(phase, _)| *phase == Phase::DnsFailing);
        let mut look = self.look().await?;
        self.excuse_traefik(&mut look).await;
        let (phase, problem) = match self.assess(&look, applying).await? {
            Found::Waiting(phase, problem) => (phase, problem),
            Found::Done(line) => {
                self.phase = None;
                line.into_iter().for_each(|line| self.context.say(line));
                return Ok(None);
            }
        };
        let continued = previous.filter(|(earlier, _)| *earlier == phase);
        let since = continued.map_or_else(Instant::now, |(_, since)| since);
        self.phase = Some((phase, since));
        if matches!(phase, Phase::RollingOut | Phase::Refused) {
            self.start_over();
        }
        match phase {
            Phase::Refused if since.elapsed() >= REFUSAL_GRACE => Err(problem),
            Phase::DnsFailing if since.elapsed() >= DNS_GRACE => {
                Err(self.with_dns_log(&look.seen, problem).await)
            }
            Phase::DnsFailing => Ok(self.coredns_problem(&look.seen).await.or(Some(problem))),
            // Some replacements of kube-proxy route Service addresses for pods only.
            Phase::DnsUnrouted if since.elapsed() >= ROUTING_GRACE => {
                self.context
                    .say(format!("{WARNING}from this node, {problem}"));
                Ok(None)
            }
            Phase::RollingOut
            | Phase::Refused
            | Phase::SystemPodFailing
            | Phase::AwaitingOperator
            | Phase::AwaitingNetwork
            | Phase::DnsStarting
            | Phase::DnsUnrouted => Ok(Some(problem)),
        }
    }

    /// Reads the cluster, and replaces the pods that hold a rollout up. Fails if a Job, a claim or a pod has failed for good.
    async fn look(&mut self) -> Result<Look, Problem> {
        let client = &self.client;
        let nodes = Api::<Node>::all(client.clone())
            .list_cached(&everything())
            .await?;
        let nodes_missing = nodes.len() < self.expected_nodes;
        let lost = lost_names(&nodes);
        // An operator's workload may be bound to the lost node, as those of Ceph are.
        if lost.is_empty() {
            let owned = self.changed.new_workloads(client).await?;
            self.addons.extend_from_slice(&owned);
            self.workloads.extend(owned);
        }
        let pending_job = self.changed.pending_job(client).await?;
        let mut seen = rollouts::read_workloads(client, &self.workloads).await?;
        let pending_claim = self.held.set_aside(client, &mut seen, &self.addons).await?;
        rollouts::replace_abandoned(client, &seen).await?;
        self.changed
            .ensure_storage(client, &seen, nodes_missing)
            .await?;
        let dependent = self.changed.excuse(client, &seen, &lost).await?;
        let failure =
            self.failures
                .permanent(client, &seen, nodes_missing, &dependent, &self.secrets);
        failure.await?.map_or(Ok(()), Err)?;
        Ok(Look {
            nodes,
            nodes_missing,
            seen,
            pending_job,
            pending_claim,
        })
    }

    /// Stops waiting for a Traefik that only lacks nodes, because it would fail every apply and its rollback too.
    async fn excuse_traefik(&mut self, look: &mut Look) {
        let own = Workload::traefik();
        let is_changed = self.changed.includes(&own);
        // A node that has yet to join may take its pod.
        if !self.has_traefik || (is_changed && look.nodes_missing) {
            return;
        }
        let lost = lost_names(&look.nodes);
        let Some(at) = look.seen.iter().position(|(workload, rollout)| {
            *workload == own && traefik::is_excused(rollout, &lost, is_changed)
        }) else {
            return;
        };
        let (_, rollout) = look.seen.remove(at);
        self.addons.retain(|workload| *workload != own);
        self.workloads.retain(|workload| *workload != own);
        let problem = rollout.problem(&self.client, &own, &self.secrets).await;
        self.context.warn(format!(
            "Traefik has not rolled out, and the apply goes on without it: {}",
            problem.cause
        ));
    }

    async fn assess(&mut self, look: &Look, applying: bool) -> Result<Found, Problem> {
        let lacks_cloud = !look.nodes_missing && waits_for_cloud(&look.seen, &look.nodes);
        let since = self.uninitialized_since.unwrap_or_else(Instant::now);
        self.uninitialized_since = lacks_cloud.then_some(since);
        if lacks_cloud && since.elapsed() >= OPERATOR_GRACE {
            self.rolled_out.get_or_insert_with(Instant::now);
            return Ok(warning(cloud::uninitialized("the nodes")));
        }
        if let Some(found) = self.assess_rollout(look, applying).await? {
            return Ok(found);
        }
        let rolled_out = self.rolled_out.get_or_insert_with(Instant::now);
        match self.changed.awaited_operator(rolled_out.elapsed()) {
            Some(problem) => Ok(Found::Waiting(Phase::AwaitingOperator, problem)),
            None if applying => Ok(Found::Done(None)),
            None => self.assess_dns(look).await,
        }
    }

    /// `None` once everything has rolled out.
    async fn assess_rollout(
        &mut self,
        look: &Look,
        applying: bool,
    ) -> Result<Option<Found>, Problem> {
        let rolling_out = |problem| Found::Waiting(Phase::RollingOut, problem);
        if let Some(job) = &look.pending_job {
            return Ok(Some(rolling_out(job.clone())));
        }
        self.report_readiness(&look.seen);
        let lost = lost_names(&look.nodes);
        if let Some(restart) = self
            .changed
            .restart_outdated(&self.client, &look.seen, &lost)
            .await?
        {
            return Ok(Some(rolling_out(restart)));
        }
        if let Some(found) = self.assess_workloads(&look.seen, &lost, applying).await {
            return Ok(Some(found));
        }
        let mut pending = look.pending_claim.clone();
        if pending.is_none() && lost.is_empty() && !self.held.keep_pods_waiting() {
            pending = self
                .changed
                .unready_operator_pod(&self.client, &self.secrets)
                .await?;
        }
        Ok(pending.map(rolling_out))
    }

    /// Explains the first workload that is awaited and incomplete.
    async fn assess_workloads(
        &self,
        seen: &WorkloadStatus,
        lost: &[&str],
        applying: bool,
    ) -> Option<Found> {
        let (workload, rollout) = seen.iter().find(|(workload, rollout)| {
            // kube-proxy is awaited only while it crashes, because its pod on a node that is down must not hold an add-on up.
            let fails = rollout.pods.iter().any(|it| it.failure().is_some());
            let is_awaited = self.addons.contains(workload) || (fails && !applying);
            is_awaited && !rollout.is_complete() && !rollouts::is_complete_without(rollout, lost)
        })?;
        let is_addon = self.addons.contains(workload);
        let may_lack_pods = rollout.desired > 0 && rollout.pods.iter().all(PodHealth::is_ready);
        if is_addon
            && may_lack_pods
            && let Some(refusal) = pod_security::refusal(&self.client, workload).await
        {
            return Some(Found::Waiting(Phase::Refused, refusal));
        }
        let phase = match is_addon {
            true => Phase::RollingOut,
            false => Phase::SystemPodFailing,
        };
        let problem = rollout.problem(&self.client, workload, &self.secrets).await;
        Some(Found::Waiting(phase, problem))
    }

    async fn assess_dns(&mut self, look: &Look) -> Result<Found, Problem> {
        Ok(
            match dns::resolve(&self.client, &self.context.paths).await? {
                Resolution::NotInstalled => Found::Done(None),
                Resolution::Resolved(sentence) => {
                    Found::Done(Some(format!("the cluster DNS at {sentence}")))
                }
                Resolution::PodOnly(problem) => Found::Waiting(Phase::DnsUnrouted, problem),
                Resolution::Failed(problem) if dns_has_started(&look.seen, &look.nodes) => {
                    Found::Waiting(Phase::DnsFailing, problem)
                }
                Resolution::Failed(_) if lacks_network(&look.nodes) => {
                    self.assess_network().await?
                }
                Resolution::Failed(problem) => match self.coredns_problem(&look.seen).await {
                    Some(problem)
                        if !look.nodes_missing
                            && no_node_takes_coredns(&look.seen, &look.nodes) =>
                    {
                        warning(format!(
                            "every node has a taint that CoreDNS does not tolerate: {problem}"
                        ))
                    }
                    of_pods => Found::Waiting(Phase::DnsStarting, of_pods.unwrap_or(problem)),
                },
            },
        )
    }

    /// Waits for a pod network, unless the add-ons include none.
    async fn assess_network(&mut self) -> Result<Found, Problem> {
        let pods = Api::<Pod>::all(self.client.clone());
        let plugin_if_on_host = |pod: Pod| is_addon_on_host(&pod).then(|| network_plugin(&pod));
        let on_host = pods.list_map(&everything(), plugin_if_on_host).await?;
        let has_plugin = on_host.iter().any(Option::is_some);
        if !has_plugin && (on_host.is_empty() || self.grace_is_over()) {
            return Ok(warning(no_network()));
        }
        for plugin in on_host.into_iter().flatten() {
            if !self.workloads.contains(&plugin) {
                self.workloads.push(plugin);
            }
        }
        let problem = no_network()
            .because("the add-ons have not configured a CNI plugin on any node")
            .next("kubectl get pods --all-namespaces");
        Ok(Found::Waiting(Phase::AwaitingNetwork, problem))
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
    async fn with_dns_log(&self, seen: &WorkloadStatus, mut problem: Problem) -> Problem {
        let pods = coredns_pods(seen).unwrap_or_default();
        let unready = State::Running { ready: false };
        if let Some(pod) = pods.iter().find(|it| it.state == unready) {
            let mut lines =
                log_lines(&self.client, &pod.namespace, &pod.name, "coredns", false).await;
            lines.push(format!(
                "pod {} on {} runs but is not ready",
                pod.name, pod.node
            ));
            problem.cause = quote_output(&lines, &self.secrets);
        }
        problem
    }

    /// Why CoreDNS has not rolled out, if it has not.
    async fn coredns_problem(&self, seen: &WorkloadStatus) -> Option<Problem> {
        let mut incomplete = seen.iter().filter(|(_, rollout)| !rollout.is_complete());
        let (workload, rollout) = incomplete.find(|(it, _)| *it == Workload::coredns())?;
        Some(rollout.problem(&self.client, workload, &self.secrets).await)
    }
}

/// The nodes whose kubelets have stopped reporting.
fn lost_names(nodes: &[Node]) -> Vec<&str> {
    let is_lost = |node: &&Node| {
        node.condition("Ready")
            .is_some_and(|it| it.status == "Unknown")
    };
    nodes.iter().filter(is_lost).map(Node::name).collect()
}
