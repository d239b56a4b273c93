//! Reads one certificate and decides whether it is usable.

use super::locations::{KeyLocation, Source};
use crate::host::files;
use crate::kubernetes::kubeconfig::Kubeconfig;
use crate::net::tls_probe::unix;
use quorate_pki::{inspect_pem, pair_matches, signed_by};
use quorate_proto::v1::{CertificateInfo, Code, Problem};
use zeroize::Zeroizing;

/// A certificate and, if available, its key, in PEM format.
struct Pems {
    certificate: String,
    key: Option<Zeroizing<String>>,
}

pub fn inspect(source: &Source) -> CertificateInfo {
    let named = CertificateInfo {
        location: source.location.clone(),
        kind: source.kind.to_owned(),
        renewable: source.renewable,
        ..CertificateInfo::default()
    };
    match read(source).and_then(|pems| describe(source, named.clone(), &pems)) {
        Ok(info) => info,
        Err(problem) => CertificateInfo {
            problem: Some(problem),
            ..named
        },
    }
}

fn read(source: &Source) -> Result<Pems, Problem> {
    if source.key == KeyLocation::Kubeconfig {
        let config = Kubeconfig::read(&source.path)?;
        return Ok(Pems {
            certificate: config.certificate_pem,
            key: Some(config.key_pem),
        });
    }
    let text = Zeroizing::new(files::read_text(&source.path)?);
    let key = match &source.key {
        KeyLocation::Unchecked | KeyLocation::Kubeconfig => None,
        KeyLocation::SameFile => Some(text.clone()),
        KeyLocation::File(path) => Some(Zeroizing::new(files::read_text(path)?)),
    };
    Ok(Pems {
        certificate: text.as_str().to_owned(),
        key,
    })
}

fn describe(
    source: &Source,
    named: CertificateInfo,
    pems: &Pems,
) -> Result<CertificateInfo, Problem> {
    let invalid = |what: String| Problem::new(Code::Certificate, what).at(&source.location);
    let first = inspect_pem(&pems.certificate)
        .map_err(|error| invalid(format!("cannot parse the certificate: {error}")))?
        .into_iter()
        .next()
        .ok_or_else(|| invalid("the file contains no certificate".to_owned()))?;
    Ok(CertificateInfo {
        subject: first.subject,
        issuer: first.issuer,
        names: first.names.iter().map(ToString::to_string).collect(),
        not_before_unix: unix(first.not_before),
        not_after_unix: unix(first.not_after),
        issued_unix: unix(first.issued),
        serial: first.serial,
        ca: first.is_ca,
        problem: verify(source, pems),
        ..named
    })
}

/// Checks that the certificate matches its key and is signed by its CA.
fn verify(source: &Source, pems: &Pems) -> Option<Problem> {
    let invalid = |what: &str| Problem::new(Code::Certificate, what).at(&source.location);
    if let Some(key) = &pems.key
        && !pair_matches(&pems.certificate, key)
    {
        return Some(
            invalid("the certificate does not match its private key")
                .because("one of the two was replaced without the other")
                .next("renew the node's certificates"),
        );
    }
    let ca = source.ca.as_ref()?;
    let Ok(Some(ca)) = files::read_optional(ca) else {
        return Some(invalid(
            "cannot read the CA certificate that should have signed this certificate",
        ));
    };
    match signed_by(&pems.certificate, &String::from_utf8_lossy(&ca)) {
        Ok(true) => None,
        Ok(false) => Some(
            invalid("the certificate is not signed by the cluster's CA on this node")
                .because("the CA was replaced, or the file belongs to another cluster"),
        ),
        Err(error) => {
            Some(invalid("cannot verify the certificate's signature").because(error.to_string()))
        }
    }
}
