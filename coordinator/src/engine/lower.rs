//! From steps to orders: the only place where planner types become wire types.

mod joiner;
mod machine;

use super::balancer;
use super::drill::orders as drill;
use super::endpoint::observe::behind_target;
use super::records::ClusterRecord;
use super::shared::Ids;
use super::{storage, wants};
use crate::spec::{Spec, SpecNode};
use quorate_planner::endpoint::Address;
use quorate_planner::facts::Facts;
use quorate_planner::intent::{Intent, NodeName};
use quorate_planner::rotation::presence;
use quorate_planner::step::{MembershipStep, SideStep, StepKind};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;

/// Add-ons may have to pull up several workloads.
const MANIFEST_WAIT_SECONDS: u32 = 300;
/// Pods have grace periods of half a minute as a rule; a disruption budget that lets nothing go for this long will not soon.
const DRAIN_SECONDS: u32 = 300;

/// What the lowering needs beside the step.
pub struct Ground<'a> {
    pub record: &'a ClusterRecord,
    /// The record's.
    pub intent: &'a Intent,
    pub epoch: u64,
    /// How far a node's clock is ahead of ours at least, in milliseconds, as was last heard of it.
    pub clock_ahead_ms: &'a dyn Fn(&str) -> i64,
    pub ids: &'a Ids,
    pub operation: &'a str,
    pub artifacts: &'a dyn Fn(&Spec, &SpecNode) -> Vec<ArtifactRef>,
    /// As the decision saw them; none where no order is made from them.
    pub facts: Option<&'a Facts>,
}

/// How long each kind may take, in seconds. Promotion is short on purpose: it is asked again as long as the joiner lives, and
/// meanwhile a dead joiner can be noticed.
pub fn timeout_seconds(kind: StepKind) -> u32 {
    match kind {
        StepKind::Preflight => 90,
        StepKind::Install => 1_800,
        StepKind::CreateAuthority => 60,
        StepKind::Found => 480,
        // A control plane's images come from their registry: 200 MB at a few Mbit/s.
        StepKind::Prepare => 900,
        StepKind::AddMember => 20,
        StepKind::StartMember => 60,
        StepKind::PromoteMember => 5,
        StepKind::RemoveMember => 20,
        StepKind::Finish => 480,
        StepKind::JoinWorker => 480,
        StepKind::ConfigureBalancer => 60,
        StepKind::ApplyManifests => MANIFEST_WAIT_SECONDS + 60,
        StepKind::UploadConfig => 120,
        StepKind::ConfigureNode => 60,
        StepKind::DeleteNode => 60,
        StepKind::Reset => 300,
        // The API server takes up a new pair within a minute at the latest.
        StepKind::SetNames => 150,
        StepKind::Probe => 60,
        // Signatures of bootstrap tokens are made anew by the controller manager.
        StepKind::SetObjects => 120,
        StepKind::SetCarriers => 120,
        StepKind::RestartProxies => 180,
        StepKind::Renew => 300,
        StepKind::ApproveServing => 30,
        // Two writes for each of a node's pods. One that is late is decided anew.
        StepKind::TaintNode => 60,
        StepKind::UntaintNode => 20,
        // kubectl's own limit ends first, and what it has begun is undone.
        StepKind::Drain => DRAIN_SECONDS + 30,
        // A pod's grace period, and the time that the kubelet takes to notice.
        StepKind::StopServing => 120,
        // Three rounds of grace periods at most, and a service of systemd's beside.
        StepKind::StopNode => 300,
        // Its own limit ends first: five minutes at most, for each of three questions of one second as a rule.
        StepKind::CheckStorage => 330,
        // Two minutes at most, and what a kubelet or an etcd takes to serve again.
        StepKind::TakeDown => 420,
        // As long as that, and some seconds before and after.
        StepKind::Measure => 480,
        // A kubelet comes up within kubeadm's own limit, if at all.
        StepKind::StartNode => 300,
        // Some holds of a second each.
        StepKind::HandOver => 20,
        // The largest database is copied at 20 MiB/s, and etcd reads it.
        StepKind::Recover => 900,
    }
}

