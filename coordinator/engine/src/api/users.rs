//! Signs a user's client certificate on a control plane, because the cluster's CAs never leave the control planes.

use super::Engine;
use crate::execute::query;
use crate::observe::Observation;
use crate::operations::refusals;
use quorate_planner::health;
use quorate_planner::model::{KeyStage, NodeName};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, Problem, SignClient, SignUserRequest, SignUserResponse};

const SIGN_SECONDS: u32 = 20;
/// The longest validity of a user's certificate. A user who needs more has to renew it.
const MAX_USER_SECONDS: u32 = 365 * 24 * 3600;

impl Engine {
    pub async fn sign_user(
        &self,
        caller: &str,
        request: SignUserRequest,
    ) -> Result<SignUserResponse, Problem> {
        refusals::ensure_ordinary(&request.cluster)?;
        let record = self.shared.cluster_entry(&request.cluster)?.value;
        let Observation { desired, facts, .. } = Observation::of(&self.shared, &record)?;
        let signer: NodeName = health::api_control_plane(&facts, &desired).ok_or_else(|| {
            Problem::new(
                Code::ClusterNotReady,
                "no healthy control plane can sign the certificate",
            )
            .at(record.name.clone())
            .next(format!("quorate status {}", record.name))
        })?;

        let action = Action::SignClient(SignClient {
            csr_pem: request.csr_pem,
            common_name: request.user.clone(),
            // kubeadm's admin group. Unlike system:masters, it gets cluster-admin from a binding that can be deleted.
            organization: if record.spec.has_kubernetes() {
                vec!["kubeadm:cluster-admins".into()]
            } else {
                Vec::new()
            },
            validity_seconds: request.validity_seconds.min(MAX_USER_SECONDS),
            next_ca: record
                .keys
                .rotation
                .as_ref()
                .is_some_and(|it| it.is_paused() || it.stage == KeyStage::Sign),
        });
        let user = &request.user;
        let seconds = request.validity_seconds;
        let detail = format!("{}: kubeconfig of {user} for {seconds} s", record.name);
        self.shared.audit(caller, "sign-user", detail).await?;
        let result = query::ask(&self.shared, &record, &signer.0, SIGN_SECONDS, action).await?;
        Ok(SignUserResponse {
            certificate_pem: result.client_certificate_pem,
            ca_pem: result.ca_pem,
            endpoint: record.spec.cluster.endpoint.clone(),
            distribution: record.spec.cluster.distribution,
            cluster: record.name.clone(),
        })
    }
}
