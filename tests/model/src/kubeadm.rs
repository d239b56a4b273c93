//! What kubeadm has set up on one node.

use quorate_proto::v1::Endpoint;
use std::collections::BTreeMap;

/// What kubeadm has put on a node.
#[derive(Default)]
pub struct Kubeadm {
    pub kubelet: Option<Component>,
    pub static_pods: BTreeMap<StaticPod, Component>,
    /// The `host:port` in the kubeconfigs that follow the cluster's endpoint.
    pub endpoint: String,
    /// The `host:port` that kube-proxy read when it started.
    pub proxy_endpoint: String,
    /// The client URLs of the external etcd in the API server's manifest.
    pub etcd_servers: Vec<String>,
    /// The API server's container has been restarted, and is not ready before this time.
    pub api_starts_ms: u64,
    /// The containers of pods other than static ones are running.
    pub runs_pods: bool,
    /// The API server's certificate gets a new serial number whenever its SANs change.
    pub(crate) serial: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StaticPod {
    Etcd,
    ApiServer,
    ControllerManager,
    Scheduler,
}

/// The kubelet or a static pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Component {
    /// The Kubernetes version that it was set up for.
    pub version: String,
    /// The `kubernetes.config` that it was set up with.
    pub config: String,
    /// False if the kubelet is stopped, or if the pod's manifest was moved aside.
    pub enabled: bool,
}

impl Kubeadm {
    pub fn kubelet_runs(&self) -> bool {
        self.kubelet.as_ref().is_some_and(|it| it.enabled)
    }

    pub fn runs(&self, pod: StaticPod) -> bool {
        self.kubelet_runs() && self.static_pods.get(&pod).is_some_and(|it| it.enabled)
    }

    pub fn run_kubelet(&mut self, running: bool) {
        if let Some(kubelet) = &mut self.kubelet {
            kubelet.enabled = running;
        }
        self.runs_pods &= running;
    }

    pub(crate) fn enable(&mut self, pods: &[StaticPod], enabled: bool) {
        let listed = self.static_pods.iter_mut().filter(|it| pods.contains(it.0));
        listed.for_each(|(_, pod)| pod.enabled = enabled);
    }
}

pub(crate) fn host_port(endpoint: Option<&Endpoint>) -> String {
    endpoint.map_or_else(String::new, |it| format!("{}:{}", it.host, it.port))
}
