//! The table of which roles may call which methods. It is checked before any service sees a request, and unlisted methods are denied.

use super::connection::{Caller, Peer};
use super::status::{to_status, unknown_method};
use quorate_access::auth::Auth;
use quorate_access::epoch::Epoch;
use quorate_pki::Role;
use quorate_proto::frozen;
use quorate_proto::v1::{Code, Problem};
use quorate_system::instruments;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tower::Service;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// No certificate is required.
    Anybody,
    Agents,
    Coordinators,
    /// Viewers and above.
    Readers,
    /// Operators and above.
    Operators,
    Admins,
}

/// The methods that a superseded coordinator still serves besides the read-only ones, so that its state and artifacts stay available.
const ALLOWED_WHEN_SUPERSEDED: [&str; 4] = [
    "/quorate.v1.Agent/Session",
    "/quorate.v1.Agent/FetchArtifact",
    "/quorate.v1.Operator/ListAudit",
    "/quorate.v1.Operator/Backup",
];

/// The only method that an expired certificate may call.
const RENEW: &str = "/quorate.v1.Agent/Renew";
const OPERATOR: &str = "/quorate.v1.Operator/";

pub const METHODS: [(&str, Allowed); 87] = [
    ("/quorate.v1.Enrollment/Enroll", Allowed::Anybody),
    ("/quorate.v1.Agent/Session", Allowed::Agents),
    ("/quorate.v1.Agent/FetchArtifact", Allowed::Agents),
    (RENEW, Allowed::Agents),
    ("/quorate.v1.Agent/SendSnapshot", Allowed::Agents),
    ("/quorate.v1.Agent/ReceiveSnapshot", Allowed::Agents),
    ("/quorate.v1.Agent/ReceiveVolume", Allowed::Agents),
    ("/quorate.v1.Agent/SendBackup", Allowed::Agents),
    ("/quorate.v1.Standby/Report", Allowed::Coordinators),
    ("/quorate.v1.Standby/FetchArtifact", Allowed::Coordinators),
    ("/quorate.v1.Operator/ListCoordinators", Allowed::Readers),
    ("/quorate.v1.Operator/ListNodes", Allowed::Readers),
    ("/quorate.v1.Operator/Status", Allowed::Readers),
    ("/quorate.v1.Operator/WatchStatus", Allowed::Readers),
    ("/quorate.v1.Operator/Plan", Allowed::Readers),
    ("/quorate.v1.Operator/ListOperations", Allowed::Readers),
    ("/quorate.v1.Operator/WatchOperation", Allowed::Readers),
    ("/quorate.v1.Operator/ShowOperation", Allowed::Readers),
    ("/quorate.v1.Operator/ListArtifacts", Allowed::Readers),
    ("/quorate.v1.Operator/ListCertificates", Allowed::Readers),
    ("/quorate.v1.Operator/Check", Allowed::Readers),
    ("/quorate.v1.Operator/ListTokens", Allowed::Readers),
    ("/quorate.v1.Operator/ShowEndpoint", Allowed::Readers),
    ("/quorate.v1.Operator/PlanRotation", Allowed::Readers),
    ("/quorate.v1.Operator/ShowCertificates", Allowed::Readers),
    ("/quorate.v1.Operator/PlanRemoval", Allowed::Readers),
    ("/quorate.v1.Operator/PlanRecovery", Allowed::Readers),
    ("/quorate.v1.Operator/PlanPower", Allowed::Readers),
    ("/quorate.v1.Operator/PlanDrill", Allowed::Readers),
    ("/quorate.v1.Operator/PlanMaintenance", Allowed::Readers),
    ("/quorate.v1.Operator/PlanRepair", Allowed::Readers),
    ("/quorate.v1.Operator/ListSnapshots", Allowed::Readers),
    ("/quorate.v1.Operator/ListVolumes", Allowed::Readers),
    ("/quorate.v1.Operator/ListRestorePoints", Allowed::Readers),
    ("/quorate.v1.Operator/PlanSwitch", Allowed::Readers),
    ("/quorate.v1.Operator/OpenConsole", Allowed::Readers),
    ("/quorate.v1.Operator/CloseConsole", Allowed::Operators),
    ("/quorate.v1.Operator/Apply", Allowed::Operators),
    ("/quorate.v1.Operator/ExportCluster", Allowed::Operators),
    ("/quorate.v1.Operator/CancelOperation", Allowed::Operators),
    ("/quorate.v1.Operator/RemoveNode", Allowed::Operators),
    ("/quorate.v1.Operator/SetPower", Allowed::Operators),
    ("/quorate.v1.Operator/RunDrill", Allowed::Operators),
    ("/quorate.v1.Operator/MaintainNodes", Allowed::Operators),
    ("/quorate.v1.Operator/Repair", Allowed::Operators),
    ("/quorate.v1.Operator/CreateSnapshot", Allowed::Operators),
    ("/quorate.v1.Operator/VerifySnapshot", Allowed::Operators),
    ("/quorate.v1.Operator/BackUpVolumes", Allowed::Operators),
    ("/quorate.v1.Operator/RotateEndpoint", Allowed::Operators),
    ("/quorate.v1.Operator/RollBackEndpoint", Allowed::Operators),
    ("/quorate.v1.Operator/DropEndpoint", Allowed::Operators),
    ("/quorate.v1.Operator/RepairEndpoint", Allowed::Operators),
    (
        "/quorate.v1.Operator/RenewClusterCertificates",
        Allowed::Operators,
    ),
    ("/quorate.v1.Operator/SetNames", Allowed::Operators),
    ("/quorate.v1.Operator/CreateToken", Allowed::Operators),
    ("/quorate.v1.Operator/RevokeToken", Allowed::Operators),
    ("/quorate.v1.Operator/AddArtifact", Allowed::Operators),
    ("/quorate.v1.Operator/RemoveArtifact", Allowed::Operators),
    ("/quorate.v1.Operator/SignUser", Allowed::Operators),
    // Redaction cannot recognize every secret that a program prints.
    ("/quorate.v1.Operator/ReadLogs", Allowed::Operators),
    ("/quorate.v1.Operator/SupportBundle", Allowed::Operators),
    ("/quorate.v1.Operator/RevokeNode", Allowed::Admins),
    ("/quorate.v1.Operator/CreateUser", Allowed::Admins),
    ("/quorate.v1.Operator/RevokeUser", Allowed::Admins),
    ("/quorate.v1.Operator/ListAudit", Allowed::Admins),
    // An adoption gives quorate's operators the cluster's CA, and its plan shows the cluster's whole configuration.
    ("/quorate.v1.Operator/PlanAdoption", Allowed::Admins),
    ("/quorate.v1.Operator/Adopt", Allowed::Admins),
    // A snapshot contains every secret of the cluster.
    ("/quorate.v1.Operator/ExportSnapshot", Allowed::Admins),
    ("/quorate.v1.Operator/ImportSnapshot", Allowed::Admins),
    // They replace or delete the data of an application.
    ("/quorate.v1.Operator/RecreateClaim", Allowed::Admins),
    ("/quorate.v1.Operator/ImportVolume", Allowed::Admins),
    ("/quorate.v1.Operator/SwitchVolumes", Allowed::Admins),
    ("/quorate.v1.Operator/PruneVolumes", Allowed::Admins),
    // A backup contains the CA's private key.
    ("/quorate.v1.Operator/Backup", Allowed::Admins),
    // So does a standby.
    ("/quorate.v1.Operator/ChangeCoordinators", Allowed::Admins),
    ("/quorate.v1.Operator/UpgradeQuorate", Allowed::Admins),
    ("/quorate.v1.Operator/RotateCa", Allowed::Admins),
    // A rotation locks out every holder of the old keys, and its plan names Secrets and pods.
    ("/quorate.v1.Operator/PlanKeyRotation", Allowed::Admins),
    ("/quorate.v1.Operator/RotateClusterKeys", Allowed::Admins),
    ("/quorate.v1.Operator/ShowApplication", Allowed::Readers),
    // An installer upgrades the coordinators, and high availability adds standbys.
    ("/quorate.v1.Operator/StageApplication", Allowed::Admins),
    ("/quorate.v1.Operator/ConfigureApplication", Allowed::Admins),
    ("/quorate.v1.Operator/DeployApplication", Allowed::Admins),
    (
        "/quorate.v1.Operator/StopApplicationChange",
        Allowed::Admins,
    ),
    ("/quorate.v1.Operator/InterruptMigrations", Allowed::Admins),
    (
        "/quorate.v1.Operator/SetApplicationBackups",
        Allowed::Admins,
    ),
    // Recovery discards data that other members may hold.
    ("/quorate.v1.Operator/Recover", Allowed::Admins),
];

