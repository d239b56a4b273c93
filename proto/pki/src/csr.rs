//! Parses and verifies certificate signing requests (CSRs).

use rcgen::SubjectPublicKeyInfo;
use rustls_pki_types::CertificateSigningRequestDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry as oid;
use x509_parser::prelude::FromDer;
use x509_parser::public_key::PublicKey;

use crate::{Name, PkiError, Result, der};

/// A request with a 4096-bit RSA key is below 2 KiB.
const MAX_REQUEST: usize = 16 * 1024;

/// The contents of a CSR whose signature was verified.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CsrContents {
    pub common_name: String,
    pub organization: Vec<String>,
    /// The number of other subject attributes.
    pub other_attributes: usize,
    pub names: Vec<Name>,
    /// The number of SANs that are neither DNS names nor IP addresses.
    pub other_names: usize,
}

/// Reads a request in PEM form.
pub fn inspect_request(csr_pem: &str) -> Result<CsrContents> {
    let der = decode(csr_pem)?;
    let request = parse(&der)?;
    verify(&request)?;
    let subject = &request.certification_request_info.subject;
    let text = |value: &x509_parser::x509::AttributeTypeAndValue<'_>| {
        value.as_str().map(str::to_owned).unwrap_or_default()
    };
    let common: Vec<String> = subject.iter_common_name().map(text).collect();
    let organization: Vec<String> = subject.iter_organization().map(text).collect();
    let mut contents = CsrContents {
        other_attributes: subject.iter_attributes().count()
            - organization.len()
            - common.len().min(1),
        common_name: common.into_iter().next().unwrap_or_default(),
        organization,
        ..CsrContents::default()
    };
    for extension in request.requested_extensions().into_iter().flatten() {
        if let ParsedExtension::SubjectAlternativeName(names) = extension {
            names
                .general_names
                .iter()
                .for_each(|name| contents.add_name(name));
        }
    }
    Ok(contents)
}

impl CsrContents {
    fn add_name(&mut self, name: &GeneralName<'_>) {
        if let GeneralName::DNSName(host) = name {
            self.names.push(Name::Dns(host.to_ascii_lowercase()));
        } else if let GeneralName::IPAddress(octets) = name
            && let Some(ip) = der::ip_address(octets)
        {
            self.names.push(Name::Ip(ip));
        } else {
            self.other_names += 1;
        }
    }
}

/// The public key of a request, after checking its type and the signature.
pub(crate) fn requested_key(csr_pem: &str) -> Result<SubjectPublicKeyInfo> {
    let der = decode(csr_pem)?;
    let request = parse(&der)?;
    let spki = &request.certification_request_info.subject_pki;
    let signature = &request.signature_algorithm.algorithm;
    // The parser picks the verification algorithm from the signature type alone, so that type must match the key.
    let fits = match spki.parsed() {
        Ok(PublicKey::EC(_)) => {
            *signature == oid::OID_SIG_ECDSA_WITH_SHA256
                || *signature == oid::OID_SIG_ECDSA_WITH_SHA384
        }
        Ok(PublicKey::RSA(rsa)) => {
            (2048..=4096).contains(&rsa.key_size())
                && [
                    oid::OID_PKCS1_SHA256WITHRSA,
                    oid::OID_PKCS1_SHA384WITHRSA,
                    oid::OID_PKCS1_SHA512WITHRSA,
                ]
                .contains(signature)
        }
        _ => false,
    };
    let key = SubjectPublicKeyInfo::from_der(spki.raw);
    let (true, Ok(key)) = (fits, key) else {
        return Err(PkiError::request(
            "unsupported key: P-256, P-384 or RSA of 2048 to 4096 bits with SHA-2 expected",
        ));
    };
    verify(&request)?;
    Ok(key)
}

fn decode(csr_pem: &str) -> Result<CertificateSigningRequestDer<'static>> {
    if csr_pem.len() > MAX_REQUEST {
        return Err(PkiError::request("larger than 16 KiB"));
    }
    CertificateSigningRequestDer::from_pem_slice(csr_pem.as_bytes())
        .map_err(|_| PkiError::request("not a certificate request in PEM form"))
}

fn parse(der: &[u8]) -> Result<X509CertificationRequest<'_>> {
    match X509CertificationRequest::from_der(der) {
        Ok(([], request)) => Ok(request),
        _ => Err(PkiError::request("unreadable")),
    }
}

fn verify(request: &X509CertificationRequest<'_>) -> Result<()> {
    request
        .verify_signature()
        .map_err(|_| PkiError::request("its signature does not match its public key"))
}
