//! Reads the CAs that clients are to trust.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::file::Contents;
use crate::parsed::Parsed;
use crate::pem;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustedCa {
    pub subject: String,
    /// Such as `2031-05-01`.
    pub expires_on: String,
    pub pem: String,
}

/// The valid CAs in a file. A self-signed certificate counts as one, and the server's certificate in a chain is left out.
pub fn trusted_cas(file: &[u8], now: SystemTime) -> Result<Vec<TrustedCa>> {
    let mut contents = Contents::default();
    let read = contents.read(file, None);
    if !contents.keys.is_empty() || pem::ascii(file).contains("PRIVATE KEY-----") {
        return Err(Error::new(
            "the file has a private key, which the application must not get",
            "give only the CA's certificate",
        ));
    }
    if read.is_err() && contents.encrypted > 0 {
        return Err(Error::new(
            "the file is encrypted, and may have a private key",
            "export only the CA's certificate, as a .pem, .crt, .cer or .p7b file",
        ));
    }
    read?;
    let all = Parsed::all(&contents.certificates)?;
    let Some(first) = all.first() else {
        return Err(Error::new(
            "the file holds no certificate",
            "give the CA's certificate, which usually ends in .pem, .crt, .cer or .p7b; unpack a .zip first",
        ));
    };
    let cas = Vec::from_iter(all.iter().filter(|it| it.may_sign() || it.is_self_signed()));
    let Some(first_ca) = cas.first().copied().map(describe) else {
        return Err(Error::new(
            format!(
                "\"{}\" is a server's certificate, not a CA's",
                first.subject()
            ),
            format!("give the certificate of its issuer, \"{}\"", first.issuer()),
        ));
    };
    let valid = cas.into_iter().filter(|it| now <= it.info.not_after);
    let valid = Vec::from_iter(valid.map(describe));
    match valid.is_empty() {
        true => Err(Error::new(
            format!(
                "the CA \"{}\" expired on {}",
                first_ca.subject, first_ca.expires_on
            ),
            "give its current certificate",
        )),
        false => Ok(valid),
    }
}

fn describe(ca: &Parsed<'_>) -> TrustedCa {
    let end = ca.x509.validity().not_after.to_datetime();
    TrustedCa {
        subject: ca.subject(),
        expires_on: end.date().to_string(),
        pem: pem::certificate(ca.der),
    }
}
