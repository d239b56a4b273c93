//! A node asks for its next certificate, over the one it has. The old one stays valid until it expires.

use super::enroll::AGENT_VALIDITY;
use super::{Authority, NodeRecord, agent_identity};
use crate::clock;
use crate::store::{Key, Transaction};
use quorate_proto::v1::{Problem, RenewResponse};

/// Each is on record for a month. An agent needs one in three weeks, and another if the answer was lost or could not be written down.
pub(super) const RENEWALS_A_DAY: u32 = 16;
const DAY_SECONDS: i64 = 24 * 3600;

impl Authority {
    pub async fn renew(&self, node_id: &str, csr_pem: &str) -> Result<RenewResponse, Problem> {
        let key = Key::node(node_id);
        let entry = self
            .store
            .entry::<NodeRecord>(&key)?
            .filter(|entry| entry.value.revoked_unix.is_none())
            .ok_or_else(|| {
                Problem::new("denied-node", "this node is not known here any more")
                    .next("enrol it again with a new token")
            })?;
        let mut node = entry.value;
        let today = clock::unix() / DAY_SECONDS;
        if std::mem::replace(&mut node.renewal_day, today) != today {
            node.renewals = 0;
        }
        if node.renewals >= RENEWALS_A_DAY {
            let what = format!("this node got {RENEWALS_A_DAY} certificates today already");
            return Err(Problem::new("exhausted-renewals", what)
                .because("its clock is weeks ahead, or its disk takes nothing")
                .next("check both on the node; its agent asks again by itself"));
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