impl Allowed {
    /// `role` is `None` for a caller without a certificate.
    pub fn admits(self, role: Option<Role>) -> bool {
        match self {
            Allowed::Anybody => true,
            Allowed::Agents => role == Some(Role::Agent),
            Allowed::Coordinators => role == Some(Role::Coordinator),
            Allowed::Readers => matches!(role, Some(Role::Viewer | Role::Operator | Role::Admin)),
            Allowed::Operators => matches!(role, Some(Role::Operator | Role::Admin)),
            Allowed::Admins => role == Some(Role::Admin),
        }
    }
}

/// Whether a superseded coordinator rejects the method.
pub fn needs_current_epoch(path: &str, allowed: Allowed) -> bool {
    allowed != Allowed::Readers && !ALLOWED_WHEN_SUPERSEDED.contains(&path)
}

pub fn rule(path: &str) -> Option<Allowed> {
    METHODS
        .iter()
        .find(|(method, _)| *method == path)
        .map(|(_, allowed)| *allowed)
}

/// Whether the role may call this method of the operator service, such as `Apply`.
pub fn may_call(role: Role, method: &str) -> bool {
    rule(&format!("{OPERATOR}{method}")).is_some_and(|it| it.admits(Some(role)))
}

/// Refuses a command line of another version, unless it upgrades. One of 0.5.0 or earlier names no version.
fn check_version(request: &http::Request<Body>) -> Result<(), Problem> {
    let Some(method) = request.uri().path().strip_prefix(OPERATOR) else {
        return Ok(());
    };
    let header = request.headers().get(http::header::USER_AGENT);
    let products = header.and_then(|it| it.to_str().ok()).unwrap_or_default();
    let is_same = products.split(' ').any(|it| it == frozen::USER_AGENT);
    match is_same || frozen::OPERATOR_METHODS.contains(&method) {
        true => Ok(()),
        false => Err(frozen::other_command_line(frozen::VERSION)),
    }
}

