//! Decides who may call the coordinator: its CA, join tokens, nodes, users and revocation.
//!
//! Functions that revoke an identity return it. The caller must close its sessions.

mod admission;
mod authority;
mod course;
mod enroll;
mod files;
mod housekeeping;
mod rate_limit;
mod records;
mod renew;
mod revoke;
mod rotation;
mod tokens;
mod users;

pub use authority::install_rotated_ca;
pub use enroll::{AGENT_VALIDITY, Enrolled};
pub use files::{Files, server_names};
pub use rate_limit::source;
pub use records::{
    CertificateRecord, JoinRecord, JoinState, NextCaUse, NodeRecord, Placement, TokenRecord,
    TokenUse, UserRecord, join_refusal,
};
pub use renew::Requester;
pub use rotation::agents_locked_out;
pub use tokens::{MAX_COUNT, NewToken, TokenScope};
pub use users::MAX_USER_VALIDITY;

use arc_swap::ArcSwap;
use authority::Authority;
use quorate_pki::{
    CertificateInfo as Inspected, Identity, Issued, Leaf, Name, PkiError, Role, TlsMaterial, Usage,
    enroll_server_config, inspect_pem,
};
use quorate_proto::sync::lock;
use quorate_proto::v1::{CertificateInfo, Code, Problem};
use quorate_store::{Entry, Key, Kind, Store, StoreError};
use quorate_system::clock;
use rate_limit::FailureLimit;
use revoke::Denied;
use rustls::ServerConfig;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;
use zeroize::Zeroizing;

/// How often a transaction is tried when it conflicts with a concurrent one.
const MAX_CONFLICTS: usize = 5;

pub struct Auth {
    authority: ArcSwap<Authority>,
    /// Read from the signing of a certificate until its commit, so that a rotation knows every certificate when it changes the CAs.
    issuing: tokio::sync::RwLock<()>,
    files: Files,
    names: Mutex<Vec<Name>>,
    store: Arc<Store>,
    denied: RwLock<Denied>,
    failures: Mutex<FailureLimit>,
    /// Enrollments with a token for several machines take turns, because each rewrites the token's record. So does the revocation
    /// of a user, which rewrites the records of all their tokens.
    shared_tokens: tokio::sync::Mutex<()>,
    material: Mutex<TlsMaterial>,
    mutual: ArcSwap<ServerConfig>,
    enroll: ArcSwap<ServerConfig>,
}

impl Auth {
    /// `names` are the SANs of the serving certificate.
    pub fn open(state: &Path, names: Vec<Name>, store: Arc<Store>) -> Result<Self, Problem> {
        let files = Files::new(state);
        let authority = Authority::load(&files, &store)?;
        let now = clock::now();
        let material = files.server_material(&authority.ca, &names, now)?;
        let denied = Denied::load(&store)?;
        let mutual = denied.mutual_config(&authority, &material)?;
        let enroll = enroll_server_config(&material).map_err(problem)?;
        Ok(Auth {
            authority: ArcSwap::from_pointee(authority),
            issuing: tokio::sync::RwLock::default(),
            files,
            names: Mutex::new(names),
            store,
            denied: RwLock::new(denied),
            failures: Mutex::default(),
            shared_tokens: tokio::sync::Mutex::default(),
            material: Mutex::new(material),
            mutual: ArcSwap::from_pointee(mutual),
            enroll: ArcSwap::from_pointee(enroll),
        })
    }

    /// The TLS configuration for agents and operators, which requires a client certificate.
    pub fn mutual_config(&self) -> Arc<ServerConfig> {
        self.mutual.load_full()
    }

    /// The TLS configuration of the enrollment listener.
    pub fn enroll_config(&self) -> Arc<ServerConfig> {
        self.enroll.load_full()
    }

    /// The serving certificate and its key.
    pub fn serving_pair(&self) -> (String, Zeroizing<String>) {
        let material = lock(&self.material);
        (material.cert_chain_pem.clone(), material.key_pem.clone())
    }

    /// The CAs that clients are to trust.
    pub fn ca_pem(&self) -> String {
        self.authority.load_full().bundle()
    }

    /// The certificate and the key of the CA in the state directory.
    pub fn ca_pair(&self) -> (String, Zeroizing<String>) {
        let ca = &self.authority.load_full().ca;
        (ca.cert_pem().to_owned(), ca.key_pem().clone())
    }

    pub fn pin(&self) -> String {
        self.authority.load_full().ca.spki_pin()
    }

