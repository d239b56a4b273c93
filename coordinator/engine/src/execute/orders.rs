//! Builds the order for each step. This is the only place that converts planner types to outgoing wire types.

pub mod drill;
mod external_etcd;
mod initial_cluster;
pub mod keys;
mod machine;
pub mod ports;
pub mod sealed;
pub mod services;
pub mod storage;
pub mod update;
pub mod volumes;

use crate::observe::View;
use crate::observe::endpoint::servers_behind_target;
use crate::shared::Shared;
use quorate_spec::kubelet_names;
use quorate_state::{ClusterRecord, OrderRecord, desired, load_balancer};

use quorate_planner::controllers::virtual_ip;
use quorate_planner::model::{
    Address, DRAIN_SECONDS, DesiredState, EVICTED_READY_SECONDS, Facts, JOB_OVERTIME_SECONDS,
    MANIFEST_WAIT_SECONDS, Maintenance, MembershipStep, NodeName, Step, StepKind,
};
use quorate_planner::operations::renewal;
use quorate_proto::kubeadm::{SHUTDOWN_DELAY_SECONDS, node_endpoint};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;

/// The time that a forced drain gets after its timeout, for the deleted pods to terminate.
const FORCED_DRAIN_SECONDS: u32 = 120;
/// Enough to restore the largest database, 8 GiB, at 10 MiB/s.
pub const RESTORE_SECONDS: u32 = 840;

/// Builds the orders of one round.
pub struct OrderBuilder<'a> {
    shared: &'a Shared,
    view: &'a View,
    record: &'a ClusterRecord,
    desired: &'a DesiredState,
    facts: &'a Facts,
}

/// Why a snapshot is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// It is one of those that `snapshots.keep` counts.
    History,
    /// It joins the history only if a snapshot is due there. Otherwise it stays until the next one.
    RestorePoint,
}

pub fn take_snapshot(record: &ClusterRecord, snapshot: String, purpose: Purpose) -> Action {
    let pinned = record.update.snapshot.as_ref();
    let interim_seconds = match purpose {
        Purpose::History => 0,
        Purpose::RestorePoint => record.spec.snapshots.every_seconds.unwrap_or(u32::MAX),
    };
    Action::TakeSnapshot(TakeSnapshot {
        snapshot,
        keep: record.spec.snapshots.keep,
        pinned: pinned.map(|it| it.1.clone()).unwrap_or_default(),
        interim_seconds,
    })
}

/// Builds an order that belongs to no operation and is not stored. Send it with [`Shared::query`].
pub fn standalone(
    shared: &Shared,
    record: &ClusterRecord,
    on: &str,
    seconds: u32,
    action: Action,
) -> Order {
    let mut cluster = record.spec.cluster.clone();
    cluster.id = record.id.clone();
    cluster.out_of_service = record.out_of_service.keys().cloned().collect();
    cluster.external_balancer = record.has_external_balancer();
    cluster.hardening = record.spec.documents.hardening();
    cluster.restore = record.restore.clone().unwrap_or_default();
    let mut node = record.spec.node(on).map(|node| node.config.clone());
    if let Some(node) = &mut node {
        external_etcd::adapt(&record.spec, &mut cluster, node);
    }
    Order {
        generation: record.revision,
        cluster: Some(cluster),
        node,
        ..shared.order(seconds, action)
    }
}

impl<'a> OrderBuilder<'a> {
    pub fn new(shared: &'a Shared, view: &'a View) -> Self {
        OrderBuilder {
            shared,
            view,
            record: &view.record,
            desired: &view.desired,
            facts: &view.facts,
        }
    }

    /// Returns `None` if the step's node is no longer in the cluster file.
    pub fn for_step(&self, step: &Step) -> Option<OrderRecord> {
        Some(self.stored(step.kind(), step.nodes(), self.step_action(step)?))
    }

    pub fn membership(&self, step: &MembershipStep) -> OrderRecord {
        self.stored(step.kind(), step.nodes(), self.membership_action(step))
    }

