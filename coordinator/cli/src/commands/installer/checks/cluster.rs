//! What a customer's cluster has before any add-on or chart is installed.

use quorate_proto::kubeadm::security::PodSecurity;
use quorate_proto::releases::Minor;
use quorate_spec::Spec;

#[derive(Clone, Copy)]
pub struct Cluster {
    pub kubernetes: Minor,
    /// The cluster file turns on APIs beyond the default ones.
    pub has_runtime_config: bool,
    /// The level of a namespace without a label.
    pub pod_security: PodSecurity,
    pub provides: Provided,
}

/// What quorate itself gives to the charts.
#[derive(Clone, Copy, Default)]
pub struct Provided {
    /// quorate's storage class, which is the default unless another one is.
    pub local_class: bool,
    pub default_ingress_class: Option<&'static str>,
    pub load_balancer_addresses: bool,
}

impl Cluster {
    pub fn of(spec: &Spec) -> Option<Self> {
        let documents = &spec.documents.own;
        // An installation gets the default section if the vendor's file has none.
        let section = spec.documents.security.unwrap_or_default();
        Some(Cluster {
            kubernetes: Minor::parse(&spec.cluster.version)?,
            has_runtime_config: documents.iter().any(|text| text.contains("runtime-config")),
            pod_security: section.pod_security,
            provides: Provided::default(),
        })
    }
}

#[cfg(test)]
impl Cluster {
    pub fn of_minor(minor: u32) -> Self {
        Cluster {
            kubernetes: Minor(1, minor),
            has_runtime_config: false,
            pod_security: PodSecurity::Baseline,
            provides: Provided::default(),
        }
    }
}
