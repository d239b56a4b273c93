//! Enrolls a machine that presents a join token. The transaction that records the certificate also marks the token as used.

use super::admission::{Admission, Holder, decide, denied};
use super::tokens::{check_node_name, hash};
use super::{
    Auth, CertificateRecord, JoinRecord, JoinState, MAX_CONFLICTS, NodeRecord, Placement,
    TokenRecord, TokenUse, agent_identity, lock,
};
use crate::sessions::Node;
use quorate_pki::spki_pin_of_cert_pem;
use quorate_proto::coordinators::CLUSTER;
use quorate_proto::v1::{Class, Code, EnrollRequest, EnrollResponse, Problem};
use quorate_spec::file::Role;
use quorate_spec::{is_label_value, is_provider_id};
use quorate_store::{Entry, Key, Transaction};
use quorate_system::clock;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use subtle::ConstantTimeEq;
use ulid::Ulid;

/// Agents renew after about two thirds of this time. A revoked node is rejected by identity, even if its certificate is valid.
pub const AGENT_VALIDITY: Duration = Duration::from_secs(30 * 24 * 3600);
const MAX_MACHINE_ID: usize = 64;

/// Fails if the token does not cover the node with this name.
pub type NameCheck<'a> = &'a (dyn Fn(&TokenRecord, &str) -> Result<(), Problem> + Sync);

pub struct Enrolled {
    pub response: EnrollResponse,
    /// The node that had this name before. The caller must close its session.
    pub replaced: Option<Node>,
}

impl Auth {
    /// `connected` says whether a node with the requested name is currently connected.
    pub async fn enroll(
        &self,
        peer: IpAddr,
        request: &EnrollRequest,
        connected: bool,
        check_name: NameCheck<'_>,
    ) -> Result<Enrolled, Problem> {
        if !lock(&self.failures).allows(peer, Instant::now()) {
            return Err(Problem::new(
                Code::ExhaustedTries,
                "too many failed enrollments from this address",
            )
            .at(peer.to_string())
            .next("wait a minute, then check the token"));
        }
        for _ in 0..MAX_CONFLICTS {
            match self.try_enroll(request, connected, check_name).await {
                Err(problem) if problem.code == Code::ConflictChanged => {}
                Err(problem) => {
                    self.record_denial(peer, request, &problem).await;
                    return Err(problem);
                }
                Ok(enrolled) => return Ok(enrolled),
            }
        }
        Err(Problem::new(
            Code::ConflictChanged,
            "the node or its token keeps being modified concurrently",
        )
        .next("try again"))
    }

    /// Enrolls the agent of the coordinators' etcd on a machine. It needs no token, because the coordinator itself delivers the certificate.
    pub async fn enroll_etcd_agent(
        &self,
        who: &str,
        name: &str,
        csr_pem: &str,
    ) -> Result<EnrollResponse, Problem> {
        let id = Ulid::generate().to_string().to_lowercase();
        let (issued, certificate) =
            self.sign(csr_pem, &agent_identity(&id)?, name, AGENT_VALIDITY)?;
        let placement = Placement {
            cluster: CLUSTER.to_owned(),
            cluster_id: String::new(),
            roles: vec![Role::Etcd],
            zone: String::new(),
        };
        let node = new_node(&id, name, "", &certificate, Some(placement));
        let transaction = registration(&node, &certificate)
            .absent(Key::node_name(name))
            .audit(who, "enroll", format!("node {name}"));
        self.store.commit(transaction).await?;
        Ok(EnrollResponse {
            certificate_pem: issued.cert_pem,
            ca_bundle_pem: self.ca_pem(),
            node_id: id,
            node_name: name.to_owned(),
        })
    }

    /// Counts and audits a denied attempt. Server-side failures, such as a full disk, are not held against the caller.
    async fn record_denial(&self, peer: IpAddr, request: &EnrollRequest, problem: &Problem) {
        if problem.class() != Some(Class::Denied) {
            return;
        }
        lock(&self.failures).failed(peer, Instant::now());
        let short = |text: &str| text.chars().take(64).collect::<String>();
        let detail = format!(
            "{} from {peer}: token {:?} for node {:?}",
            problem.code,
            short(&request.token_id),
            short(&request.node_name)
        );
        // The spelling of the actor is part of stored audit entries.
        let audit = Transaction::new().audit("enrolment", "enroll-refused", detail);
        if let Err(error) = self.store.commit(audit).await {
            tracing::warn!(%error, "cannot write the audit entry for a denied enrollment");
        }
    }

    async fn try_enroll(
        &self,
        request: &EnrollRequest,
        connected: bool,
        check_name: NameCheck<'_>,
    ) -> Result<Enrolled, Problem> {
        let _issuing = self.issuing.read().await;
        let _turn = match self.matching_token(request)?.value.count {
            Some(_) => Some(self.shared_tokens.lock().await),
            None => None,
        };
        let token = self.matching_token(request)?;
        let name = requested_name(&token.value, request)?;
        check_location(request)?;
        let holder = self.node_by_name(name)?;
        let id = Ulid::generate().to_string().to_lowercase();
        let identity = agent_identity(&id)?;
        let (issued, certificate) = self.sign(&request.csr_pem, &identity, name, AGENT_VALIDITY)?;
        let key = spki_pin_of_cert_pem(&issued.cert_pem).map_err(super::problem)?;
        let known = holder.as_ref().map(|one| Holder {
            machine_id: &one.value.machine_id,
            connected,
        });
        match decide(&token.value, name, request, &key, known, clock::unix())? {
            Admission::Repeat(used) => Ok(Enrolled {
                response: self.response(used),
                replaced: None,
            }),
            Admission::Enroll => {
                let placement = token.value.placement.clone();
                check_name(&token.value, name)?;
                let node = new_node(&id, name, &request.machine_id, &certificate, placement);
                let used = TokenUse {
                    unix: clock::unix(),
                    key,
                    node_id: id,
                    node_name: name.to_owned(),
                    certificate_pem: issued.cert_pem,
                };
                self.record(
                    request,
                    token,
                    used.clone(),
                    &node,
                    &certificate,
                    holder.as_ref(),
                )
                .await?;
                let replaced = holder.map(|old| old.value);
                if let Some(old) = &replaced {
                    self.deny_node(&old.id)?;
                }
                Ok(Enrolled {
                    response: self.response(used),
                    replaced: replaced.map(Node::from),
                })
            }
        }
    }

