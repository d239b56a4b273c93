//! Reissues a certificate that kubeadm or quorate created.

use std::time::{Duration, SystemTime};

use rcgen::{KeyPair, KeyUsagePurpose};
use x509_parser::certificate::X509Certificate;
use zeroize::Zeroizing;

use crate::inspect::has_key;
use crate::{Ca, IssuedWithKey, Leaf, Name, PkiError, Result, Usage, der};
use crate::{inspect_der, key, pem};

impl Ca {
    /// Issues a certificate with the current one's subject and usages, and with these names. The key is kept: servers
    /// such as etcd read both files at each handshake, and would otherwise see a mismatched pair while the files are
    /// replaced. A new P-256 key is generated only if the current key is missing or does not match the certificate.
    pub fn reissue(
        &self,
        current_cert_pem: &str,
        current_key_pem: &str,
        names: &[Name],
        validity: Duration,
        now: SystemTime,
    ) -> Result<IssuedWithKey> {
        let certificates = pem::certificates("current certificate", current_cert_pem)?;
        let Some(bytes) = certificates.first() else {
            return Err(PkiError::unusable("current certificate", "is empty"));
        };
        let info = inspect_der(bytes)?;
        let current = der::certificate(bytes)?;
        let leaf = Leaf {
            common_name: info.common_name,
            organization: info.organization,
            names: names.to_vec(),
            uri: None,
            usage: usage(&current)?,
            validity,
        };
        let (key, key_pem) = next_key(bytes, current_key_pem)?;
        let mut uses = Vec::new();
        if has_key_encipherment(&current) {
            uses.push(KeyUsagePurpose::KeyEncipherment);
        }
        Ok(IssuedWithKey {
            issued: self.sign_with(&key, &leaf, &uses, now)?,
            key_pem,
        })
    }
}

fn next_key(certificate: &[u8], current: &str) -> Result<(KeyPair, Zeroizing<String>)> {
    let current_key = key::load("current key", current).ok();
    if let Some(key) = current_key
        && has_key(certificate, &key)?
    {
        return Ok((key, Zeroizing::new(current.to_owned())));
    }
    let fresh = key::generate()?;
    let text = key::to_pem(&fresh);
    Ok((fresh, text))
}

/// The extended key usage, if it is one of the three that kubeadm and quorate issue. Any other is an error.
fn usage(certificate: &X509Certificate<'_>) -> Result<Usage> {
    let extension = certificate.extended_key_usage().ok().flatten();
    let found = extension.map(|it| (it.value.server_auth, it.value.client_auth));
    match found {
        Some((true, true)) => Ok(Usage::Both),
        Some((true, false)) => Ok(Usage::Server),
        Some((false, true)) => Ok(Usage::Client),
        Some((false, false)) | None => Err(PkiError::certificate(
            certificate.subject(),
            "has neither the serverAuth nor the clientAuth extended key usage",
        )),
    }
}

fn has_key_encipherment(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.key_usage().ok().flatten();
    usage.is_some_and(|usage| usage.value.key_encipherment())
}
