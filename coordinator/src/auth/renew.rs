//! Renews a node's certificate over a connection authenticated with the current one, which stays valid until it expires.

use super::enroll::AGENT_VALIDITY;
use super::{Auth, NodeRecord, agent_identity};
use crate::clock;
use crate::store::{Key, Transaction};
use quorate_proto::v1::{Code, Problem, RenewResponse};

/// Each certificate is stored for a month. An agent needs one every three weeks, plus retries if a response was lost or could not be saved.
pub(super) const RENEWALS_PER_DAY: u32 = 16;
const DAY_SECONDS: i64 = 24 * 3600;

impl Auth {
    pub async fn renew(&self, node_id: &str, csr_pem: &str) -> Result<RenewResponse, Problem> {
        let key = Key::node(node_id);
        let entry = self
            .store
            .entry::<NodeRecord>(&key)?
            .filter(|entry| entry.value.revoked_unix.is_none())
            .ok_or_else(super::not_enrolled)?;
        let mut node = entry.value;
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
        node.serial = certificate.serial.clone();
        node.certificate_expires_unix = certificate.expires_unix;
        let transaction = Transaction::new()
            .unchanged(key.clone(), entry.revision)
            .put(key, &node)
            .put(Key::certificate(&certificate.serial), &certificate);
        self.store.commit(transaction).await?;
        Ok(RenewResponse {
            certificate_pem: issued.cert_pem,
            ca_bundle_pem: self.ca_pem().to_owned(),
        })
    }
}
