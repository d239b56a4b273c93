//! Validates a request to renew certificates, and starts the renewal.

use crate::operations::admission::Admission;
use quorate_planner::model::{ActiveOperation, NodeName, Renewal};
use quorate_proto::v1::{ApplyResponse, Code, Problem, RenewClusterCertificatesRequest};
use quorate_state::OperationKind;
use std::collections::BTreeSet;

pub async fn begin(
    admission: &Admission<'_>,
    request: &RenewClusterCertificatesRequest,
) -> Result<ApplyResponse, Problem> {
    let entry = admission.idle(&request.cluster)?;
    let servers = entry.value.spec.servers();
    let control_planes = BTreeSet::from_iter(servers.map(|it| it.config.name.clone()));
    let mut nodes = BTreeSet::from_iter(request.nodes.iter().cloned());
    let mut requested = request.nodes.iter();
    if let Some(node) = requested.find(|it| !control_planes.contains(*it)) {
        return Err(Problem::new(
            Code::InvalidNode,
            format!("{node} is not a control plane of {}", request.cluster),
        )
        .because(
            "only control plane certificates are renewed; a kubelet renews its own certificate",
        )
        .next(format!("quorate certificates {}", request.cluster)));
    }
    if nodes.is_empty() {
        nodes = control_planes;
    }
    let renewal = Renewal {
        since_unix: admission.shared.now().unix(),
        nodes: nodes.into_iter().map(NodeName).collect(),
    };
    let record = entry.value.with(ActiveOperation::Renewal(renewal));
    let kind = OperationKind::CertificatesRenew;
    admission.start(kind, record, entry.revision).await
}
