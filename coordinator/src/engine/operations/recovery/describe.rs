//! The plan of a recovery.

use super::admit::consider;
use crate::engine::operations::admission::Admission;
use quorate_proto::v1::{PlanRecoveryResponse, Problem, RecoveryRequest};

pub fn plan(
    admission: &Admission<'_>,
    request: &RecoveryRequest,
) -> Result<PlanRecoveryResponse, Problem> {
    let proposal = consider(admission, request)?;
    let record = &proposal.entry.value;
    let mut answer = PlanRecoveryResponse {
        cluster: record.name.clone(),
        revision: record.revision,
        kubernetes: record.spec.is_kubeadm(),
        ..proposal.plan
    };
    if let Some(recovery) = proposal.recovery {
        answer.source = recovery.node.0.clone();
        answer.lost = recovery.gone.iter().map(|it| it.0.clone()).collect();
        let rejoins = |name: &String| *name != recovery.node.0 && !answer.lost.contains(name);
        let names = record.spec.members().map(|it| it.config.name.clone());
        answer.rejoin = names.filter(rejoins).collect();
    }
    Ok(answer)
}
