//! Small helpers around the certificate parser.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::CustomExtension;
use sha2::{Digest, Sha256};
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry::{OID_X509_EXT_SUBJECT_ALT_NAME, Oid};
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;

use crate::{PkiError, Result};

/// Common PKI's DateOfCertGen extension: the time of issue, for a certificate whose validity starts at another time.
const DATE_OF_CERT_GEN: [u64; 6] = [1, 3, 36, 8, 3, 1];

/// Parses exactly one certificate and rejects trailing data.
pub(crate) fn certificate(der: &[u8]) -> Result<X509Certificate<'_>> {
    match X509Certificate::from_der(der) {
        Ok(([], cert)) => Ok(cert),
        Ok(_) => Err(PkiError::certificate("(DER)", "has trailing data")),
        Err(e) => Err(PkiError::certificate("(DER)", format!("unreadable: {e}"))),
    }
}

/// All subject alternative names; an unreadable or repeated extension is an error rather than
/// an empty list, because callers decide about trust with the answer.
pub(crate) fn subject_names<'a>(cert: &'a X509Certificate<'a>) -> Result<&'a [GeneralName<'a>]> {
    let mut found: Option<&[GeneralName<'a>]> = None;
    for extension in cert.extensions() {
        if extension.oid != OID_X509_EXT_SUBJECT_ALT_NAME {
            continue;
        }
        let ParsedExtension::SubjectAlternativeName(names) = extension.parsed_extension() else {
            return Err(PkiError::certificate(
                cert.subject(),
                "its subject alternative names are unreadable",
            ));
        };
        if found.replace(&names.general_names).is_some() {
            return Err(PkiError::certificate(
                cert.subject(),
                "has subject alternative names twice",
            ));
        }
    }
    Ok(found.unwrap_or_default())
}

/// Whether the certificate is a CA that may sign certificates.
pub(crate) fn may_sign_certificates(cert: &X509Certificate<'_>) -> bool {
    let usage = match cert.key_usage() {
        Ok(Some(usage)) => usage.value.key_cert_sign(),
        Ok(None) => true,
        Err(_) => false,
    };
    usage && cert.is_ca()
}

/// The address in an IP SAN, if it has 4 or 16 bytes.
pub(crate) fn ip_address(octets: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(octets).map(IpAddr::from).ok();
    four.or_else(|| <[u8; 16]>::try_from(octets).map(IpAddr::from).ok())
}

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

/// `sha256:<hex>` of a public key, the form kubeadm prints as discovery hash.
pub(crate) fn format_pin(hash: &[u8; 32]) -> String {
    format!("sha256:{}", hex::encode(hash))
}

pub(crate) fn parse_pin(pin: &str) -> Result<[u8; 32]> {
    let mut hash = [0; 32];
    pin.strip_prefix("sha256:")
        .and_then(|digits| hex::decode_to_slice(digits, &mut hash).ok())
        .ok_or_else(|| {
            let start = String::from_iter(pin.chars().take(100));
            PkiError::unusable(
                format!("CA pin {start:?}"),
                "expected \"sha256:\" and 64 hex digits",
            )
        })?;
    Ok(hash)
}

/// A serial number as lower-case hex without the sign byte DER may need.
pub(crate) fn format_serial(raw: &[u8]) -> String {
    hex::encode(strip_zeros(raw))
}

pub(crate) fn parse_serial(text: &str) -> Option<Vec<u8>> {
    let bytes = hex::decode(text).ok()?;
    let bytes = strip_zeros(&bytes);
    // RFC 5280 allows 20 octets, of which the first may be the sign byte.
    let positive = bytes.iter().any(|&b| b != 0);
    (positive && bytes.len() <= 20).then(|| bytes.to_vec())
}

fn strip_zeros(mut bytes: &[u8]) -> &[u8] {
    while let [0, rest @ ..] = bytes
        && !rest.is_empty()
    {
        bytes = rest;
    }
    bytes
}

pub(crate) fn system_time(time: ASN1Time) -> SystemTime {
    let seconds = time.timestamp();
    let distance = Duration::from_secs(seconds.unsigned_abs());
    let moved = if seconds < 0 {
        UNIX_EPOCH.checked_sub(distance)
    } else {
        UNIX_EPOCH.checked_add(distance)
    };
    moved.unwrap_or(UNIX_EPOCH)
}

/// Whole seconds, rounded down: certificates have no fractions.
pub(crate) fn calendar_time(what: &'static str, at: SystemTime) -> Result<OffsetDateTime> {
    let error = || PkiError::refused(what, "out of the range a certificate can express");
    let since = at.duration_since(UNIX_EPOCH).map_err(|_| error())?;
    let seconds = i64::try_from(since.as_secs()).map_err(|_| error())?;
    OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| error())
}

/// The `DateOfCertGen` extension for this time of issue.
pub(crate) fn issue_time_extension(at: SystemTime) -> Result<CustomExtension> {
    let at = calendar_time("time of issue", at)?;
    let text = format!(
        "{:04}{:02}{:02}{:02}{:02}{:02}Z",
        at.year(),
        u8::from(at.month()),
        at.day(),
        at.hour(),
        at.minute(),
        at.second()
    );
    // A GeneralizedTime of 15 bytes.
    let content = [&[0x18, 0x0f], text.as_bytes()].concat();
    Ok(CustomExtension::from_oid_content(
        &DATE_OF_CERT_GEN,
        content,
    ))
}

/// The time in the `DateOfCertGen` extension, if it is present and valid.
pub(crate) fn issue_time(cert: &X509Certificate<'_>) -> Option<SystemTime> {
    let oid = Oid::from(&DATE_OF_CERT_GEN).ok()?;
    let extension = cert.extensions().iter().find(|it| it.oid == oid)?;
    let (_, at) = ASN1Time::from_der(extension.value).ok()?;
    Some(system_time(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serials() {
        assert_eq!(format_serial(&[0, 0x80, 1]), "8001");
        assert_eq!(format_serial(&[0]), "00");
        assert_eq!(parse_serial("008001"), Some(vec![0x80, 1]));
        for bad in ["", "0", "00", "xyz", "123", &"ab".repeat(21)] {
            assert_eq!(parse_serial(bad), None, "{bad}");
        }
    }

    #[test]
    fn pins() {
        let pin = format_pin(&[0xab; 32]);
        assert_eq!(parse_pin(&pin).unwrap(), [0xab; 32]);
        for bad in [
            String::new(),
            "ab".repeat(32),
            format!("sha1:{}", "ab".repeat(32)),
            format!("sha256:{}", "ab".repeat(31)),
            format!("{pin}0"),
        ] {
            assert!(parse_pin(&bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn times_out_of_range() {
        let day = Duration::from_secs(86_400);
        assert!(calendar_time("t", UNIX_EPOCH - day).is_err());
        assert!(calendar_time("t", UNIX_EPOCH + day * 4_000_000).is_err());
        assert!(calendar_time("t", UNIX_EPOCH + day).is_ok());
    }
}
