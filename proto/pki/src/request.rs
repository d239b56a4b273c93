//! Generates a key and a certificate signing request (CSR).

use std::fmt;

use rcgen::{CertificateParams, DistinguishedName};
use zeroize::Zeroizing;

use crate::{PkiError, Result, key};

/// A private key, which stays on this machine, and the CSR to send to the CA.
pub struct KeyRequest {
    pub key_pem: Zeroizing<String>,
    pub csr_pem: String,
}

impl KeyRequest {
    /// Generates a P-256 key. The CSR is empty, because the issuer alone decides what the certificate contains.
    pub fn generate() -> Result<Self> {
        let key = key::generate()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let csr_pem = params
            .serialize_request(&key)
            .and_then(|request| request.pem())
            .map_err(|e| PkiError::unusable("creating a certificate request", e))?;
        Ok(Self {
            key_pem: key::to_pem(&key),
            csr_pem,
        })
    }
}

impl fmt::Debug for KeyRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyRequest")
            .field("key_pem", &"[redacted]")
            .field("csr_pem", &self.csr_pem)
            .finish()
    }
}
