//! The vendor's Ed25519 key.

use data_encoding::BASE64;
use quorate_proto::v1::{Code, Problem};
use quorate_text::input;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use zeroize::Zeroizing;

/// What precedes the seed in a PKCS #8 document, as in RFC 8410.
const PKCS8: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const KEY_BYTES: usize = 32;
/// A seal is the public key and then the signature.
pub(super) const SEAL_BYTES: usize = KEY_BYTES + 64;

pub struct SigningKey(Ed25519KeyPair);

impl SigningKey {
    pub fn pem(seed: &[u8; KEY_BYTES]) -> Zeroizing<String> {
        let text = Zeroizing::new(BASE64.encode(&Zeroizing::new([PKCS8, seed].concat())));
        Zeroizing::new(format!(
            "-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n",
            *text
        ))
    }

    pub fn from_pem(pem: &str) -> Result<Self, Problem> {
        let der = input::block(pem, "PRIVATE KEY").ok();
        let pair = der.and_then(|der| Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der).ok());
        pair.map(SigningKey).ok_or_else(|| {
            Problem::new(
                Code::FileInvalid,
                "this is not an unencrypted Ed25519 private key in PEM form",
            )
            .next("pass the file from: quorate installer key -o FILE")
        })
    }

    pub fn public(&self) -> String {
        public_text(self.0.public_key().as_ref())
    }

    /// `purpose` keeps one kind of document from passing for another.
    pub(super) fn seal(&self, purpose: &[u8], content: &[u8]) -> Vec<u8> {
        let signature = self.0.sign(&[purpose, content].concat());
        [content, self.0.public_key().as_ref(), signature.as_ref()].concat()
    }
}

/// Returns who has sealed the content, and the content. Anyone can make a key, so the caller must compare it.
pub(super) fn unseal<'a>(purpose: &[u8], sealed: &'a [u8]) -> Option<(String, &'a [u8])> {
    let (content, seal) = sealed.split_last_chunk::<SEAL_BYTES>()?;
    let (key, signature) = seal.split_at(KEY_BYTES);
    UnparsedPublicKey::new(&ED25519, key)
        .verify(&[purpose, content].concat(), signature)
        .ok()?;
    Some((public_text(key), content))
}

fn public_text(key: &[u8]) -> String {
    format!("ed25519:{}", hex::encode(key))
}

#[cfg(test)]
mod tests {
    use super::SigningKey;

    #[test]
    fn a_key_is_read_from_a_reply() {
        let pem = SigningKey::pem(&[7; 32]);
        let reply = format!("Hello,\r\n> {}Regards", pem.replace('\n', "\r\n> "));
        let [clean, mailed] = [&*pem, &reply].map(|it| SigningKey::from_pem(it).unwrap().public());
        assert_eq!(clean, mailed);
    }
}