    /// Creates a proof that any holder of the same CA can verify; see [`quorate_pki::Ca::seal`].
    pub fn seal(&self, purpose: &str, data: &[u8]) -> Vec<u8> {
        self.authority.load_full().ca.seal(purpose, data)
    }

    pub fn is_sealed(&self, purpose: &str, data: &[u8], seal: &[u8]) -> bool {
        self.authority.load_full().ca.is_sealed(purpose, data, seal)
    }

    /// The node's record, unless the node is revoked.
    pub fn node(&self, id: &str) -> Result<Option<NodeRecord>, StoreError> {
        let node: Option<NodeRecord> = self.store.read(&Key::node(id))?;
        Ok(node.filter(|node| node.revoked_unix.is_none()))
    }

    pub fn nodes(&self) -> Result<Vec<NodeRecord>, StoreError> {
        self.store.all(Kind::Node)
    }

    pub fn certificates(&self) -> Result<Vec<CertificateRecord>, StoreError> {
        self.store.all(Kind::Certificate)
    }

    /// The coordinator's CA certificate and serving certificate.
    pub fn own_certificates(&self) -> Result<Vec<CertificateInfo>, Problem> {
        let serving = lock(&self.material).cert_chain_pem.clone();
        let serving = inspect_pem(&serving).map_err(problem)?;
        let ca = certificate_info(
            "ca",
            &self.files.ca_cert(),
            self.authority.load_full().ca.info(),
        );
        let serving = serving.first();
        let serving =
            serving.map(|info| certificate_info("server", &self.files.server_cert(), info));
        Ok(std::iter::once(ca).chain(serving).collect())
    }

    fn node_by_name(&self, name: &str) -> Result<Option<Entry<NodeRecord>>, StoreError> {
        let id: Option<String> = self.store.read(&Key::node_name(name))?;
        match id {
            Some(id) => self.store.entry(&Key::node(&id)),
            None => Ok(None),
        }
    }

    fn sign(
        &self,
        csr_pem: &str,
        identity: &Identity,
        common_name: &str,
        validity: Duration,
    ) -> Result<(Issued, CertificateRecord), Problem> {
        let leaf = leaf(identity, common_name, validity);
        let authority = self.authority.load_full();
        let next = authority.next_signer();
        let issued = next
            .unwrap_or(&authority.ca)
            .sign_request(csr_pem, &leaf, clock::now())
            .map_err(problem)?;
        let record = CertificateRecord {
            serial: issued.serial.clone(),
            identity: identity.to_string(),
            issued_unix: clock::unix(),
            expires_unix: clock::to_unix(issued.not_after),
            revoked_unix: None,
            next_ca: next.map(|ca| ca.info().subject.clone()),
        };
        Ok((issued, record))
    }
}

/// Describes a certificate in the coordinator's state directory.
fn certificate_info(kind: &str, location: &Path, info: &Inspected) -> CertificateInfo {
    CertificateInfo {
        location: location.display().to_string(),
        kind: kind.to_owned(),
        subject: info.subject.clone(),
        issuer: info.issuer.clone(),
        names: info.names.iter().map(ToString::to_string).collect(),
        not_before_unix: clock::to_unix(info.not_before),
        not_after_unix: clock::to_unix(info.not_after),
        serial: info.serial.clone(),
        ca: info.is_ca,
        ..CertificateInfo::default()
    }
}

/// A client certificate template. Authorization uses only the role and ID in its URI SAN.
pub fn leaf(identity: &Identity, common_name: &str, validity: Duration) -> Leaf {
    // The common name is only informational, so it can be truncated.
    let common_name: String = common_name.chars().take(64).collect();
    Leaf {
        uri: Some(identity.to_uri()),
        ..Leaf::new(&common_name, Usage::Client, validity)
    }
}

pub(crate) fn agent_identity(id: &str) -> Result<Identity, Problem> {
    Identity::new(Role::Agent, id).map_err(problem)
}

/// Reports errors caused by the caller's input as `invalid-request`, and all others as internal.
pub fn problem(error: PkiError) -> Problem {
    let code = match matches!(error, PkiError::Refused(_)) {
        true => Code::InvalidRequest,
        false => Code::Authority,
    };
    Problem::new(code, error.to_string())
}

fn seconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs()).unwrap_or(i64::MAX)
}

/// The error for a valid certificate whose node is revoked or has no record.
pub fn not_enrolled() -> Problem {
    Problem::new(Code::DeniedNode, "this node is no longer enrolled")
        .next("enroll it again with a new token")
}

#[cfg(test)]
pub(crate) mod tests;
