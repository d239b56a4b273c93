//! Reads the kubelets' requests for serving certificates.

use crate::kubernetes::prelude::*;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;

#[cfg(test)]
pub const PATH: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
#[cfg(test)]
pub const LIST: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests?fieldSelector=spec.signerName%3Dkubernetes.io%2Fkubelet-serving";
const SIGNER: &str = "kubernetes.io/kubelet-serving";
const USER: &str = "system:node:";

/// Selects the requests for kubelet serving certificates.
pub fn for_serving() -> ListParams {
    ListParams::default().fields(&format!("spec.signerName={SIGNER}"))
}

/// The requests that have not been approved, denied or issued, and have not failed.
pub fn pending(
    all: &[CertificateSigningRequest],
) -> impl Iterator<Item = &CertificateSigningRequest> {
    all.iter()
        .filter(|it| it.spec.signer_name == SIGNER && !is_decided(it))
}

/// The requesting node, according to the authenticated user name.
pub fn node(request: &CertificateSigningRequest) -> Option<&str> {
    text(&request.spec.username).strip_prefix(USER)
}

/// The nodes that have a pending request, without duplicates.
pub fn nodes(all: &[CertificateSigningRequest]) -> Vec<String> {
    let mut nodes: Vec<String> = pending(all).filter_map(node).map(str::to_owned).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

fn is_decided(request: &CertificateSigningRequest) -> bool {
    request.status.as_ref().is_some_and(|status| {
        let mut conditions = items(&status.conditions).iter();
        status.certificate.is_some()
            || conditions.any(|it| matches!(&*it.type_, "Approved" | "Denied" | "Failed"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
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
        .map(testing::object::<CertificateSigningRequest>);
        assert_eq!(nodes(&list), ["n1", "n2"]);
        assert_eq!(pending(&list).count(), 4);
    }
}