    /// Finds the token by ID and secret. A wrong ID and a wrong secret cause the same error and take the same time.
    fn matching_token(&self, request: &EnrollRequest) -> Result<Entry<TokenRecord>, Problem> {
        let found = self
            .store
            .entry::<TokenRecord>(&Key::token(&request.token_id))?;
        let given = hash(&request.token_secret);
        let stored = found
            .as_ref()
            .map(|entry| entry.value.secret_sha256.as_str());
        let nothing = "0".repeat(given.len());
        let same = given
            .as_bytes()
            .ct_eq(stored.unwrap_or(&nothing).as_bytes());
        found.filter(|_| bool::from(same)).ok_or_else(|| {
            denied(
                Code::DeniedToken,
                "the token is not known to this coordinator",
            )
            .because("it was mistyped, or created by another coordinator")
        })
    }

    async fn record(
        &self,
        request: &EnrollRequest,
        token: Entry<TokenRecord>,
        used: TokenUse,
        node: &NodeRecord,
        certificate: &CertificateRecord,
        holder: Option<&Entry<NodeRecord>>,
    ) -> Result<(), Problem> {
        let token_key = Key::token(&token.value.id);
        let consumed = token.value.with_use(used);
        let mut transaction = registration(node, certificate)
            .replace(token_key, token.revision, &consumed)
            .audit(
                &format!("agent/{}", node.id),
                "enroll",
                format!(
                    "node {} with token {} of {}",
                    node.name, consumed.id, consumed.created_by
                ),
            );
        if let Some(mut placement) = consumed.placement {
            if placement.zone.is_empty() {
                placement.zone.clone_from(&request.zone);
            }
            let join = JoinRecord {
                node_id: node.id.clone(),
                placement,
                requested_by: consumed.created_by,
                state: JoinState::Waiting,
                provider_id: request.provider_id.clone(),
            };
            transaction = transaction.put(Key::join(&node.name), &join);
        }
        transaction = match holder {
            None => transaction.absent(Key::node_name(&node.name)),
            Some(old) => {
                let key = Key::node(&old.value.id);
                self.with_node_revoked(transaction.unchanged(key, old.revision), &old.value)?
            }
        };
        self.store.commit(transaction).await?;
        Ok(())
    }

    fn response(&self, used: TokenUse) -> EnrollResponse {
        EnrollResponse {
            certificate_pem: used.certificate_pem,
            ca_bundle_pem: self.ca_pem(),
            node_id: used.node_id,
            node_name: used.node_name,
        }
    }
}

fn new_node(
    id: &str,
    name: &str,
    machine_id: &str,
    certificate: &CertificateRecord,
    placement: Option<Placement>,
) -> NodeRecord {
    NodeRecord {
        id: id.to_owned(),
        name: name.to_owned(),
        machine_id: machine_id.to_owned(),
        enrolled_unix: clock::unix(),
        serial: certificate.serial.clone(),
        certificate_expires_unix: certificate.expires_unix,
        placement,
        next_ca: certificate.next_ca.clone().map(|subject| super::NextCaUse {
            subject,
            is_confirmed: true,
        }),
        ..NodeRecord::default()
    }
}

fn registration(node: &NodeRecord, certificate: &CertificateRecord) -> Transaction {
    Transaction::new()
        .put(Key::node(&node.id), node)
        .put(Key::node_name(&node.name), &node.id)
        .put(Key::certificate(&certificate.serial), certificate)
}

fn check_location(request: &EnrollRequest) -> Result<(), Problem> {
    if !is_label_value(&request.zone) {
        return Err(
            Problem::new(Code::InvalidZone, "the zone is not a valid label value")
                .next("set --zone or QUORATE_ZONE to a name such as eu-west-1a"),
        );
    }
    if !is_provider_id(&request.provider_id) {
        return Err(Problem::new(
            Code::InvalidProviderId,
            "the provider ID is too long, or has spaces or special characters",
        )
        .next("set --provider-id or QUORATE_PROVIDER_ID to an ID such as aws:///ZONE/INSTANCE"));
    }
    Ok(())
}

/// Returns the requested node name, or the token's if the request has none.
fn requested_name<'a>(
    token: &'a TokenRecord,
    request: &'a EnrollRequest,
) -> Result<&'a str, Problem> {
    let name = match request.node_name.is_empty() {
        true => &token.node,
        false => &request.node_name,
    };
    check_node_name(name)?;
    let machine = &request.machine_id;
    let plain = machine
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || b == b'-');
    if machine.is_empty() || machine.len() > MAX_MACHINE_ID || !plain {
        return Err(
            Problem::new(Code::InvalidMachineId, "the machine ID is invalid")
                .next("check /etc/machine-id on the node"),
        );
    }
    Ok(name)
}
