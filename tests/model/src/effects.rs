//! The atomic changes that orders consist of, and the preconditions that they check.

use crate::keys::KeyEffect;
use crate::kubernetes::{Api, Component, StaticPod, cluster_names, host_port};
use crate::node::{EtcdConfig, Start};
use crate::volumes::{ClaimEffect, DiskEffect};
use crate::{Execution, Model, Node, Randomness};
use quorate_proto::kubeadm::node_endpoint;
use quorate_proto::repair::KUBELET_CERTIFICATE;
use quorate_proto::v1::*;

/// The content of every key and token, so that a test can search for leaks.
pub const JOIN_SECRET: &str = "s3cr3t-join-material";
/// The address of the `kubernetes` Service, which agents never drop from a certificate.
const SERVICE_ADDRESS: &str = "10.96.0.1";

#[derive(Clone, Copy, Debug)]
pub enum Effect<'a> {
    /// Sets a completion marker.
    Mark(fn(&mut Markers) -> &mut String, &'a str),
    ClearMarkers,
    /// Records that the node belongs to the order's cluster, unless it belongs to another one.
    Claim,
    RequireClaim,
    /// Ends the order with this code and text.
    Fail(Code, &'static str),
    Discover(&'a Discover),
    Adopt(&'a Adopt),

    CreateCa,
    RequireCa,
    ExportMaterial(&'a ExportJoinMaterial),
    RequireMaterial,
    IssueCertificates,
    RenewCertificates,
    DeleteCertificates,
    SetServingNames(&'a SetServingNames),
    SignClient,
    Keys(KeyEffect<'a>),
    Probe(&'a ProbeEndpoint),

    /// Writes etcd's configuration and starts it.
    ConfigureEtcd(Start, &'a [MemberAddress]),
    InstallEtcd,
    SetEtcdImage(&'a str),
    EnableEtcd,
    StopEtcd,
    DisableEtcd,
    RequireQuorumOfOthers,
    TransferLeadership,
    RequireData,
    DeleteData,
    SaveSnapshot(&'a str),
    RestoreSnapshot(&'a str),
    BeginRecovery(&'a RecoverMember),
    EndRecovery,

    ConfigureBalancer(&'a ConfigureLoadBalancer),
    ConfigureLocalProxy(&'a ConfigureLoadBalancer),
    ProbeVirtualIp(&'a ProbeVirtualIp),
    SpreadDns,
    UpdateServices(&'a UpdateServices),
    RunBalancer(bool),
    RemoveBalancer,
    BeginDrill(&'a str),
    RunPart(DrillPart, bool),
    /// Removes etcd's service, the kubelet and the static pods.
    RemoveServices,

    /// Writes the kubeconfigs and the kubelet's configuration, and starts it.
    StartKubelet,
    RunKubelet(bool),
    /// Restarts the kubelet with the order's version and configuration.
    UpdateKubelet,
    /// Takes the content of the files from the order's sealed part.
    WriteFiles(Option<&'a WriteFiles>),
    SetNodeEndpoint(&'a SetNodeEndpoint),
    WriteManifests(&'a [StaticPod]),
    MoveManifestsAside(&'a [StaticPod]),
    RestoreManifests(&'a [StaticPod]),

    RequireApi,
    /// With external etcd: marks the node as the first control plane if its join material lacks the Kubernetes keys.
    MarkIfFirst(&'a str),
    WriteEtcdServers,
    /// Sets or clears the marker of the API server's external etcd members.
    MarkEtcdServers(bool),
    CreateObjectsIfFirst,
    CreateObjects,
    /// Uploads the configuration on the bootstrap node only.
    UploadInitialConfig,
    UploadConfig,
    SetClusterEndpoint(&'a SetClusterEndpoint),
    RestartKubeProxy(&'a RestartKubeProxy),
    ApproveServing(&'a ApproveServing),
    RegisterNode,
    ConfigureNode(&'a ConfigureNode),
    DeleteNode(&'a DeleteNode),
    Cordon(&'a str),
    Uncordon(&'a str),
    /// Ends this boot. The node's services are back at once.
    Reboot(&'a str),
    EvictPods(&'a str),
    ForgetEvicted,
    PostponeDrain,
    Taint(&'a TaintNode),
    ForceDeletePods(&'a str),
    Untaint(&'a str),
    Check,
    StartPods(&'a [String]),
    ProbeFromPod,
    MendFindings(&'a Repair),
    ListDeleted,
    CreateDeleted(&'a PutBack),
    Defragment,
    RequestKubeletCertificate,
    RenewKubeletCertificate,
    /// Deletes the data and the configuration of a member that has been removed.
    DiscardData,
    Patch(&'a PatchNode),

    Claims(ClaimEffect<'a>),
    Disk(DiskEffect<'a>),
    /// The kubelets end the pods of claims that are terminating.
    EndPods,
}

pub(crate) fn require(condition: bool, code: &str, what: &str) -> Result<(), Problem> {
    (condition.then_some(())).ok_or_else(|| Problem::unlisted(code, what))
}

impl<X> Model<X> {
    /// Applies one effect of an order to the node that runs it. A problem ends the order.
    pub fn apply(
        &mut self,
        run: &mut Execution<'_>,
        effect: Effect<'_>,
        random: &mut impl Randomness,
    ) -> Result<(), Problem> {
        let name = run.node;
        let cluster = &run.cluster;
        let now_ms = self.now_ms;
        let now_unix = self.now_unix();
        let node = self.nodes.get_mut(name).ok_or_else(|| run.unknown_node())?;
        let api = &mut self.kubernetes;
        let component = |config| Component {
            version: cluster.version.clone(),
            config,
            enabled: true,
        };
        let config = || cluster.kubeadm_documents.concat();
        match effect {
            Effect::Mark(marker, digest) => digest.clone_into(marker(&mut node.markers)),
            Effect::ClearMarkers => {
                let old = std::mem::take(&mut node.markers);
                node.markers.preflight = old.preflight;
                node.markers.install = old.install;
                node.markers.load_balancer = old.load_balancer;
                node.markers.packages = old.packages;
            }
            Effect::Claim => {
                let owner = &mut node.markers.cluster_id;
                let is_free = owner.is_empty() || *owner == cluster.id;
                require(is_free, "node-occupied", "the node is in another cluster")?;
                owner.clone_from(&cluster.id);
            }
            Effect::RequireClaim => {
                let is_ours = node.markers.cluster_id == cluster.id;
                require(is_ours, "not-prepared", "an earlier step is missing")?;
            }
            Effect::Fail(code, what) => return Err(Problem::new(code, what)),
            Effect::Discover(Discover { cluster: true }) => {
                run.result.discovered_cluster = self.discover_cluster(name);
            }
            Effect::Discover(_) => run.result.discovered_node = node.discover(),
            Effect::Adopt(order) => node.adopt(order, &cluster.id),

            Effect::CreateCa => node.has_ca = true,
            Effect::RequireCa => require(node.has_ca, "no-authority", "the node has no CA")?,
            Effect::ExportMaterial(order) => {
                let mut material = join_material(order);
                if order.member && cluster.distribution() == Distribution::Kubeadm {
                    material.files.insert("sa.key".to_owned(), Vec::new());
                }
                if order.member {
                    node.keys.server.export(&mut material);
                }
                run.exported = Some(material);
            }
            Effect::MarkIfFirst(digest) => {
                if run.sealed("sa.key").is_none() && run.material.is_some() {
                    digest.clone_into(&mut node.markers.ca);
                }
            }
            Effect::WriteEtcdServers => node.kubeadm.etcd_servers.clone_from(&cluster.etcd_servers),
            Effect::MarkEtcdServers(true) => {
                node.markers.etcd_servers.clone_from(&cluster.etcd_servers)
            }
            Effect::MarkEtcdServers(false) => node.markers.etcd_servers.clear(),
            Effect::CreateObjectsIfFirst => {
                if !node.markers.ca.is_empty() && node.markers.finished.is_empty() {
                    *api = Api::new(cluster);
                    api.config = config();
                    api.keys.clone_from(&node.keys.server);
                    self.restore_claims(&cluster.restore);
                }
            }
            Effect::RequireMaterial => {
                let is_valid = (run.material.as_ref()).is_some_and(|it| it.token == JOIN_SECRET);
                require(is_valid, "order-malformed", "the join material is missing")?;
            }
            Effect::IssueCertificates => {
                node.issued_unix = now_unix;
                node.serving.extend(own_names(node));
                node.serving.extend(cluster_names(cluster));
            }
            Effect::RenewCertificates => node.issued_unix = now_unix,
            Effect::DeleteCertificates => {
                node.has_ca = false;
                node.keys = Default::default();
                node.serving.clear();
            }
            Effect::SetServingNames(order) => {
                let stays = |it: &String| !order.drop.contains(it) || it == SERVICE_ADDRESS;
                node.serving.retain(stays);
                node.serving.extend(own_names(node));
                node.serving.extend(order.names.iter().cloned());
                node.kubeadm.serial += u64::from(node.kubeadm.kubelet.is_some());
            }
            Effect::SignClient => {
                run.result.client_certificate_pem = "simulated".to_owned();
                let ca = match cluster.distribution() == Distribution::Kubeadm {
                    true => ClusterKey::KubernetesCa,
                    false => ClusterKey::EtcdCa,
                };
                node.keys
                    .server
                    .bundle(ca)
                    .clone_into(&mut run.result.ca_pem);
            }
            Effect::Keys(effect) => self.apply_to_keys(run, effect)?,
            Effect::Probe(order) => run.result.servers_seen = self.probe(order)?,

            Effect::ConfigureEtcd(start, members) => {
                let config = Some(EtcdConfig {
                    cluster: cluster.id.clone(),
                    start,
                    peer_urls: members.iter().map(|it| it.peer_url.clone()).collect(),
                });
                if node.etcd.config != config {
                    node.etcd.process = None;
                    node.etcd.config = config;
                }
                node.etcd.start(now_ms);
                self.etcd_nodes.insert(name.to_owned());
            }
            Effect::InstallEtcd => node.etcd.version.clone_from(&cluster.version),
            Effect::SetEtcdImage(image) => {
                node.etcd.pod_version = image.rsplit(':').next().unwrap_or_default().to_owned();
            }
            Effect::EnableEtcd => node.etcd.enable(now_ms),
            Effect::StopEtcd => node.etcd.stop(),
            Effect::DisableEtcd => node.etcd.disabled = true,
            Effect::RequireQuorumOfOthers => self.require_quorum_of_others(name)?,
            Effect::TransferLeadership => self.transfer_leadership(name)?,
            Effect::RequireData => {
                let has_data = node.etcd.data.is_some();
                require(has_data, "etcd-data-missing", "the data directory is empty")?;
            }
            Effect::DeleteData => node.etcd.data = None,
            Effect::SaveSnapshot(id) => {
                let info = SnapshotInfo {
                    id: id.to_owned(),
                    taken_unix_ms: i64::try_from(now_ms).unwrap_or(i64::MAX),
                    ..SnapshotInfo::default()
                };
                node.snapshots.push(info.clone());
                run.result.snapshot = Some(info);
                self.save_claims(id);
            }
            Effect::RestoreSnapshot(id) => {
                let is_here = node.snapshots.iter().any(|it| it.id == id);
                require(is_here, "etcd-data-missing", "the snapshot is missing")?;
                let peer_url = node.peer_url.clone();
                self.record_recovery(name, id);
                self.roll_claims_back(id);
                self.clusters.clear();
                let data = self.bootstrap(name, peer_url, random);
                let node = self.nodes.get_mut(name).ok_or_else(|| run.unknown_node())?;
                node.etcd.data = Some(data);
            }
            Effect::BeginRecovery(order) => {
                node.etcd.recovery.clone_from(&order.recovery);
                node.etcd.force_new_cluster = order.snapshot.is_empty();
            }
            Effect::EndRecovery => node.etcd.force_new_cluster = false,

            Effect::ConfigureBalancer(order) => {
                (node.balancer, node.balancer_config) = (Some(balancer(order)), order.clone());
                node.markers.load_balancer.clone_from(&order.digest);
            }
            Effect::ConfigureLocalProxy(order) => {
                node.local_proxy = (!order.digest.is_empty()).then(|| balancer(order));
                node.markers.local_proxy.clone_from(&order.digest);
            }
            Effect::ProbeVirtualIp(order) => {
                require(
                    order.holders.len() < 2,
                    "virtual-ip-split",
                    "several nodes hold the virtual IP",
                )?;
            }
            Effect::UpdateServices(order) => {
                for service in &mut api.services {
                    let update = order.updates.iter().find(|it| it.uid == service.uid);
                    service.status = update.map_or(service.status.take(), |it| it.status.clone());
                }
            }
            Effect::SpreadDns => api
                .dns
                .iter_mut()
                .for_each(|it| (it.spread, it.managed) = (true, true)),
            Effect::RunBalancer(running) => node.run_balancer(running),
            Effect::RemoveBalancer => {
                node.balancer = None;
                node.markers.load_balancer.clear();
            }
            Effect::BeginDrill(id) => id.clone_into(&mut node.drill),
            Effect::RunPart(part, running) => node.run_part(part, running, now_ms),
            Effect::RemoveServices => {
                (node.etcd.process, node.etcd.config) = (None, None);
                (node.etcd.stopped, node.etcd.disabled) = (false, false);
                node.kubeadm = Default::default();
                node.volumes.mounts.clear();
                node.local_proxy = None;
            }

            Effect::StartKubelet => {
                let config = if node.has_ca {
                    config()
                } else {
                    api.config.clone()
                };
                if node.kubeadm.kubelet.is_none() {
                    node.start_with_keys(&api.keys);
                }
                node.kubeadm.kubelet = Some(component(config));
                node.kubeadm.endpoint = host_port(node_endpoint(cluster).as_ref());
            }
            Effect::UpdateKubelet => {
                let asks = |config: &str| config.contains("serverTLSBootstrap");
                if asks(&config())
                    && node
                        .kubeadm
                        .kubelet
                        .as_ref()
                        .is_some_and(|it| !asks(&it.config))
                {
                    api.objects.serving_requests.push(name.to_owned());
                }
                node.kubeadm.kubelet = Some(component(config()));
                if let Some(object) = api.nodes.get_mut(name) {
                    object.node.kubelet_version.clone_from(&cluster.version);
                }
            }
            Effect::WriteFiles(None) => {}
            Effect::WriteFiles(Some(order)) => {
                for file in &order.files {
                    let missing = || Problem::unlisted("order-malformed", "a file has no content");
                    let content = run.sealed(&file.path).ok_or_else(missing)?;
                    node.files.insert(file.path.clone(), content.to_vec());
                }
                node.markers.files.clone_from(&order.digest);
            }
            Effect::RunKubelet(running) => node.kubeadm.run_kubelet(running),
            Effect::SetNodeEndpoint(it) => node.kubeadm.endpoint = host_port(it.endpoint.as_ref()),
            Effect::WriteManifests(pods) => {
                let pods = pods.iter().map(|pod| (*pod, component(config())));
                node.kubeadm.static_pods.extend(pods);
            }
            Effect::MoveManifestsAside(pods) => node.kubeadm.enable(pods, false),
            Effect::RestoreManifests(pods) => node.kubeadm.enable(pods, true),

            Effect::RequireApi => {
                let is_ready = self.api_ready(name);
                require(is_ready, "api-not-ready", "kube-apiserver is not ready")?;
            }
            Effect::CreateObjects => {
                *api = Api::new(cluster);
                api.keys.clone_from(&node.keys.server);
                self.restore_claims(&cluster.restore);
            }
            Effect::UploadInitialConfig if node.markers.init.is_empty() => {}
            Effect::UploadInitialConfig | Effect::UploadConfig => api.config = config(),
            Effect::SetClusterEndpoint(order) => api.set_endpoint(order),
            Effect::RestartKubeProxy(order) => self.restart_proxies(order),
            Effect::ApproveServing(order) => {
                let is_pending = |name: &String| order.nodes.iter().all(|it| it.name != *name);
                api.objects.serving_requests.retain(is_pending);
            }
            Effect::Check => run.result.findings = node.wear.findings(),
            Effect::StartPods(nodes) => {
                let pod = |name: &String| NetworkNode {
                    name: name.clone(),
                    ..NetworkNode::default()
                };
                run.result.network_nodes = nodes.iter().map(pod).collect();
            }
            Effect::ProbeFromPod => {
                run.result.network_probed.get_or_insert_default().from_pod = true
            }
            Effect::ListDeleted => run.result.inventory = node.wear.inventory.clone().map(Box::new),
            Effect::CreateDeleted(order) => {
                let missing = &mut node.wear.inventory.get_or_insert_default().missing;
                missing.retain(|object| {
                    !order.objects.contains(&object.name)
                        && order.nodes.iter().all(|target| target.name != object.of)
                });
            }
            Effect::MendFindings(order) => node.wear.findings.retain(|it| it.repair != order.kind),
            Effect::Defragment => (node.wear.fragmented, node.wear.full) = (false, false),
            Effect::RequestKubeletCertificate => run.result.csr_pem = "simulated".to_owned(),
            Effect::RenewKubeletCertificate => {
                let is_signed = run.sealed(KUBELET_CERTIFICATE).is_some();
                require(
                    is_signed || !node.wear.kubelet_expired,
                    "not-signed",
                    "the certificate is missing",
                )?;
                node.wear.kubelet_expired = false;
            }
            Effect::DiscardData => {
                (node.etcd.data, node.etcd.config, node.etcd.disabled) = (None, None, false);
                node.wear
                    .findings
                    .retain(|it| it.repair() != Some(RepairKind::RebuildMember));
            }
            Effect::Patch(order) => node.markers.set_patch(node.wear.patch(order, node.boots)),
            Effect::RegisterNode => api.register(node),
            Effect::ConfigureNode(order) => {
                let target = order.target.iter();
                let digests = target.map(|it| (it.name.clone(), order.digest.clone()));
                node.markers.configured_nodes.extend(digests);
            }
            Effect::DeleteNode(order) => {
                api.delete_node(order)?;
                node.markers.configured_nodes.remove(&order.name);
            }
            Effect::Reboot(boot_id) => node.boots += u32::from(node.boots.to_string() == boot_id),
            Effect::Cordon(target) => api.change(target, |object| object.node.unschedulable = true),
            Effect::Uncordon(target) => {
                api.change(target, |object| object.node.unschedulable = false)
            }
            Effect::EvictPods(target) => {
                api.evict_pods(target)?;
                api.evicted.insert(target.to_owned());
                api.storage.remove_pods(target);
                if let Some(node) = self.nodes.get_mut(target) {
                    node.volumes.mounts.clear();
                    node.kubeadm.runs_pods = false;
                }
            }
            Effect::PostponeDrain => {
                return Err(Problem::new(Code::DrainPostponed, "the drain has waited"));
            }
            Effect::ForgetEvicted => api.evicted.clear(),
            Effect::Taint(order) => api.taint(order)?,
            Effect::ForceDeletePods(target) => {
                api.change(target, |object| object.pods = 0);
                api.storage.remove_pods(target);
            }
            Effect::Untaint(target) => api.change(target, |object| object.tainted = false),

            Effect::Claims(effect) => {
                self.apply(run, Effect::RequireApi, random)?;
                let new_id = self.next_id();
                self.kubernetes.storage.apply(effect, new_id);
            }
            Effect::Disk(effect) => self.apply_to_disk(run, effect)?,
            Effect::EndPods => self.end_pods(),
        }
        Ok(())
    }

    /// Checks that each server presents the reported certificate and that it covers the endpoint. Returns the servers' names.
    fn probe(&self, order: &ProbeEndpoint) -> Result<Vec<String>, Problem> {
        let host = order.endpoint.clone().unwrap_or_default().host;
        let seen = |server: &ServingMember| {
            let is_proven = self.nodes.get(&server.name).is_some_and(|node| {
                node.fingerprint() == server.fingerprint
                    && (order.names_pending || node.serving.contains(&host))
            });
            let what = "another certificate answers";
            require(is_proven, "endpoint-unproven", what).map_err(|it| it.at(&server.name))?;
            Ok(server.name.clone())
        };
        order.servers.iter().map(seen).collect()
    }
}

fn own_names<X>(node: &Node<X>) -> [String; 2] {
    [node.name.clone(), node.address.clone()]
}

fn join_material(order: &ExportJoinMaterial) -> JoinMaterial {
    let key = ("ca.key".to_owned(), JOIN_SECRET.as_bytes().to_vec());
    JoinMaterial {
        token: JOIN_SECRET.to_owned(),
        files: order.member.then_some(key).into_iter().collect(),
        ca_hashes: vec![format!("sha256:{:064}", 0)],
        ..Default::default()
    }
}

fn balancer(order: &ConfigureLoadBalancer) -> LoadBalancerView {
    let backends = order.frontends.iter().flat_map(|frontend| {
        frontend.backends.iter().map(|backend| BackendState {
            frontend: frontend.name.clone(),
            name: backend.name.clone(),
            up: true,
            detail: String::new(),
        })
    });
    LoadBalancerView {
        running: true,
        digest: order.digest.clone(),
        backends: backends.collect(),
        virtual_ip: order.virtual_ip.as_ref().map(|it| VirtualIpView {
            address: it.address.clone(),
            running: true,
            held: false,
        }),
        ..LoadBalancerView::default()
    }
}
