//! The stored records of certificates, nodes, tokens and users.

use serde::{Deserialize, Serialize};

/// An issued certificate. The record is kept until shortly after the certificate expires.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CertificateRecord {
    pub serial: String,
    /// "agent/<node id>", "admin/root"
    pub identity: String,
    pub issued_unix: i64,
    pub expires_unix: i64,
    pub revoked_unix: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Generated at enrollment and embedded in the certificate.
    pub id: String,
    /// Unique among the nodes that are not revoked.
    pub name: String,
    pub machine_id: String,
    pub enrolled_unix: i64,
    /// The serial number of the newest certificate.
    pub serial: String,
    pub certificate_expires_unix: i64,
    /// The day of the last renewal, in days since 1970. `renewals` counts the renewals on that day.
    #[serde(default)]
    pub renewal_day: i64,
    #[serde(default)]
    pub renewals: u32,
    pub revoked_unix: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TokenRecord {
    pub id: String,
    /// The secret has 256 random bits, so an unsalted hash is safe to store.
    pub secret_sha256: String,
    /// The only node name that may use the token; empty allows any.
    pub node: String,
    pub created_by: String,
    pub created_unix: i64,
    pub expires_unix: i64,
    pub revoked_unix: Option<i64>,
    pub used: Option<TokenUse>,
}

/// Holds enough to repeat the enrollment response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TokenUse {
    pub unix: i64,
    /// The hash of the public key for which the certificate was issued.
    pub key: String,
    pub node_id: String,
    pub node_name: String,
    pub certificate_pem: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UserRecord {
    pub name: String,
    pub role: String,
    pub created_by: String,
    pub created_unix: i64,
}

impl TokenRecord {
    pub fn state(&self, now_unix: i64) -> &'static str {
        if self.used.is_some() {
            "used"
        } else if self.revoked_unix.is_some() {
            "revoked"
        } else if now_unix >= self.expires_unix {
            "expired"
        } else {
            "live"
        }
    }
}
