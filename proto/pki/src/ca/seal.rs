//! An HMAC that only holders of the CA's key can create or verify.

use crate::{Ca, Cipher};
use ring::hmac::{HMAC_SHA256, Key, sign, verify};

impl Ca {
    /// Computes the HMAC of `data`. `purpose` prevents its reuse in another context.
    pub fn seal(&self, purpose: &str, data: &[u8]) -> Vec<u8> {
        sign(&seal_key(self.key_pem()), &message(purpose, data))
            .as_ref()
            .to_vec()
    }

    /// Verifies an HMAC in constant time.
    pub fn is_sealed(&self, purpose: &str, data: &[u8], seal: &[u8]) -> bool {
        verify(&seal_key(self.key_pem()), &message(purpose, data), seal).is_ok()
    }

    /// A cipher that only holders of this key of a CA have. It needs no certificate, which a crash may have left unwritten.
    pub fn cipher(key_pem: &str, purpose: &str) -> Option<Cipher> {
        let key = sign(&seal_key(key_pem), &message(purpose, b"cipher"));
        Cipher::new(key.as_ref())
    }
}

fn seal_key(key_pem: &str) -> Key {
    Key::new(HMAC_SHA256, key_pem.trim().as_bytes())
}

fn message(purpose: &str, data: &[u8]) -> Vec<u8> {
    let mut message = (purpose.len() as u64).to_be_bytes().to_vec();
    message.extend_from_slice(purpose.as_bytes());
    message.extend_from_slice(data);
    message
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, SystemTime};

    #[test]
    fn only_a_holder_of_the_key_can_create_a_seal() {
        let make = |name| Ca::create(name, Duration::from_secs(60), SystemTime::now());
        let one = make("one").unwrap();
        let other = make("other").unwrap();
        let seal = one.seal("epoch", b"7");
        let loaded = Ca::load(one.cert_pem(), one.key_pem()).unwrap();
        assert!(loaded.is_sealed("epoch", b"7", &seal));
        assert!(!other.is_sealed("epoch", b"7", &seal));
        assert!(!one.is_sealed("epoch", b"8", &seal));
        assert!(!one.is_sealed("epoc", b"h7", &seal));
        assert!(!one.is_sealed("epoch", b"7", &seal[1..]));
        assert!(!one.is_sealed("epoch", b"7", b""));
    }
}
