//! Warns of what a cluster file with `cloud-provider: external` usually needs too.

use super::{Spec, kubelet_names};
use quorate_proto::kubeadm::has_cloud_provider;
use quorate_proto::v1::NodeConfig;

pub fn warnings(spec: &Spec) -> Vec<String> {
    let [control_planes, workers] = [true, false].map(|member| {
        has_cloud_provider(
            &spec.cluster,
            &NodeConfig {
                member,
                ..NodeConfig::default()
            },
        )
    });
    let mut warnings = Vec::new();
    if control_planes != workers {
        warnings.push("only some kubelets get cloud-provider: external; control planes take kubeletExtraArgs from the InitConfiguration, and workers from the JoinConfiguration".to_owned());
    }
    if (control_planes || workers)
        && kubelet_names::are_requested(spec)
        && spec.kubelet_names.is_empty()
    {
        warnings.push("if the cloud controller manager adds DNS names or public addresses to the Nodes, list their domains and subnets in kubernetes.kubeletCertificateNames; otherwise the kubelets get no serving certificates, and kubectl logs and exec fail".to_owned());
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::export;
    use crate::resolve::valid;
    use quorate_proto::kubeadm::{documents::Kind, ours};

    const FILE: &str = "name: c\ndistribution: kubeadm\nversion: v1.33.4
nodes: [{name: n1, address: 10.0.0.1, roles: [control-plane], providerID: 'aws:///a/i-1'}]
kubernetes:
  config:
    - {apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, serverTLSBootstrap: true}
    - {apiVersion: kubeadm.k8s.io/v1beta3, kind: InitConfiguration, nodeRegistration: {kubeletExtraArgs: {cloud-provider: external}}}
";

    #[test]
    fn names_the_other_document_and_the_certificate_names() {
        assert_eq!(warnings(&valid(FILE)).len(), 2);
        let join = FILE.lines().last().unwrap().replace("Init", "Join");
        let whole = format!("{FILE}{join}\n  kubeletCertificateNames: ['*.internal']\n");
        assert_eq!(warnings(&valid(&whole)), [""; 0]);
    }

    #[test]
    fn a_provider_id_survives_an_export_reaches_the_kubelet_and_is_unique() {
        let spec = valid(&export::file(&valid(FILE), None));
        let mut node = spec.nodes[0].config.clone();
        let init = ours::document(Kind::Init, &spec.cluster, &node);
        assert_eq!(
            init["nodeRegistration"]["kubeletExtraArgs"][1]["value"],
            "aws:///a/i-1"
        );
        (node.name, node.address) = ("n2".into(), "10.0.0.2".into());
        (node.member, node.worker) = (false, true);
        for (id, problems) in [
            ("azure:///a/b(1)/c", 0),
            ("aws:///a/i-1", 1),
            ("a --v=9", 1),
        ] {
            node.provider_id = id.into();
            assert_eq!(export::problems_with(&spec, &node).len(), problems, "{id}");
        }
    }
}
