//! Exchanges a join token for an identity. The key never leaves this node, and the server is verified before the token is sent.

use super::dial;
use super::failure::{LinkFailure, details};
use crate::host::{files, service};
use crate::paths::Paths;
use crate::state::earlier_coordinator;
use crate::state::identity::{AgentIdentity, merge_endpoints, not_enrolled};
use quorate_pki::KeyRequest;
use quorate_proto::limits::MAX_ENROLL_BYTES;
use quorate_proto::token::{JoinToken, is_dns_name, parse_endpoint};
use quorate_proto::v1::enrollment_client::EnrollmentClient;
use quorate_proto::v1::{Code, EnrollRequest, EnrollResponse, Problem, RenewResponse};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tonic::Status;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// Attempts per enrollment. If a response is lost, the request is repeated with the same key.
const ATTEMPTS: u32 = 3;
/// The delay between attempts.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The time limit for one response. Signing takes milliseconds, but a busy coordinator may need seconds.
const TIMEOUT: Duration = Duration::from_secs(30);
const SERVICE: &str = "quorate-agent.service";

#[derive(Default, clap::Args)]
pub struct Options {
    /// Name of the node (default: the name in the token, or the hostname)
    #[arg(long)]
    pub name: Option<String>,
    /// The machine's zone, if the token is for a cluster and names no zone
    #[arg(long)]
    pub zone: Option<String>,
    /// The cloud's ID of the machine, if the token is for a cluster
    #[arg(long, value_name = "ID")]
    pub provider_id: Option<String>,
    /// Replace the existing identity and delete its order journal
    #[arg(long)]
    pub force: bool,
}

/// The key of an enrollment in progress. If the response was lost, the token can be used again with the same key.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
struct PendingKey {
    token_id: String,
    key_pem: String,
    csr_pem: String,
}

pub async fn enroll(
    paths: &Paths,
    token: &JoinToken,
    options: Options,
) -> Result<AgentIdentity, Problem> {
    if !options.force && paths.identity().exists() {
        return Err(Problem::new(Code::AlreadyEnrolled, "this node is already enrolled")
            .at(paths.identity().display().to_string())
            .next("show the identity with: quorate-agent status; replace it with: quorate-agent enroll --force TOKEN"));
    }
    let name = node_name(paths, token, options.name)?;
    let request = pending_key(paths, token)?;
    let machine = EnrollRequest {
        node_name: name,
        csr_pem: request.csr_pem.clone(),
        machine_id: crate::host::machine::machine_id(paths),
        zone: options.zone.unwrap_or_default(),
        provider_id: options.provider_id.unwrap_or_default(),
        ..EnrollRequest::default()
    };
    let answer = request_with_retries(token, &machine).await?;
    let identity = identity_of(token, request, answer)?;
    if options.force {
        stop_daemon().await?;
        earlier_coordinator::remember(paths, &identity)?;
        clear_journal_and_fence(paths)?;
    }
    identity.save(paths)?;
    files::remove(&pending_file(paths))?;
    Ok(identity)
}

/// Adds addresses of the same coordinator. The server there must still present a certificate from the trusted CA. Returns all known
/// addresses in the order in which they are dialed.
pub async fn add_endpoints(paths: &Paths, addresses: &[String]) -> Result<Vec<String>, Problem> {
    let mut identity = AgentIdentity::load(paths)?.ok_or_else(not_enrolled)?;
    for address in addresses {
        parse_endpoint(address)?;
    }
    identity.endpoints = merge_endpoints(&identity.endpoints, addresses);
    // The daemon writes the identity too.
    stop_daemon().await?;
    identity.save(paths)?;
    Ok(identity.endpoints)
}

/// Restarts the daemon so that it loads the new identity. Returns false on a machine without systemd.
pub async fn restart_daemon() -> Result<bool, Problem> {
    if !sd_notify::booted().unwrap_or(false) {
        return Ok(false);
    }
    service::restart(SERVICE).await.map(|()| true)
}

/// Stops the daemon so that it cannot write state that is about to be replaced.
async fn stop_daemon() -> Result<(), Problem> {
    if sd_notify::booted().unwrap_or(false) {
        service::stop(SERVICE).await?;
    }
    Ok(())
}

/// Builds the identity from the key and the coordinator's response.
pub fn identity_of(
    token: &JoinToken,
    request: KeyRequest,
    answer: EnrollResponse,
) -> Result<AgentIdentity, Problem> {
    let granted = RenewResponse {
        certificate_pem: answer.certificate_pem,
        ca_bundle_pem: answer.ca_bundle_pem,
    };
    AgentIdentity::assemble(
        answer.node_id,
        answer.node_name,
        token.addresses().into_iter().map(|it| it.session).collect(),
        request.key_pem,
        granted,
    )
}