/// The error for a certificate that expired or was revoked after the connection was opened.
fn stale_certificate(caller: &Caller, code: Code, what: &str) -> Problem {
    let next = match caller.identity.role {
        Role::Agent if code == Code::UnauthenticatedExpired => {
            "the agent renews it by itself; if that fails: journalctl -u quorate-agent"
        }
        Role::Agent => "enroll again with a new token: quorate-agent enroll --force TOKEN",
        Role::Admin | Role::Operator | Role::Viewer | Role::Coordinator => {
            "ask an admin for a new certificate: quorate user create NAME --role ROLE -o context.yaml"
        }
    };
    Problem::new(code, what).next(next)
}

/// The services of a listener, behind the table of roles.
#[derive(Clone)]
pub struct Authorized<S> {
    auth: Arc<Auth>,
    epoch: Arc<Epoch>,
    inner: S,
}

impl<S> Authorized<S> {
    pub fn new(auth: Arc<Auth>, epoch: Arc<Epoch>, inner: S) -> Self {
        Authorized { auth, epoch, inner }
    }

    fn check(&self, request: &http::Request<Body>) -> Result<(), Problem> {
        let path = request.uri().path();
        let caller = request
            .extensions()
            .get::<Peer>()
            .and_then(|peer| peer.caller.as_deref());
        let allowed = rule(path).ok_or_else(|| unknown_method(Code::DeniedMethod))?;
        if let Some(caller) = caller {
            // A connection may live on after its certificate has expired or was revoked.
            if caller.has_expired() && path != RENEW {
                return Err(stale_certificate(
                    caller,
                    Code::UnauthenticatedExpired,
                    "your certificate has expired",
                ));
            }
            if caller.is_revoked(&self.auth) {
                return Err(stale_certificate(
                    caller,
                    Code::UnauthenticatedRevoked,
                    "your certificate was revoked",
                ));
            }
        }
        if allowed.admits(caller.map(|caller| caller.identity.role)) {
            check_version(request)?;
            return match self.epoch.refusal() {
                Some(refusal) if needs_current_epoch(path, allowed) => Err(refusal),
                Some(_) | None => Ok(()),
            };
        }
        let who = caller.map_or("a caller without a certificate".to_owned(), |caller| {
            caller.identity.to_string()
        });
        Err(Problem::new(
            Code::DeniedRole,
            format!("{who} is not allowed to call this method"),
        )
        .at(path.rsplit('/').next().unwrap_or_default())
        .next("use the context of a user with the required role"))
    }
}

