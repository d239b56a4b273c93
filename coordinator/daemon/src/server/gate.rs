//! Checks the certificate, the role and the version of a caller before any service sees its request.

use super::authorize::{OPERATOR, RENEW, needs_current_epoch, rule};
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
        let needed = allowed.role_names();
        Err(Problem::new(
            Code::DeniedRole,
            format!("{who} is not allowed to call this method, which needs the role {needed}"),
        )
        .at(path.rsplit('/').next().unwrap_or_default())
        .next("use the context of a user with that role"))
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
mod tests {
    use super::*;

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
}
