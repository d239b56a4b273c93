//! Authenticated encryption of stored values.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use zeroize::Zeroizing;

/// Nonces are random, so one key is good for 2^32 values.
pub struct Cipher(LessSafeKey);

impl Cipher {
    /// `None` if the system has no randomness.
    pub fn generate_key() -> Option<Zeroizing<Vec<u8>>> {
        let mut key = Zeroizing::new(vec![0; CHACHA20_POLY1305.key_len()]);
        SystemRandom::new().fill(&mut key).ok().map(|()| key)
    }

    /// `None` unless the key has 32 bytes.
    pub fn new(key: &[u8]) -> Option<Self> {
        Some(Cipher(LessSafeKey::new(
            UnboundKey::new(&CHACHA20_POLY1305, key).ok()?,
        )))
    }

    /// The result decrypts only under the same `name`.
    pub fn encrypt(&self, name: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        let mut nonce = [0; NONCE_LEN];
        let mut sealed = value.to_vec();
        SystemRandom::new().fill(&mut nonce).ok()?;
        self.0
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(name),
                &mut sealed,
            )
            .ok()?;
        Some([&nonce, &sealed[..]].concat())
    }

    pub fn decrypt(&self, name: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk()?;
        let mut value = rest.to_vec();
        let length = self
            .0
            .open_in_place(
                Nonce::assume_unique_for_key(*nonce),
                Aad::from(name),
                &mut value,
            )
            .ok()?
            .len();
        value.truncate(length);
        Some(value)
    }
}