    /// Builds an order of the running operation.
    pub fn order(&self, on: &str, seconds: u32, action: Action) -> Order {
        let operation = self.view.operation.as_ref();
        let mut order = Order {
            operation: operation.map(|it| it.id.clone()).unwrap_or_default(),
            ..standalone(self.shared, self.record, on, seconds, action)
        };
        external_etcd::use_voters(self.view, &mut order);
        order
    }

    fn stored(
        &self,
        step: StepKind,
        (on, subject): (&NodeName, &NodeName),
        action: Action,
    ) -> OrderRecord {
        let mut seconds = step.properties().timeout_seconds;
        if let Action::DrainNode(drain) = &action {
            seconds += drain.within_seconds + u32::from(drain.force) * FORCED_DRAIN_SECONDS;
            seconds = seconds + drain.ready_seconds - DRAIN_SECONDS;
        }
        if step.properties().disrupts_control_plane
            && self.record.has_external_balancer()
            && self.desired.node(on).is_some_and(|node| node.control_plane)
        {
            // The shutdown delay, and twice as long for the load balancer before it. Only the agent knows the running server's delay.
            seconds += 3 * SHUTDOWN_DELAY_SECONDS.end();
        }
        if step == StepKind::Bootstrap && self.record.restore.is_some() {
            seconds += RESTORE_SECONDS;
        }
        if let Action::ApplyManifests(addons) = &action {
            // Each stage has its own wait, and Helm waits for a chart's hooks before that.
            let waits = addons
                .manifests
                .iter()
                .map(|it| u32::from(it.wait) + u32::from(it.chart.is_some()));
            seconds += waits.sum::<u32>() * addons.wait_seconds;
            if addons.manifests.iter().any(|addon| addon.chart.is_some()) {
                seconds += JOB_OVERTIME_SECONDS;
            }
        }
        let mut order = self.order(&on.0, seconds, action);
        sealed::withhold(self.record, &mut order);
        OrderRecord {
            order,
            step,
            on: on.0.clone(),
            subject: subject.0.clone(),
            sent_ms: self.view.now.0,
        }
    }

    fn target(&self) -> Address {
        match self.record.active.endpoint_rotation() {
            Some(rotation) => rotation.target.clone(),
            None => desired::address(self.record.spec.cluster.endpoint.as_ref()),
        }
    }

    /// The address that the nodes are leaving, unless it keeps working.
    fn previous_address(&self) -> Option<Address> {
        match self.record.active.endpoint_rotation() {
            Some(rotation) => rotation.previous.clone(),
            None => (!self.desired.node_local).then(Address::local_proxy),
        }
    }

    fn maintains(&self, action: Maintenance) -> bool {
        let maintenance = self.record.active.maintenance();
        maintenance.is_some_and(|it| it.action == action)
    }

    fn addons(&self, via: &NodeName, digest: String, put_back: Option<PutBack>) -> Option<Action> {
        let spec = &self.record.spec;
        let nodes = self.desired.nodes.iter();
        Some(Action::ApplyManifests(ApplyManifests {
            digest,
            manifests: spec.manifests_to_apply(self.record.pod_network_sources.as_ref()),
            helm: self.helm(spec.node(&via.0)?),
            wait_seconds: spec
                .manifests
                .iter()
                .flat_map(|addon| &addon.chart)
                .map(|chart| chart.timeout_seconds)
                .fold(MANIFEST_WAIT_SECONDS, u32::max),
            withheld: String::new(),
            nodes: nodes.filter(|node| node.runs_workloads()).count() as u32,
            put_back,
        }))
    }

