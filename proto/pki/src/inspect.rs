//! Parses certificates and checks their signatures and keys.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use rcgen::KeyPair;
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::extensions::GeneralName;

use crate::{Name, PkiError, Result, der, key, pem};

/// How far a certificate is backdated, for peers whose clock is behind.
pub const SKEW: Duration = Duration::from_secs(5 * 60);

/// The readable parts of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    pub subject: String,
    pub issuer: String,
    /// Empty if there is none.
    pub common_name: String,
    /// Lower-case hex.
    pub serial: String,
    /// SHA-256 of the DER, lower-case hex.
    pub fingerprint: String,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
    /// The time of issue. A certificate that does not record it was backdated by [`SKEW`] or, by kubeadm, to the start
    /// of its CA's validity.
    pub issued: SystemTime,
    /// Host names as written (a wildcard stays one) and addresses.
    pub names: Vec<Name>,
    pub uris: Vec<String>,
    pub is_ca: bool,
    pub organization: Vec<String>,
}

impl CertificateInfo {
    /// Whether the certificate names exactly this host or address. Host names are compared case-insensitively. A
    /// wildcard matches nothing, because quorate neither issues nor needs one.
    pub fn covers(&self, name: &Name) -> bool {
        self.names.iter().any(|own| match (own, name) {
            (Name::Dns(a), Name::Dns(b)) => !a.contains('*') && a.eq_ignore_ascii_case(b),
            (Name::Ip(a), Name::Ip(b)) => a == b,
            (Name::Dns(_), Name::Ip(_)) | (Name::Ip(_), Name::Dns(_)) => false,
        })
    }
}

/// Reads every certificate of a PEM text, at least one, in order.
pub fn inspect_pem(text: &str) -> Result<Vec<CertificateInfo>> {
    pem::certificates("certificate", text)?
        .iter()
        .map(|cert| inspect_der(cert))
        .collect()
}

/// Reads one certificate.
pub fn inspect_der(bytes: &[u8]) -> Result<CertificateInfo> {
    let cert = der::certificate(bytes)?;
    let mut names = Vec::new();
    let mut uris = Vec::new();
    for name in der::subject_names(&cert)? {
        // quorate does not use the other kinds of names.
        if let GeneralName::DNSName(host) = name {
            names.push(Name::Dns((*host).to_owned()));
        } else if let GeneralName::URI(uri) = name {
            uris.push((*uri).to_owned());
        } else if let GeneralName::IPAddress(octets) = name {
            names.push(Name::Ip(address(&cert, octets)?));
        }
    }
    let subject = cert.subject();
    let not_before = der::system_time(cert.validity().not_before);
    Ok(CertificateInfo {
        subject: subject.to_string(),
        issuer: cert.issuer().to_string(),
        common_name: text(subject.iter_common_name()).next().unwrap_or_default(),
        organization: text(subject.iter_organization()).collect(),
        serial: der::format_serial(cert.raw_serial()),
        fingerprint: hex::encode(der::sha256(bytes)),
        not_before,
        issued: der::issue_time(&cert).unwrap_or(not_before + SKEW),
        not_after: der::system_time(cert.validity().not_after),
        names,
        uris,
        is_ca: cert.is_ca(),
    })
}

fn text<'a>(
    attributes: impl Iterator<Item = &'a x509_parser::x509::AttributeTypeAndValue<'a>>,
) -> impl Iterator<Item = String> {
    attributes.filter_map(|value| value.as_str().ok().map(str::to_owned))
}

fn address(cert: &X509Certificate<'_>, octets: &[u8]) -> Result<IpAddr> {
    der::ip_address(octets).ok_or_else(|| {
        let reason = format!("has an address of {} bytes", octets.len());
        PkiError::certificate(cert.subject(), reason)
    })
}

/// Whether key and (first) certificate belong together. Anything unreadable does not match.
pub fn pair_matches(cert_pem: &str, key_pem: &str) -> bool {
    let pair = || -> Result<bool> {
        let key = key::load("key", key_pem)?;
        let certs = pem::certificates("certificate", cert_pem)?;
        certs.first().map_or(Ok(false), |cert| has_key(cert, &key))
    };
    pair().unwrap_or(false)
}

/// Whether the (first) certificate was signed by one of the CAs in `ca_pem`. Dates are not checked.
pub fn signed_by(cert_pem: &str, ca_pem: &str) -> Result<bool> {
    let certs = pem::certificates("certificate", cert_pem)?;
    certs
        .first()
        .map_or(Ok(false), |cert| der_signed_by(cert, ca_pem))
}

/// [`signed_by`] for one certificate in DER.
pub fn der_signed_by(certificate: &[u8], ca_pem: &str) -> Result<bool> {
    for ca in pem::certificates("CA certificate", ca_pem)? {
        if is_signed_by(certificate, &ca)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Checks the issuer name, the CA flag and the signature.
pub(crate) fn is_signed_by(cert: &[u8], ca: &[u8]) -> Result<bool> {
    let cert = der::certificate(cert)?;
    let ca = der::certificate(ca)?;
    if cert.issuer().as_raw() != ca.subject().as_raw() || !der::may_sign_certificates(&ca) {
        return Ok(false);
    }
    match cert.verify_signature(Some(ca.public_key())) {
        Ok(()) => Ok(true),
        // Returning false would reject a signature that was never checked.
        Err(X509Error::SignatureUnsupportedAlgorithm) => Err(PkiError::certificate(
            cert.subject(),
            "is signed with an algorithm that cannot be checked here",
        )),
        Err(_) => Ok(false),
    }
}

/// Whether `key` is the private half of the certificate's key.
pub(crate) fn has_key(cert: &[u8], key: &KeyPair) -> Result<bool> {
    let cert = der::certificate(cert)?;
    // Compare the raw key, because its parameters have more than one valid encoding.
    Ok(cert.public_key().subject_public_key.data.as_ref() == key.public_key_raw())
}
