//! The parts of a cluster, and what each needs in order to work. A failure of a needed part is the cause of a finding.

/// What a finding is about. A part needs only earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum_macros::VariantArray)]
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
    /// The link of a vendor's application answers.
    Link,
    /// Snapshots and restore points are taken in time.
    Backups,
    Settled,
    /// Whether a check could be judged at all.
    Known,
    /// No other part needs it, and it needs none.
    Independent,
    /// A notice adds detail or history to a cluster's status. It is no line of `check`, and does not count for the cluster's health.
    Notice,
}

impl Part {
    /// The parts whose failure explains a failure of this one, unless the two are on different nodes.
    #[rustfmt::skip]
    pub fn needs(self) -> &'static [Part] {
        use Part::*;
        match self {
            Address | Host | Manifests | EtcdData | BalancerService | Pressure | Objects | Settings | Kernel | Independent | Notice => &[],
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
            Link => &[Agent, Quorum, BalancerService, Balancer, Node, Pressure, Objects, Workload, PodNetwork, ServiceProxy],
            Backups => &[Quorum],
            Settled => &[Agent, EtcdMember, Quorum, BalancerService, Balancer],
            Known => &[Agent, Host, Kubelet, Quorum, ApiServer, Node, Pressure, Objects, Settings, NetworkPlugin, Scheduling, PodStart],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use strum::VariantArray;

    #[test]
    fn a_part_needs_only_earlier_ones() {
        for part in Part::VARIANTS {
            assert!(part.needs().iter().all(|needed| needed < part), "{part:?}");
        }
    }
}