impl Ground<'_> {
    pub fn order(&self, on: &str, seconds: u32, action: Action) -> Order {
        let mut cluster = self.record.spec.cluster.clone();
        cluster.id = self.record.id.clone();
        Order {
            id: (self.ids)().to_string(),
            operation: self.operation.to_owned(),
            generation: self.record.revision,
            epoch: self.epoch,
            timeout_seconds: seconds,
            cluster: Some(cluster),
            node: self.record.spec.node(on).map(|node| node.config.clone()),
            action: Some(action),
        }
    }

    fn target(&self) -> Address {
        match &self.record.rotation {
            Some(rotation) => rotation.target.clone(),
            None => wants::address(self.record.spec.cluster.endpoint.as_ref()),
        }
    }

    fn other(&self) -> Option<&Address> {
        self.record.rotation.as_ref()?.other.as_ref()
    }

    /// None: the node is not in the file any more.
    pub fn side(&self, step: &SideStep) -> Option<Action> {
        let spec = &self.record.spec;
        let name = |node: &NodeName| node.0.clone();
        let digest = |node: &NodeName| wants::once(self.record, node);
        let intent = self.intent;
        Some(match step {
            SideStep::Preflight { node } => {
                self.preflight(spec.node(&node.0)?, &intent.node(node)?.wants.preflight.0)
            }
            SideStep::Install { node, images_only } => {
                self.install(spec.node(&node.0)?, &intent.node(node)?.wants, *images_only)
            }
            SideStep::ConfigureBalancer { node, members } => {
                Action::ConfigureLoadBalancer(balancer::action(self.record, &node.0, members))
            }
            SideStep::CreateAuthority { node } => Action::CreateAuthority(CreateAuthority {
                digest: digest(node),
            }),
            SideStep::Prepare { node, .. } => Action::PrepareMember(PrepareMember {
                digest: wants::prepared(self.record, node),
            }),
            SideStep::Finish { node } => Action::FinishMember(FinishMember {
                digest: digest(node),
            }),
            SideStep::JoinWorker { node, .. } => Action::JoinWorker(JoinWorker {
                digest: digest(node),
            }),
            SideStep::ApplyManifests { .. } => Action::ApplyManifests(ApplyManifests {
                digest: intent.manifests.clone()?.0,
                manifests: spec.manifests.clone(),
                wait_seconds: MANIFEST_WAIT_SECONDS,
                nodes: intent
                    .nodes
                    .iter()
                    .filter(|it| it.member || it.worker)
                    .count() as u32,
            }),
            SideStep::UploadConfig { .. } => Action::UploadConfig(UploadConfig {
                previous_documents: self.record.uploaded_documents.clone()?,
            }),
            SideStep::ConfigureNode { node, .. } => Action::ConfigureNode(ConfigureNode {
                digest: intent
                    .node(node)?
                    .wants
                    .configure
                    .clone()
                    .unwrap_or_default()
                    .0,
                target: Some(spec.node(&node.0)?.config.clone()),
            }),
            SideStep::DeleteNode {
                node, unwritten, ..
            } => Action::DeleteNode(DeleteNode {
                name: name(node),
                unwritten_only: *unwritten,
            }),
            SideStep::Reset { node } => {
                let leaves = intent.is_leaving(node);
                let forgotten = intent.shutdown.is_some();
                let reason = match (forgotten, leaves) {
                    (true, _) => "the cluster is given up",
                    (false, true) => "it leaves the cluster",
                    (false, false) => "its join was given up",
                };
                let balances = spec.node(&node.0)?.config.load_balancer;
                Action::Reset(Reset {
                    reason: reason.into(),
                    load_balancer: balances && (leaves || forgotten),
                })
            }
            SideStep::TaintNode { node, .. } => Action::TaintNode(TaintNode {
                name: name(node),
                lease_unix_us: self.facts?.node(node).life.lease.known()?.renewed_us,
            }),
            SideStep::UntaintNode { node, .. } => {
                Action::UntaintNode(UntaintNode { name: name(node) })
            }
            SideStep::Drain { node, .. } => Action::DrainNode(DrainNode {
                name: name(node),
                within_seconds: DRAIN_SECONDS,
            }),
            SideStep::HandOver { leader, heir, .. } => Action::HandOver(HandOver {
                leader: *leader,
                heir: *heir,
            }),
            SideStep::StopServing { .. } => match &self.record.recovery {
                None => Action::StopServing(StopServing {
                    reason: "it leaves the cluster".into(),
                    for_good: false,
                }),
                Some(recovery) => Action::StopServing(StopServing {
                    reason: format!("the cluster is recovered from {}", recovery.node),
                    for_good: true,
                }),
            },
            SideStep::StopNode { .. } => Action::StopNode(StopNode {
                reason: "the cluster is to stand still".into(),
            }),
            SideStep::StartNode { .. } => Action::StartNode(StartNode {}),
            SideStep::Measure { .. } => drill::measure(self.record)?,
            SideStep::TakeDown { .. } => drill::take_down(self.record)?,
            SideStep::CheckStorage { node, .. } => {
                Action::CheckStorage(storage::action(spec.storage.as_ref()?, &node.0))
            }
            SideStep::SetNames { .. } => Action::SetServingNames(SetServingNames {
                names: intent.endpoint.wanted_names().into_iter().collect(),
                drop: intent.endpoint.unwanted_names().into_iter().collect(),
            }),
            SideStep::Probe { node } => Action::ProbeEndpoint(ProbeEndpoint {
                endpoint: Some(wants::endpoint(&self.target())),
                servers: if spec.node(&node.0)?.config.member {
                    let there = |facts| behind_target(facts, intent);
                    self.facts.map(there).unwrap_or_default()
                } else {
                    Vec::new()
                },
                names_pending: false,
            }),
            SideStep::SetObjects { .. } => Action::SetClusterEndpoint(SetClusterEndpoint {
                endpoint: spec.cluster.endpoint.clone(),
                names: intent.endpoint.wanted_names().into_iter().collect(),
                drop: intent.endpoint.unwanted_names().into_iter().collect(),
            }),
            SideStep::SetCarriers { .. } => Action::SetNodeEndpoint(SetNodeEndpoint {
                endpoint: spec.cluster.endpoint.clone(),
                from: self.other().map(wants::endpoint),
            }),
            SideStep::RestartProxies { nodes, .. } => {
                let strays = &self.facts?.stray_proxies;
                Action::RestartKubeProxy(RestartKubeProxy {
                    endpoint: spec.cluster.endpoint.clone(),
                    nodes: nodes.iter().map(name).collect(),
                    strays: nodes.intersection(strays).map(name).collect(),
                })
            }
            SideStep::ApproveServing { .. } => Action::ApproveServing(ApproveServing {
                nodes: spec.nodes.iter().map(|node| node.config.clone()).collect(),
            }),
            SideStep::Renew { node } => Action::RenewCertificates(RenewCertificates {
                not_before_unix: intent.endpoint.renewal.as_ref()?.since_unix,
                without_quorum: presence::lacks_quorum(self.facts?, intent, node),
            }),
        })
    }

    pub fn membership(
        &self,
        step: &MembershipStep,
        members: &[quorate_planner::facts::Member],
    ) -> Action {
        match step {
            MembershipStep::Found { node } => Action::Init(Init {
                until_etcd: true,
                digest: wants::once(self.record, node),
            }),
            MembershipStep::Add {
                node,
                peer_url,
                expected_voters,
                ..
            } => Action::AddMember(AddMember {
                name: node.0.clone(),
                peer_url: peer_url.clone(),
                expected_voters: expected_voters.clone(),
            }),
            MembershipStep::Start { node, member } => Action::StartMember(StartMember {
                member_id: *member,
                initial_cluster: joiner::initial_cluster(node, *member, members),
            }),
            MembershipStep::Promote {
                member, peer_url, ..
            } => Action::PromoteMember(PromoteMember {
                member_id: *member,
                peer_url: peer_url.clone(),
            }),
            MembershipStep::Recover { .. } => {
                let recovery = self.record.recovery.as_ref();
                Action::RecoverMember(RecoverMember {
                    recovery: recovery.map(|it| it.id.clone()).unwrap_or_default(),
                    snapshot: recovery
                        .and_then(|it| it.snapshot.clone())
                        .unwrap_or_default(),
                })
            }
            MembershipStep::Remove {
                member,
                peer_url,
                unstarted,
                voter,
                ..
            } => Action::RemoveMember(RemoveMember {
                member_id: *member,
                peer_url: peer_url.clone(),
                learner_only: voter.is_none(),
                expected_voters: voter
                    .as_ref()
                    .map(|it| it.expected_voters.clone())
                    .unwrap_or_default(),
                dead: voter.as_ref().is_some_and(|it| it.dead),
                unstarted_only: *unstarted,
            }),
        }
    }
}
