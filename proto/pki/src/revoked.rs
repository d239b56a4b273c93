//! Rejects clients whose certificates are revoked. rustls would verify the CRL's signature at each handshake, which is
//! a third of its signature checks. This verifier checks each CRL once and keeps the serials in a set.
//!
//! It also lets in an agent whose certificate has expired, so that it can ask for a new one. The server must restrict that caller.
//! An agent's certificate that is not valid yet is accepted too, because it was issued while the coordinator's clock was ahead.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

use crate::{Identity, PkiError, Role, der};

/// How long after its expiry an agent's certificate can be renewed. The disk of a forgotten machine is no credential after that.
const RENEWABLE_FOR: Duration = Duration::from_secs(2 * 365 * 24 * 3600);

/// Adds a revocation check to `inner`.
#[derive(Debug)]
pub(crate) struct RevocationVerifier {
    inner: Arc<dyn ClientCertVerifier>,
    /// Each CA's name, and the serials that it has revoked.
    revoked: Vec<(Vec<u8>, BTreeSet<BigUint>)>,
}

impl RevocationVerifier {
    /// Each of the CAs must have signed one of the lists.
    pub fn new(
        inner: Arc<dyn ClientCertVerifier>,
        lists: &[CertificateRevocationListDer<'_>],
        cas: &[CertificateDer<'_>],
    ) -> crate::Result<Self> {
        let wrong = |reason| PkiError::unusable("revocation list", reason);
        let mut parsed = Vec::new();
        for list in lists {
            let Ok(([], list)) = CertificateRevocationList::from_der(list) else {
                return Err(wrong("unreadable".to_owned()));
            };
            parsed.push(list);
        }
        let mut revoked = Vec::new();
        for ca in cas {
            let ca = der::certificate(ca)?;
            let name = ca.subject().as_raw();
            let own = parsed.iter().filter(|list| {
                list.issuer().as_raw() == name && list.verify_signature(ca.public_key()).is_ok()
            });
            let mut own = own.peekable();
            if own.peek().is_none() {
                return Err(wrong(format!("there is none signed by {}", ca.subject())));
            }
            let entries = own.flat_map(|list| list.iter_revoked_certificates());
            revoked.push((
                name.to_vec(),
                entries.map(|it| it.serial().clone()).collect(),
            ));
        }
        Ok(RevocationVerifier { inner, revoked })
    }
}

/// The time within an agent's certificate's validity that is nearest to `now`, unless it expired too long ago.
fn nearest_valid_time(leaf: &CertificateDer<'_>, now: UnixTime) -> Option<UnixTime> {
    Identity::from_cert_der(leaf)
        .ok()
        .filter(|it| it.role == Role::Agent)?;
    let certificate = der::certificate(leaf).ok()?;
    let validity = certificate.validity();
    let start = u64::try_from(validity.not_before.timestamp()).ok()?;
    let expiry = u64::try_from(validity.not_after.timestamp()).ok()?;
    let since_expiry = Duration::from_secs(now.as_secs().saturating_sub(expiry));
    let nearest = Duration::from_secs(now.as_secs().max(start).min(expiry));
    (since_expiry <= RENEWABLE_FOR).then(|| UnixTime::since_unix_epoch(nearest))
}

impl ClientCertVerifier for RevocationVerifier {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verify = |at| self.inner.verify_client_cert(leaf, intermediates, at);
        let verified =
            verify(now).or_else(|error| verify(nearest_valid_time(leaf, now).ok_or(error)?))?;
        let leaf = der::certificate(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let lists = self
            .revoked
            .iter()
            .filter(|(ca, _)| ca == leaf.issuer().as_raw());
        match lists
            .map(|(_, serials)| serials.contains(&leaf.serial))
            .max()
        {
            Some(false) => Ok(verified),
            Some(true) => Err(CertificateError::Revoked.into()),
            None => Err(CertificateError::UnknownRevocationStatus.into()),
        }
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