/// Sends the enrollment request, with retries. This is the only part of enrollment that uses the network.
pub async fn request_with_retries(
    token: &JoinToken,
    machine: &EnrollRequest,
) -> Result<EnrollResponse, Problem> {
    let mut last = None;
    for attempt in 0..ATTEMPTS {
        if attempt > 0 {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let request = EnrollRequest {
            token_id: token.id.clone(),
            token_secret: token.secret.to_string(),
            ..machine.clone()
        };
        // All addresses lead to the same coordinator, so use the first that responds.
        for address in token.addresses() {
            match request_once(&token.pin, &address.enroll, request.clone()).await {
                Ok(answer) => return Ok(answer),
                Err((problem, false)) => return Err(problem),
                Err((problem, true)) => last = Some(problem),
            }
        }
    }
    Err(last.unwrap_or_else(|| Problem::new(Code::Enroll, "no attempt was made")))
}

/// The flag in the error says whether a retry may succeed.
async fn request_once(
    pin: &str,
    endpoint: &str,
    request: EnrollRequest,
) -> Result<EnrollResponse, (Problem, bool)> {
    let config = quorate_pki::pinned_client_config(pin).map_err(|error| {
        let problem = Problem::new(Code::TokenMalformed, "the token's pin cannot be used");
        (problem.because(error.to_string()), false)
    })?;
    // The handshake, which checks the pin, completes before the token is sent.
    let channel = dial::connect(endpoint, config).await.map_err(|failure| {
        let transient = failure.problem.code == Code::CoordinatorUnreachable;
        (failure.problem, transient)
    })?;
    let mut client = EnrollmentClient::new(channel)
        .max_encoding_message_size(MAX_ENROLL_BYTES)
        .max_decoding_message_size(MAX_ENROLL_BYTES);
    match tokio::time::timeout(TIMEOUT, client.enroll(request)).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => {
            let transient = LinkFailure::is_transient(&status);
            Err((refused(endpoint, &status), transient))
        }
        Err(_) => {
            let problem = Problem::new(
                Code::CoordinatorSilent,
                "the coordinator did not respond to the enrollment request",
            );
            Err((problem.at(endpoint), true))
        }
    }
}

fn refused(endpoint: &str, status: &Status) -> Problem {
    if matches!(
        status.code(),
        tonic::Code::Unauthenticated
            | tonic::Code::PermissionDenied
            | tonic::Code::NotFound
            | tonic::Code::FailedPrecondition
    ) {
        let details = details(status);
        let cause = match details.cause.as_str() {
            "" => status.message().to_owned(),
            cause => format!("{}: {cause}", status.message()),
        };
        let next = match details.next.as_str() {
            "" => "create a new token on the coordinator: quorate token create",
            next => next,
        };
        return Problem::new(Code::TokenRefused, "the coordinator rejected the token")
            .at(endpoint)
            .because(cause)
            .next(next);
    }
    LinkFailure::from_status(endpoint, status).problem
}

fn node_name(paths: &Paths, token: &JoinToken, asked: Option<String>) -> Result<String, Problem> {
    let fixed = (!token.node.is_empty()).then(|| token.node.clone());
    if let (Some(fixed), Some(asked)) = (&fixed, &asked)
        && fixed != asked
    {
        return Err(Problem::new(
            Code::TokenOfAnotherNode,
            format!("the token is for node {fixed}, not {asked}"),
        )
        .next("omit --name, or create a token for this node: quorate token create --node NAME"));
    }
    let name = fixed
        .or(asked)
        .unwrap_or_else(|| crate::host::machine::hostname(paths).to_ascii_lowercase());
    if is_dns_name(&name) {
        return Ok(name);
    }
    Err(
        Problem::new(Code::NodeName, format!("{name:?} is not a valid node name"))
            .because("a node name may contain only lowercase letters, digits, hyphens and dots")
            .next("specify a valid name with --name"),
    )
}

fn pending_key(paths: &Paths, token: &JoinToken) -> Result<KeyRequest, Problem> {
    let file = pending_file(paths);
    if let Some(pending) = files::read_valid_json::<PendingKey>(&file)?
        && pending.token_id == token.id
    {
        return Ok(KeyRequest {
            key_pem: Zeroizing::new(pending.key_pem.clone()),
            csr_pem: pending.csr_pem.clone(),
        });
    }
    let fail =
        |cause: String| Problem::new(Code::Key, "cannot generate a private key").because(cause);
    let request = KeyRequest::generate().map_err(|error| fail(error.to_string()))?;
    let pending = PendingKey {
        token_id: token.id.clone(),
        key_pem: request.key_pem.to_string(),
        csr_pem: request.csr_pem.clone(),
    };
    let bytes = serde_json::to_vec(&pending)
        .map(Zeroizing::new)
        .map_err(|_| fail("the key cannot be serialized".to_owned()))?;
    files::write_atomic(&file, &bytes, 0o600)?;
    Ok(request)
}

/// The journal and the fence of an earlier coordinator do not apply to the new one.
fn clear_journal_and_fence(paths: &Paths) -> Result<(), Problem> {
    files::remove_tree(&paths.journal())?;
    files::remove(&paths.state().join("fence.json"))
}

fn pending_file(paths: &Paths) -> std::path::PathBuf {
    paths.state().join("enroll-pending.json")
}

#[cfg(test)]
mod tests;
