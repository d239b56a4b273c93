//! Finds the certificates and keys in a file of any usual format.

use p12_keystore::Pkcs12Archive;

use crate::asn1::{self, FIELD_0, SEQUENCE};
use crate::error::{Error, Result};
use crate::item::{Key, KeyForm, Kind};
use crate::pem::{self, Section};
use crate::{pkcs12, traditional};

const MAX_BYTES: usize = 1 << 20;
/// Each encrypted part may take seconds to open.
const MAX_ENCRYPTED: usize = 4;
const MAX_KEYS: usize = 16;
const MAX_CERTIFICATES: usize = 500;

/// Turns one file into unencrypted PEM: its certificates, then its private keys, each once.
pub fn to_pem(file: &[u8], password: Option<&str>) -> Result<String> {
    let mut contents = Contents::default();
    contents.read(file, password)?;
    if contents.certificates.is_empty() && contents.keys.is_empty() {
        return Err(match contents.has_request {
            true => Error::new(
                "the file is a certificate request (CSR), not a certificate",
                "send the request to your certificate authority, and give the certificate that it returns",
            ),
            false => Error::new(
                "the file holds no certificate and no private key",
                "give the files from your certificate authority, which usually end in .pem, .crt, .cer, .key, .p7b or .pfx; unpack a .zip first",
            ),
        });
    }
    let mut text: String = contents
        .certificates
        .iter()
        .map(|der| pem::certificate(der))
        .collect();
    for key in &contents.keys {
        text.push_str(&key.pem());
    }
    Ok(text)
}

#[derive(Default)]
pub(crate) struct Contents {
    pub certificates: Vec<Vec<u8>>,
    pub keys: Vec<Key>,
    has_request: bool,
    pub encrypted: usize,
}

impl Contents {
    pub(crate) fn read(&mut self, file: &[u8], password: Option<&str>) -> Result<()> {
        if file.len() > MAX_BYTES {
            return Err(Error::too_much(
                "the file is larger than 1 MiB, which is too large for a certificate",
            ));
        }
        let text = pem::ascii(file);
        // The digit 0 is also the tag of a sequence, but no text continues with a long DER length.
        let is_binary = matches!(file, [SEQUENCE, 0x80..=0x84, ..]);
        if !is_binary && text.contains(pem::BEGIN) {
            return pem::sections(&text)?
                .iter()
                .try_for_each(|section| self.section(section, password));
        }
        let decoded = pem::base64(&text).filter(|_| !is_binary);
        let bytes = decoded.as_ref().map_or(file, |it| it.as_slice());
        match bytes {
            [SEQUENCE, ..] => self.binary(bytes, password),
            _ => Ok(()),
        }
    }

    fn section(&mut self, section: &Section<'_>, password: Option<&str>) -> Result<()> {
        match section.label {
            "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => self.has_request = true,
            "TRUSTED CERTIFICATE" => {
                // OpenSSL's trust settings follow the certificate.
                let bytes = section.bytes()?;
                let (certificate, _) = asn1::split(&bytes).ok_or_else(Error::damaged)?;
                self.element(certificate, password)?;
            }
            "CERTIFICATE"
            | "X509 CERTIFICATE"
            | "PKCS7"
            | "PKCS #7 SIGNED DATA"
            | "CMS"
            | "PKCS12"
            | "PRIVATE KEY"
            | "RSA PRIVATE KEY"
            | "EC PRIVATE KEY"
            | "ENCRYPTED PRIVATE KEY" => {
                let bytes = section.bytes()?;
                match section.header("DEK-Info") {
                    Some(info) => self.key(traditional::open(info, &bytes, password)?)?,
                    None => self.binary(&bytes, password)?,
                }
            }
            "OPENSSH PRIVATE KEY" => {
                return Err(Error::new(
                    "the file is an SSH key, not the key of a certificate",
                    "give the private key that was made together with the certificate's request",
                ));
            }
            _ => {}
        }
        Ok(())
    }

    fn binary(&mut self, mut bytes: &[u8], password: Option<&str>) -> Result<()> {
        loop {
            // BER's indefinite length, which some exporters write.
            if bytes.starts_with(&[SEQUENCE, 0x80]) {
                return Err(Error::unknown_encoding());
            }
            let (element, rest) = asn1::split(bytes).ok_or_else(Error::damaged)?;
            self.element(element, password)?;
            if rest
                .iter()
                .all(|byte| *byte == 0 || byte.is_ascii_whitespace())
            {
                return Ok(());
            }
            bytes = rest;
        }
    }

    fn element(&mut self, der: &[u8], password: Option<&str>) -> Result<()> {
        match Kind::of(der).ok_or_else(Error::damaged)? {
            Kind::Certificate => self.certificate(der),
            Kind::Key(form) => self.key(Key::new(form, der)),
            Kind::Request => {
                self.has_request = true;
                Ok(())
            }
            Kind::Pkcs7 => bundled(der)
                .ok_or_else(Error::damaged)?
                .into_iter()
                .try_for_each(|der| self.certificate(der)),
            Kind::Pkcs12 => self.archive(|| pkcs12::open(der, password)),
            Kind::EncryptedKey => self.archive(|| pkcs12::open_key(der, password)),
        }
    }

    fn archive(&mut self, open: impl FnOnce() -> Result<Pkcs12Archive>) -> Result<()> {
        self.encrypted += 1;
        if self.encrypted > MAX_ENCRYPTED {
            return Err(Error::too_much(format!(
                "the file has more than {MAX_ENCRYPTED} encrypted parts"
            )));
        }
        let archive = open()?;
        for bag in &archive.certs {
            self.certificate(bag.cert.as_der())?;
        }
        archive
            .keys
            .iter()
            .try_for_each(|bag| self.key(Key::new(KeyForm::Pkcs8, bag.key.as_der())))
    }

    fn certificate(&mut self, der: &[u8]) -> Result<()> {
        if Kind::of(der) != Some(Kind::Certificate) {
            return Err(Error::damaged());
        }
        add(
            &mut self.certificates,
            der.to_vec(),
            MAX_CERTIFICATES,
            "certificates",
        )
    }

    fn key(&mut self, key: Key) -> Result<()> {
        add(&mut self.keys, key, MAX_KEYS, "private keys")
    }
}

fn add<T: PartialEq>(list: &mut Vec<T>, item: T, limit: usize, plural: &str) -> Result<()> {
    if !list.contains(&item) {
        list.push(item);
    }
    match list.len() > limit {
        true => Err(Error::too_much(format!(
            "there are more than {limit} {plural}"
        ))),
        false => Ok(()),
    }
}

/// The certificates of a PKCS#7 bundle: field 0 of its SignedData.
fn bundled(content_info: &[u8]) -> Option<Vec<&[u8]>> {
    let signed_data = asn1::value(asn1::children(content_info)?.get(1)?)?;
    let fields = asn1::children(signed_data)?;
    let certificates = fields.into_iter().find(|it| it.starts_with(&[FIELD_0]));
    certificates.map_or(Some(Vec::new()), asn1::children)
}
