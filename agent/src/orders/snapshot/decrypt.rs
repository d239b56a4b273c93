//! Tries the keys of an encryption configuration on the values that an API server has stored (pure). A key reads a value if its first
//! block decrypts to the start of an object. The rest needs the same key, and the snapshot's checksum covers it.

mod aes;

use aes::{Aes, Block, xor};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::kubeadm::encryption::{ENCRYPTED, Key, Provider};
use quorate_proto::v1::Decryption;
use salsa20::XSalsa20;
use salsa20::cipher::{KeyIvInit, StreamCipher};
use zeroize::Zeroizing;

/// Further keys are counted together, so that the result fits into a message.
const MAX_FAILED_KEYS: usize = 20;

/// Adds the value to the counts, if it is encrypted.
pub fn count(counts: &mut Decryption, keys: &[Key], value: &[u8]) {
    let Some(value) = value.strip_prefix(ENCRYPTED.as_bytes()) else {
        return;
    };
    for key in keys {
        let after = |version: &str| {
            value.strip_prefix(format!("{}:{version}:{}:", key.provider, key.name).as_bytes())
        };
        if key.provider == Provider::Kms && after("v1").or(after("v2")).is_some() {
            counts.left_to_kms += 1;
            return;
        }
        if after("v1")
            .and_then(|data| first_block(key, data))
            .is_some_and(is_object)
        {
            counts.decrypted += 1;
            return;
        }
    }
    let start = String::from_utf8_lossy(&value[..value.len().min(100)]);
    let mut name = Vec::from_iter(start.split(':').take(3)).join(":");
    if counts.failed.len() >= MAX_FAILED_KEYS && !counts.failed.contains_key(&name) {
        name = "(other)".to_owned();
    }
    *counts.failed.entry(name).or_default() += 1;
}

fn first_block(key: &Key, data: &[u8]) -> Option<Block> {
    let secret = Zeroizing::new(STANDARD.decode(&key.secret).ok()?);
    let block = |at: usize| data.get(at..)?.first_chunk::<16>().copied();
    match key.provider {
        Provider::AesCbc => Some(xor(&Aes::new(&secret)?.decrypt(&block(16)?), &block(0)?)),
        // The nonce has 12 bytes, and the counter of the first block is 2.
        Provider::AesGcm => {
            let mut counter = block(0)?;
            counter[12..].copy_from_slice(&2_u32.to_be_bytes());
            Some(xor(&Aes::new(&secret)?.encrypt(&counter), &block(12)?))
        }
        // A nonce of 24 bytes and a tag of 16 come first. The tag's key takes 32 bytes of the stream.
        Provider::Secretbox => {
            let mut stream = [0_u8; 48];
            XSalsa20::new_from_slices(&secret, data.get(..24)?)
                .ok()?
                .apply_keystream(&mut stream);
            Some(xor(stream.last_chunk::<16>()?, &block(40)?))
        }
        Provider::Kms => None,
    }
}

/// In protobuf, CBOR, JSON or YAML.
fn is_object(start: Block) -> bool {
    start.starts_with(b"k8s\0")
        || start.starts_with(&[0xd9, 0xd9, 0xf7])
        || (start.starts_with(b"{\"") && start.is_ascii())
        || start.starts_with(b"apiVersion:")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::kubeadm::encryption::keys;

    /// OpenSSL and libsodium have encrypted the start of a Secret with the key 0, 1, 2 and so on, of this size.
    #[rustfmt::skip]
    const VALUES: [(&str, u8, &str); 4] = [
        ("aescbc", 16, "gg321YcxiIb2X2WXZI1jJIU4Iz8Q3E0g9kTlRyo9MsqppLJw7rtlucJDgU083U6v"),
        ("aescbc", 32, "3wOGimAInlLmfkw4sOmvFg4bmYP7I+/WOBBCm0DGuIy+0NlBZhPv9BBJohpuFAVE"),
        ("aesgcm", 24, "Uy9mroWIfZ2Ko0jlDokFvzwG2EL0wTkV/vldiS0NJKWzpgihUK2S/qnBxjV62w=="),
        ("secretbox", 32, "OMBugkezcH23MtAy1hsWcOBE9ic+4BVKCLl0UEJYFU+J+sVAE/xXtc9SsGznPg7izoE19l4ZKWgziQ=="),
    ];

    fn counted(provider: &str, value: &[u8]) -> (u64, u64, Vec<String>) {
        let config = format!("resources: [{{providers: [{{identity: {{}}}}, {{{provider}}}]}}]");
        let mut counts = Decryption::default();
        count(&mut counts, &keys(config.as_bytes()).unwrap(), value);
        (
            counts.decrypted,
            counts.left_to_kms,
            counts.failed.into_keys().collect(),
        )
    }

    #[test]
    fn only_the_right_key_under_the_right_name_decrypts() {
        for (provider, size, data) in VALUES {
            let value = [
                format!("k8s:enc:{provider}:v1:a:").into_bytes(),
                STANDARD.decode(data).unwrap(),
            ]
            .concat();
            let config = |name: &str, first: u8| {
                let secret = STANDARD.encode(Vec::from_iter(first..first + size));
                format!("{provider}: {{keys: [{{name: {name}, secret: '{secret}'}}]}}")
            };
            let failed = (0, 0, vec![format!("{provider}:v1:a")]);
            assert_eq!(counted(&config("a", 0), &value), (1, 0, vec![]));
            assert_eq!(counted(&config("a", 1), &value), failed);
            assert_eq!(counted(&config("b", 0), &value), failed);
            assert_eq!(counted(&config("a", 0), &value[..30]), failed);
        }
        assert_eq!(
            counted("kms: {name: a}", b"k8s:enc:kms:v2:a:x"),
            (0, 1, vec![])
        );
        assert_eq!(counted("kms: {name: a}", b"k8s\0"), (0, 0, vec![]));
    }
}
