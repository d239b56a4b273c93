//! What must be true of each node, and what each part of a cluster needs in order to work. No step depends on this, so a false condition
//! never blocks the operation that mends it.

use crate::model::{DesiredNode, DesiredState, Facts, Phase, StepKind};

/// What the facts show about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCondition {
    AgentConnected,
    /// The node has joined, and the steps that run on it only maintain it. The other conditions show what those steps take down.
    Settled,
    KubeletHealthy,
    EtcdRuns,
    ApiServerReady,
}

/// Each condition that applies to the node, and whether it is true. A node that does not report is not settled.
pub fn of_node(
    facts: &Facts,
    desired: &DesiredState,
    node: &DesiredNode,
    phase: Option<Phase>,
) -> Vec<(NodeCondition, bool)> {
    use NodeCondition::*;
    let known = facts.node(&node.name);
    let is_server = known.is_marked(|markers| markers.finished);
    let has_joined = is_server || known.is_marked(|markers| markers.worker);
    let running = facts.running.by_name(&node.name.0).map(|step| step.kind);
    let kinds = Vec::from_iter(
        running.chain(
            facts
                .failures
                .by_name(&node.name.0)
                .map(|failure| failure.kind),
        ),
    );
    let is_upkeep = !kinds.is_empty() && kinds.iter().all(|kind| kind.properties().background);
    // A rollout reconfigures every load balancer and proxy for each server that it takes out.
    let follows = [StepKind::ConfigureBalancer, StepKind::ConfigureLocalProxy];
    let is_following = follows
        .iter()
        .any(|kind| facts.is_running(*kind, &node.name));
    let is_maintained = matches!(phase, Some(Phase::Update | Phase::Renew | Phase::Endpoint))
        || (is_following && (desired.operation.is_some() || desired.update.active));
    let is_settled = phase == Some(Phase::Ready)
        || (has_joined && is_maintained)
        || (is_upkeep && phase != Some(Phase::Failed) && super::joined(facts, node));
    let all = [
        (AgentConnected, true, known.connected),
        (Settled, known.connected, is_settled),
        (
            KubeletHealthy,
            has_joined && desired.has_kubelet(node),
            known.kubelet_healthy.is(&true),
        ),
        (
            EtcdRuns,
            is_server && node.holds_etcd(),
            known.etcd_running.is(&true),
        ),
        (
            ApiServerReady,
            is_server && desired.runs_static_pods(node),
            known.api_ready.is(&true),
        ),
    ];
    all.into_iter()
        .filter_map(|(condition, applies, holds)| applies.then_some((condition, holds)))
        .collect()
}

/// What a condition is about. A part needs only earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Address,
    Agent,
    /// What keeps a kubelet from running: containerd, swap, a certificate.
    Host,
    KubeletService,
    Kubelet,
    Manifests,
    EtcdData,
    EtcdProcess,
    EtcdMember,
    /// Every voter is healthy.
    Voters,
    Quorum,
    ApiServer,
    BalancerService,
    Balancer,
    Node,
    Backends,
    Pressure,
    DiskSpace,
    Controller,
    /// The objects of the cluster file exist, and their pods are admitted.
    Objects,
    /// Admission and kubeadm's own objects, which no running pod needs.
    Settings,
    Kernel,
    NetworkPlugin,
    /// A new pod is created and gets a node.
    Scheduling,
    PodStart,
    Logs,
    Workload,
    PodNetwork,
    ServiceProxy,
    Dns,
    /// What a pod does with the parts above.
    PodCalls,
    Settled,
    /// Whether a check could be judged at all.
    Known,
    Other,
}

impl Part {
    /// The parts whose failure explains a failure of this one, unless the two are on different nodes.
    #[rustfmt::skip]
    pub fn needs(self) -> &'static [Part] {
        use Part::*;
        match self {
            Address | Host | Manifests | EtcdData | BalancerService | Pressure | Objects | Settings | Kernel | Other => &[],
            Agent => &[Address],
            KubeletService => &[Host],
            Kubelet => &[Host, KubeletService],
            EtcdProcess => &[Address, Host, Kubelet, Manifests, EtcdData],
            EtcdMember => &[Address, Manifests, EtcdData, EtcdProcess],
            Voters | Quorum => &[EtcdData, EtcdMember, Agent],
            ApiServer => &[EtcdMember, Quorum, Host, Kubelet, Manifests],
            Balancer => &[Agent, BalancerService],
            Backends => &[ApiServer, Node, Agent],
            Node => &[Address, Agent, Host, Kubelet, Quorum, ApiServer],
            DiskSpace => &[Pressure],
            Controller => &[Host, Kubelet, Manifests, ApiServer, Node],
            NetworkPlugin => &[Objects],
            Scheduling => &[Quorum, Controller],
            PodStart => &[Host, Kubelet, Quorum, Node, Pressure, NetworkPlugin],
            Logs => &[Host, Kubelet, Node],
            Workload | ServiceProxy => &[Quorum, Node, Pressure, NetworkPlugin, Scheduling, PodStart],
            PodNetwork => &[Node, Objects, Kernel, Workload],
            Dns => &[Quorum, Node, Objects, NetworkPlugin, Scheduling, PodStart, PodNetwork, ServiceProxy],
            PodCalls => &[Node, Objects, Kernel, PodNetwork, ServiceProxy, Dns],
            Settled => &[Agent, EtcdMember, Quorum, BalancerService, Balancer],
            Known => &[Agent, Host, Kubelet, Quorum, ApiServer, Node, Pressure, Objects, Settings, NetworkPlugin, Scheduling, PodStart],
        }
    }
}
