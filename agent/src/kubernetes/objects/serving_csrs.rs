//! Reads the kubelets' requests for serving certificates.

use crate::kubernetes::types::{ConditionType, Csr};

pub const PATH: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// Lists only the requests for kubelet serving certificates.
pub const LIST: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests?fieldSelector=spec.signerName%3Dkubernetes.io%2Fkubelet-serving";
const SIGNER: &str = "kubernetes.io/kubelet-serving";
const USER: &str = "system:node:";

/// The requests that have not been approved, denied or issued, and have not failed.
pub fn pending(all: &[Csr]) -> impl Iterator<Item = &Csr> {
    all.iter()
        .filter(|it| it.spec.signer_name == SIGNER && !is_decided(it))
}

/// The requesting node, according to the authenticated user name.
pub fn node(request: &Csr) -> Option<&str> {
    request.spec.username.strip_prefix(USER)
}

/// The nodes that have a pending request, without duplicates.
pub fn nodes(all: &[Csr]) -> Vec<String> {
    let mut nodes: Vec<String> = pending(all).filter_map(node).map(str::to_owned).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

fn is_decided(request: &Csr) -> bool {
    let decisions = [
        ConditionType::Approved,
        ConditionType::Denied,
        ConditionType::Failed,
    ];
    let has = |it| request.status.conditions.get(it).is_some();
    decisions.into_iter().any(has) || request.status.certificate.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn lists_nodes_with_pending_requests() {
        let request = |user: &str, signer: &str, decided: Option<&str>| {
            json!({
                "spec": {"signerName": signer, "username": user},
                "status": {"conditions": decided.map(|it| json!([{"type": it}]))},
            })
        };
        let list = [
            request("system:node:n2", SIGNER, None),
            request("system:node:n1", SIGNER, None),
            request("system:node:n1", SIGNER, None),
            request("system:node:n3", SIGNER, Some("Approved")),
            request("system:node:n4", SIGNER, Some("Denied")),
            request(
                "system:node:n5",
                "kubernetes.io/kube-apiserver-client-kubelet",
                None,
            ),
            request("admin", SIGNER, None),
        ]
        .map(Csr::from);
        assert_eq!(nodes(&list), ["n1", "n2"]);
        assert_eq!(pending(&list).count(), 4);
    }
}
