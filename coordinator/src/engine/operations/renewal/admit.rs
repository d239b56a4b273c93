//! Validates a request to renew certificates, and starts the renewal.

use crate::engine::operations::admission::Admission;
use crate::engine::state::OperationKind;
use crate::store::Transaction;
use quorate_planner::model::{ActiveOperation, NodeName, Renewal};
use quorate_proto::v1::{ApplyResponse, Code, Problem, RenewClusterCertificatesRequest};
use std::collections::BTreeSet;

pub async fn begin(
    admission: &Admission<'_>,
    request: &RenewClusterCertificatesRequest,
) -> Result<ApplyResponse, Problem> {
    let entry = admission.idle(&request.cluster)?;
    let control_planes: BTreeSet<String> = entry
        .value
        .spec
        .servers()
        .map(|it| it.config.name.clone())
        .collect();
    if let Some(node) = request
        .nodes
        .iter()
        .find(|name| !control_planes.contains(*name))
    {
        return Err(Problem::new(
            Code::InvalidNode,
            format!("{node} is not a control plane of {}", request.cluster),
        )
        .because(
            "only control plane certificates are renewed; a kubelet renews its own certificate",
        )
        .next(format!("quorate certificates {}", request.cluster)));
    }
    let nodes = if request.nodes.is_empty() {
        control_planes
    } else {
        request.nodes.iter().cloned().collect()
    };
    let renewal = Renewal {
        since_unix: i64::try_from(admission.shared.now_ms() / 1_000).unwrap_or(i64::MAX),
        nodes: nodes.into_iter().map(NodeName).collect(),
    };
    let record = entry.value.with(ActiveOperation::Renewal(renewal));
    let kind = OperationKind::CertificatesRenew;
    admission
        .begin(kind, record, Some(entry.revision), Transaction::new())
        .await
}