impl<S> Service<http::Request<Body>> for Authorized<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.check(&request) {
            Ok(()) if request.uri().path().starts_with(OPERATOR) => {
                let call = self.inner.call(request);
                Box::pin(async move {
                    let _open = instruments::operator_call();
                    call.await
                })
            }
            Ok(()) => Box::pin(self.inner.call(request)),
            Err(problem) => {
                tracing::info!(
                    path = request.uri().path(),
                    code = problem.code,
                    "refused a call"
                );
                Box::pin(async { Ok(to_status(problem).into_http()) })
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use prost::Message;
    use prost_types::FileDescriptorSet;
    use std::collections::BTreeSet;

    /// The paths of all methods in the protobuf descriptor.
    pub(crate) fn described() -> BTreeSet<String> {
        let set = FileDescriptorSet::decode(quorate_proto::DESCRIPTOR).unwrap();
        let mut methods = BTreeSet::new();
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    methods.insert(format!(
                        "/{}.{}/{}",
                        file.package(),
                        service.name(),
                        method.name()
                    ));
                }
            }
        }
        assert!(methods.len() > 20, "the descriptor lists the services");
        methods
    }

    #[test]
    fn a_command_line_of_another_version_can_only_upgrade() {
        let same = format!("{} tonic/0.14.0", frozen::USER_AGENT);
        for (user_agent, path, is_admitted) in [
            (same.as_str(), "Operator/Apply", true),
            ("quorate/99.0.0 tonic/0.14.0", "Operator/Apply", false),
            ("tonic/0.14.0", "Operator/Status", false),
            ("tonic/0.14.0", "Operator/UpgradeQuorate", true),
            ("tonic/0.14.0", "Agent/Session", true),
        ] {
            let request = http::Request::post(format!("/quorate.v1.{path}"));
            let request = request.header(http::header::USER_AGENT, user_agent);
            let checked = check_version(&request.body(Body::empty()).unwrap());
            assert_eq!(checked.is_ok(), is_admitted, "{user_agent} {path}");
        }
    }

    #[test]
    fn every_method_is_listed_once_and_no_other() {
        let listed: BTreeSet<String> = METHODS.iter().map(|(path, _)| (*path).to_owned()).collect();
        assert_eq!(listed.len(), METHODS.len());
        assert_eq!(listed, described());
        assert_eq!(rule("/quorate.v1.Operator/NewOne"), None);
    }

    /// Spells out the intended permissions independently of the table.
    #[test]
    fn every_role_on_every_method_and_no_write_once_superseded() {
        let reads = [
            "ListNodes",
            "ListCoordinators",
            "Status",
            "WatchStatus",
            "Plan",
            "ListOperations",
            "WatchOperation",
            "ShowOperation",
            "ListArtifacts",
            "ListCertificates",
            "Check",
            "ListTokens",
            "ShowEndpoint",
            "ShowApplication",
            "PlanRotation",
            "ShowCertificates",
            "PlanRemoval",
            "PlanRecovery",
            "PlanPower",
            "PlanDrill",
            "PlanMaintenance",
            "PlanRepair",
            "ListSnapshots",
            "ListVolumes",
            "ListRestorePoints",
            "PlanSwitch",
            "OpenConsole",
        ];
        let operates = [
            "Apply",
            "ExportCluster",
            "CancelOperation",
            "ReadLogs",
            "CreateToken",
            "RevokeToken",
            "AddArtifact",
            "RemoveArtifact",
            "SignUser",
            "RotateEndpoint",
            "RollBackEndpoint",
            "DropEndpoint",
            "RepairEndpoint",
            "RenewClusterCertificates",
            "SetNames",
            "RemoveNode",
            "SetPower",
            "RunDrill",
            "MaintainNodes",
            "Repair",
            "CreateSnapshot",
            "VerifySnapshot",
            "BackUpVolumes",
            "CloseConsole",
            "SupportBundle",
        ];
        for path in described() {
            let allowed = rule(&path).unwrap();
            let (service, method) = path.rsplit_once('/').unwrap();
            // Standbys must not follow a superseded coordinator either.
            let still_served = reads.contains(&method)
                || ["Session", "ListAudit", "Backup"].contains(&method)
                || path.ends_with(".Agent/FetchArtifact");
            assert_eq!(needs_current_epoch(&path, allowed), !still_served, "{path}");
            for role in Role::ALL.into_iter().map(Some).chain([None]) {
                let expected = match (service, role) {
                    ("/quorate.v1.Enrollment", _) => true,
                    ("/quorate.v1.Agent", role) => role == Some(Role::Agent),
                    ("/quorate.v1.Standby", role) => role == Some(Role::Coordinator),
                    (_, Some(Role::Viewer)) => reads.contains(&method),
                    (_, Some(Role::Operator)) => {
                        reads.contains(&method) || operates.contains(&method)
                    }
                    (_, Some(Role::Admin)) => true,
                    (_, Some(Role::Agent | Role::Coordinator) | None) => false,
                };
                assert_eq!(allowed.admits(role), expected, "{path} {role:?}");
            }
        }
    }
}