    fn step_action(&self, step: &Step) -> Option<Action> {
        let spec = &self.record.spec;
        let name = |node: &NodeName| node.0.clone();
        let digest = |node: &NodeName| desired::once_marker(self.record, node);
        let desired = self.desired;
        Some(match step {
            Step::Preflight { node } => self.preflight(
                spec.node(&node.0)?,
                &desired.node(node)?.markers.preflight.0,
            ),
            Step::Install { node, images_only } => self.install(
                spec.node(&node.0)?,
                &desired.node(node)?.markers,
                *images_only,
            ),
            Step::ConfigureBalancer { node, members } => {
                Action::ConfigureLoadBalancer(load_balancer::action(self.record, &node.0, members))
            }
            Step::PublishServices { node, members } => self.publish_services(node, members),
            Step::UpdateServices { updates, .. } => services::update(updates),
            Step::FitTraefik { .. } => {
                let sources = self.record.pod_network_sources.as_ref();
                let patch = spec.traefik_layout(sources)?.patch().to_string();
                Action::FitTraefik(FitTraefik { patch })
            }
            Step::WriteCertificate { namespaces, .. } => {
                let namespaces = namespaces.clone();
                Action::WriteCertificate(WriteCertificate { namespaces })
            }
            Step::RemoveBalancer { .. } => {
                Action::ConfigureLoadBalancer(ConfigureLoadBalancer::default())
            }
            Step::AddPackages { node } => {
                self.add_packages(spec.node(&node.0)?, &desired.node(node)?.markers)
            }
            Step::ConfigureLocalProxy { members, .. } => {
                let order = members
                    .as_ref()
                    .map(|it| load_balancer::local_proxy(spec, it));
                Action::ConfigureLocalProxy(order.unwrap_or_default())
            }
            Step::ProbeVirtualIp { .. } => {
                let holders = virtual_ip::holders(self.facts, desired);
                Action::ProbeVirtualIp(ProbeVirtualIp {
                    endpoint: Some(Endpoint::new(
                        spec.virtual_ip.clone()?,
                        desired.endpoint.address.port.into(),
                    )),
                    holders: holders.iter().map(|it| name(&it.name)).collect(),
                })
            }
            Step::PlaceDns { .. } | Step::SpreadDns { .. } => Action::SpreadDns(SpreadDns {}),
            Step::Adopt { node } => self.adopt(node)?,
            Step::WriteFiles { node } => Action::WriteFiles(self.files(node)?),
            Step::PrepareUpdate { node } => self.prepare_update(node)?,
            Step::TakeSnapshot { .. } => take_snapshot(
                self.record,
                self.shared.new_id().to_string(),
                Purpose::History,
            ),
            Step::UpdateEtcd { .. } => self.update_etcd()?,
            Step::UpdateControlPlane { node } => self.update_control_plane(node)?,
            Step::UpdateCluster { .. } => self.update_cluster(),
            Step::UpdateNode { node } => self.update_node(node)?,
            Step::CreateCa { node } => Action::CreateCa(CreateCa {
                digest: digest(node),
            }),
            Step::Prepare { node, .. } => Action::PrepareMember(PrepareMember {
                digest: desired::prepare_marker(self.record, node),
            }),
            Step::Finish { node } => Action::FinishMember(FinishMember {
                digest: digest(node),
            }),
            Step::JoinWorker { node, .. } => Action::JoinWorker(JoinWorker {
                digest: digest(node),
            }),
            Step::ApplyManifests { via } => self.addons(via, desired.manifests.clone()?.0, None)?,
            Step::UploadConfig { .. } => Action::UploadConfig(UploadConfig {
                previous_documents: self.record.uploaded_documents.clone()?,
            }),
            Step::ConfigureNode { node, .. } => {
                let digest = desired.node(node)?.markers.configure.clone();
                Action::ConfigureNode(ConfigureNode {
                    digest: digest.unwrap_or_default().0,
                    target: Some(spec.node(&node.0)?.config.clone()),
                })
            }
            Step::DeleteNode {
                node,
                only_if_unused,
                ..
            } => Action::DeleteNode(DeleteNode {
                name: name(node),
                unwritten_only: *only_if_unused,
            }),
            Step::Reset { node } => {
                let leaves = desired.is_being_removed(node);
                let forgotten = desired.shutdown().is_some();
                let reason = match (forgotten, leaves) {
                    (true, _) => "the cluster is being forgotten",
                    (false, true) => "the node is being removed",
                    (false, false) => "its join was abandoned",
                };
                let balances = spec.node(&node.0)?.config.load_balancer;
                Action::Reset(Reset {
                    registries: spec.access.logins(),
                    reason: reason.into(),
                    load_balancer: balances && (leaves || forgotten),
                    is_forgotten: forgotten,
                    volume_roots: (desired.shutdown())
                        .map(|shutdown| shutdown.volume_roots.clone())
                        .unwrap_or_default(),
                })
            }
            Step::TaintNode { node, .. } => Action::TaintNode(TaintNode {
                name: name(node),
                lease_unix_us: self.facts.node(node).liveness.lease.known()?.renewed_us,
            }),
            Step::UntaintNode { node, .. } => Action::UntaintNode(UntaintNode { name: name(node) }),
            Step::Drain { node, .. } => Action::DrainNode(DrainNode {
                name: name(node),
                within_seconds: self.drain_limits(node).0,
                temporary: !desired.is_being_removed(node),
                force: self.drain_limits(node).1,
                requested: self.maintains(Maintenance::Drain),
                ready_seconds: match desired.is_being_removed(node)
                    || self.maintains(Maintenance::Drain)
                {
                    true => 0,
                    false => EVICTED_READY_SECONDS,
                },
                before_unix: match self.record.active.key_rotation() {
                    Some(rotation) => keys::pods_before(rotation)?,
                    None => 0,
                },
            }),
            Step::Uncordon { node, .. } => Action::UncordonNode(UncordonNode {
                name: name(node),
                only_temporary: !self.maintains(Maintenance::Uncordon),
                after_removal: self.record.update.cordons.unremoved.contains(&node.0),
            }),
            Step::Reboot { node } => {
                let maintained = self.record.active.maintenance()?.node(node)?;
                let boot_id = maintained.boot_id.clone();
                Action::Reboot(Reboot { boot_id })
            }
            Step::DownloadPatches { .. } | Step::InstallPatches { .. } => {
                let download_only = step.kind() == StepKind::DownloadPatches;
                Action::PatchNode(PatchNode { download_only })
            }
            Step::Repair { node, signer } => {
                let repair = self.record.active.repair();
                if let Some(due) = repair
                    .and_then(|repair| repair.due_put_back())
                    .filter(|_| signer.is_none())
                {
                    let nodes = due
                        .nodes
                        .iter()
                        .filter_map(|name| Some(spec.node(&name.0)?.config.clone()));
                    let put_back = PutBack {
                        objects: due.objects.clone(),
                        nodes: nodes.collect(),
                    };
                    return self.addons(node, String::new(), Some(put_back));
                }
                let part = repair.and_then(|repair| repair.parts.first());
                // Only a kubelet's renewal has a signer. It also runs beside other operations, and needs no findings.
                let (repair, checks) = match signer {
                    Some(_) => (RepairKind::RenewKubeletCertificates, Vec::new()),
                    None => (part?.repair.kind(), part?.nodes.get(node)?.clone()),
                };
                Action::Repair(Repair {
                    kind: repair.to_string(),
                    checks,
                })
            }
            Step::DiscardMember { node } => Action::DiscardMember(DiscardMember {
                digest: desired::prepare_marker(self.record, node),
            }),
            Step::TransferLeadership {
                leader, transferee, ..
            } => Action::TransferLeadership(TransferLeadership {
                leader: *leader,
                transferee: *transferee,
            }),
            Step::StopServing { .. } => match self.record.active.recovery() {
                None => Action::StopServing(StopServing {
                    reason: "the node is being removed".into(),
                    for_good: false,
                }),
                Some(recovery) => Action::StopServing(StopServing {
                    reason: format!("the cluster is recovered from {}", recovery.node),
                    for_good: true,
                }),
            },
            Step::StopNode { .. } => Action::StopNode(StopNode {
                reason: "the cluster is being stopped".into(),
            }),
            Step::SetEtcdServers { .. } => Action::SetEtcdServers(SetEtcdServers {}),
            Step::StartNode { .. } => Action::StartNode(StartNode {}),
            Step::Measure { .. } => drill::measure(self.record, self.record.active.drill()?)?,
            Step::TakeDown { .. } => drill::take_down(self.record.active.drill()?),
            Step::CheckStorage { node, purpose, .. } => {
                Action::CheckStorage(storage::action(spec.storage.as_ref()?, &node.0, *purpose))
            }
            Step::TidyCeph { .. } => Action::TidyCeph(TidyCeph {
                rook_namespace: spec.storage.as_ref()?.rook_namespace()?.to_owned(),
                only_noout: self.view.operation.is_some() || desired.shutdown().is_some(),
            }),
            Step::TendDirectories { changes, .. } => volumes::change_directories(changes),
            Step::TendClaims { changes, .. } => volumes::change_claims(changes),
            Step::HoldVolumes { claims, .. } => volumes::hold(claims),
            Step::ReleaseVolumes { releases, .. } => volumes::release(releases),
            Step::CarryVolume { from, to, .. } => volumes::carry(from, to),
            Step::CopyVolumes { copies, .. } => volumes::copy(spec, copies),
            Step::SetSans { .. } => Action::SetServingNames(SetServingNames {
                names: desired.required_sans().into_iter().collect(),
                drop: desired.forbidden_sans().into_iter().collect(),
            }),
            Step::Probe { node } => Action::ProbeEndpoint(ProbeEndpoint {
                endpoint: Some(desired::endpoint(&self.target())),
                servers: if spec.node(&node.0)?.config.member || self.facts.probe_was_blind {
                    servers_behind_target(self.facts, desired)
                } else {
                    Vec::new()
                },
                names_pending: false,
            }),
            Step::UpdateEndpointObjects { .. } => Action::SetClusterEndpoint(SetClusterEndpoint {
                endpoint: node_endpoint(&spec.cluster),
                names: desired.required_sans().into_iter().collect(),
                drop: desired.forbidden_sans().into_iter().collect(),
            }),
            Step::UpdateKubeconfigs { .. } => Action::SetNodeEndpoint(SetNodeEndpoint {
                endpoint: node_endpoint(&spec.cluster),
                from: self.previous_address().as_ref().map(desired::endpoint),
            }),
            Step::RestartProxies { nodes, .. } => {
                let stale_nodes = &self.facts.stale_proxies;
                Action::RestartKubeProxy(RestartKubeProxy {
                    endpoint: node_endpoint(&spec.cluster),
                    nodes: nodes.iter().map(name).collect(),
                    stale_nodes: nodes.intersection(stale_nodes).map(name).collect(),
                })
            }
            Step::RotateKeys { part, node, .. } => keys::action(
                self.record.active.key_rotation()?,
                *part,
                desired.node(node)?,
            )?,
            Step::ApproveServing { .. } => Action::ApproveServing(kubelet_names::approval(spec)),
            Step::Renew { node } => Action::RenewCertificates(RenewCertificates {
                not_before_unix: desired
                    .renewal()
                    .map_or(self.view.now.unix(), |renewal| renewal.since_unix),
                without_quorum: renewal::lacks_quorum(self.facts, desired, node),
            }),
        })
    }

    fn membership_action(&self, step: &MembershipStep) -> Action {
        match step {
            MembershipStep::Bootstrap { node } => Action::Init(Init {
                until_etcd: true,
                digest: desired::once_marker(self.record, node),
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
                initial_cluster: initial_cluster::initial_cluster(
                    node,
                    *member,
                    self.facts.members(),
                ),
            }),
            MembershipStep::Promote {
                member, peer_url, ..
            } => Action::PromoteMember(PromoteMember {
                member_id: *member,
                peer_url: peer_url.clone(),
            }),
            MembershipStep::Recover { .. } => {
                let recovery = self.record.active.recovery();
                Action::RecoverMember(RecoverMember {
                    recovery: recovery.map(|it| it.id.clone()).unwrap_or_default(),
                    snapshot: recovery
                        .and_then(|it| it.snapshot.clone())
                        .unwrap_or_default(),
                    previous_address: recovery
                        .and_then(|it| it.previous_address.clone())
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
