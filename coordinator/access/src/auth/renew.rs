//! Renews a node's certificate over a connection authenticated with the current one, which stays valid until it expires.
//! A machine that was off for too long renews with its expired certificate.

use super::enroll::AGENT_VALIDITY;
use super::{Auth, NodeRecord, agent_identity};
use quorate_proto::v1::{Code, Problem, RenewResponse};
use quorate_store::{Key, Transaction};
use quorate_system::clock;
use std::net::IpAddr;

/// Each certificate is stored for a month. An agent needs one every three weeks, plus retries if a response was lost or could not be saved.
pub(super) const RENEWALS_PER_DAY: u32 = 16;
const DAY_SECONDS: i64 = 24 * 3600;

/// The connection over which a renewal is requested.
#[derive(Clone, Copy, Debug)]
pub struct Requester {
    pub address: IpAddr,
    /// When the certificate that it has presented expires.
    pub expires_unix: i64,
    pub node_is_connected: bool,
}

/// An expired certificate may come from an old copy of the node's disk. It is accepted only if the node may still be using it.
fn check_expired(node: &NodeRecord, requester: Requester) -> Result<(), Problem> {
    // Earlier releases renewed only with a valid certificate.
    let last_issued = node.certificate_expires_unix - super::seconds(AGENT_VALIDITY);
    let cause = if requester.expires_unix < node.renewed_with_unix.unwrap_or(last_issued) {
        "the node has used a newer certificate since, so this machine is an old copy of it"
    } else if requester.node_is_connected {
        "the node is connected with a valid certificate"
    } else {
        return Ok(());
    };
    let next = format!(
        "if this machine is the node: quorate token create --node {}, then on the machine: quorate-agent enroll --force TOKEN",
        node.name
    );
    let what = "the certificate has expired and cannot be renewed";
    Err(Problem::new(Code::UnauthenticatedExpired, what)
        .because(cause)
        .next(next))
}

impl Auth {
    pub async fn renew(
        &self,
        node_id: &str,
        csr_pem: &str,
        requester: Requester,
    ) -> Result<RenewResponse, Problem> {
        let _issuing = self.issuing.read().await;
        let key = Key::node(node_id);
        let entry = self
            .store
            .entry::<NodeRecord>(&key)?
            .filter(|entry| entry.value.revoked_unix.is_none())
            .ok_or_else(super::not_enrolled)?;
        let mut node = entry.value;
        let mut transaction = Transaction::new();
        if requester.expires_unix <= clock::unix() {
            check_expired(&node, requester)?;
            let expiry = clock::rfc3339(requester.expires_unix.saturating_mul(1_000));
            let detail = format!(
                "node {} from {}, expired at {expiry}",
                node.name, requester.address
            );
            transaction = transaction.audit(&format!("agent/{node_id}"), "renew-expired", detail);
        }
        node.renewed_with_unix = Some(requester.expires_unix);
        let today = clock::unix() / DAY_SECONDS;
        if std::mem::replace(&mut node.renewal_day, today) != today {
            node.renewals = 0;
        }
        if node.renewals >= RENEWALS_PER_DAY {
            let what =
                format!("this node has already received {RENEWALS_PER_DAY} certificates today");
            return Err(Problem::new(Code::ExhaustedRenewals, what)
                .because("its clock is weeks ahead, or its disk is not writable")
                .next("check both on the node; the agent retries automatically"));
        }
        node.renewals += 1;
        let (issued, certificate) = self.sign(
            csr_pem,
            &agent_identity(node_id)?,
            &node.name,
            AGENT_VALIDITY,
        )?;
        node.next_ca = (self.authority.load_full().course())
            .and_then(|it| it.after_renewal(node.next_ca.take()));
        node.serial = certificate.serial.clone();
        node.certificate_expires_unix = certificate.expires_unix;
        let transaction = transaction
            .replace(key, entry.revision, &node)
            .put(Key::certificate(&certificate.serial), &certificate);
        self.store.commit(transaction).await?;
        Ok(RenewResponse {
            certificate_pem: issued.cert_pem,
            ca_bundle_pem: self.ca_pem(),
        })
    }
}
