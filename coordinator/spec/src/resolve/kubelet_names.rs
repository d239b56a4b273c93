//! `kubernetes.kubeletCertificateNames`: the names that kubelets may have in their serving certificates besides their nodes' own.

use crate::{FieldError, Spec, address};
use quorate_pki::Name;
use quorate_proto::cidr;
use quorate_proto::kubeadm::documents::parse;
use quorate_proto::kubeadm::kubelet_names::{KubeletNames, own_names};
use quorate_proto::v1::ApproveServing;

const FIELD: &str = "kubernetes.kubeletCertificateNames";

pub fn resolve(entries: &[String]) -> Result<Vec<String>, FieldError> {
    let is_valid = |entry: &str| match entry.strip_prefix("*.") {
        Some(domain) => matches!(Name::parse(domain), Ok(Name::Dns(_))),
        None => cidr::parse(entry).is_some() || address::parse_host(entry).is_ok(),
    };
    match entries.iter().find(|it| !is_valid(it)) {
        Some(it) => Err((
            FIELD,
            format!("{it:?} is not a DNS name, *.DOMAIN, an IP address or a subnet"),
        )),
        None => Ok(entries.to_vec()),
    }
}

pub fn approval(spec: &Spec) -> ApproveServing {
    ApproveServing {
        nodes: spec.nodes.iter().map(|node| node.config.clone()).collect(),
        further_names: spec.kubelet_names.clone(),
        virtual_ip: spec.virtual_ip.clone().unwrap_or_default(),
    }
}

/// Whether kubelets request their serving certificates from the cluster's CA.
pub fn are_requested(spec: &Spec) -> bool {
    let documents = parse(&spec.cluster.kubeadm_documents).unwrap_or_default();
    documents
        .iter()
        .any(|(_, document)| document["serverTLSBootstrap"] == true)
}

/// One warning for each name of a worker that its kubelet will request in vain.
pub fn warnings(spec: &Spec) -> Vec<String> {
    if !are_requested(spec) {
        return Vec::new();
    }
    let order = approval(spec);
    let names = KubeletNames::new(&spec.cluster, &order, Vec::new());
    let mut warnings = Vec::new();
    for node in order.nodes.iter().filter(|it| it.worker) {
        let refused = own_names(node).filter(|it| names.refusal(node, it).is_some());
        warnings.extend(refused.map(|it| format!(
            "the kubelet of {} gets no serving certificate, so kubectl logs and exec fail there: {it} is also a name of the API server; if you trust this worker with it, add it to {FIELD}",
            node.name
        )));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(names: &str) -> Result<Spec, String> {
        let file = format!(
            "name: c\ndistribution: kubeadm\nversion: v1.33.4\nloadBalancer: {{mode: managed}}\nnodes:
  - {{name: cp1, address: 10.0.0.1, roles: [control-plane, worker]}}
  - {{name: w1, address: 10.0.0.2, roles: [worker, load-balancer]}}
kubernetes:
  kubeletCertificateNames: {names}
  config: {{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, serverTLSBootstrap: true}}\n"
        );
        let resolved = crate::resolve::resolve(&file, &Default::default(), &|_| None);
        resolved.map_err(|problems| format!("{problems:?}"))
    }

    #[test]
    fn a_worker_at_the_endpoint_is_named_until_its_address_is_listed() {
        let found = warnings(&spec("['*.compute.internal', 10.0.0.0/8]").unwrap());
        assert!(
            matches!(&found[..], [it] if it.contains("w1") && it.contains("10.0.0.2")),
            "{found:?}"
        );
        assert_eq!(warnings(&spec("[10.0.0.2]").unwrap()), [""; 0]);
    }

    #[test]
    fn other_patterns_are_refused() {
        for entry in [
            "*",
            "*example.com",
            "a.*.com",
            "*.10.0.0.1",
            "10.0.0.0/33",
            "",
        ] {
            assert!(
                spec(&format!("['{entry}']")).unwrap_err().contains(FIELD),
                "{entry}"
            );
        }
    }
}
