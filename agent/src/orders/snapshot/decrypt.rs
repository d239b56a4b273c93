//! Decrypts the values that an API server has stored, with the keys of an encryption configuration (pure).

use aes::cipher::block_padding::Pkcs7;
use aes::cipher::consts::{U12, U16};
use aes::cipher::{
    BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt, BlockSizeUser, KeyInit, KeyIvInit,
    StreamCipher,
};
use aes::{Aes128, Aes192, Aes256};
use aes_gcm::AesGcm;
use aes_gcm::aead::{Aead, Payload};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use poly1305::Poly1305;
use quorate_proto::kubeadm::encryption::{ENCRYPTED, Key, Provider};
use quorate_proto::v1::Decryption;
use salsa20::XSalsa20;
use zeroize::Zeroizing;

/// Further keys are counted together, so that the result fits into a message.
const MAX_FAILED_KEYS: usize = 20;

/// Adds the value to the counts, if it is encrypted. `path` is its key in etcd.
pub fn count(counts: &mut Decryption, keys: &[Key], path: &[u8], value: &[u8]) {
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
            .and_then(|data| decrypt(key, path, data))
            .is_some_and(|plain| is_object(&plain))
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

fn decrypt(key: &Key, path: &[u8], data: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let secret = Zeroizing::new(STANDARD.decode(&key.secret).ok()?);
    let plain = match (key.provider, secret.len()) {
        (Provider::AesCbc, 16) => open_cbc::<Aes128>(&secret, data),
        (Provider::AesCbc, 24) => open_cbc::<Aes192>(&secret, data),
        (Provider::AesCbc, _) => open_cbc::<Aes256>(&secret, data),
        (Provider::AesGcm, 16) => open_gcm::<Aes128>(&secret, path, data),
        (Provider::AesGcm, 24) => open_gcm::<Aes192>(&secret, path, data),
        (Provider::AesGcm, _) => open_gcm::<Aes256>(&secret, path, data),
        (Provider::Secretbox, _) => open_secretbox(&secret, data),
        (Provider::Kms, _) => None,
    };
    plain.map(Zeroizing::new)
}

fn open_cbc<C: BlockCipherDecrypt + KeyInit>(secret: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let (iv, sealed) = data.split_at_checked(16)?;
    let cipher = cbc::Decryptor::<C>::new_from_slices(secret, iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(sealed).ok()
}

fn open_gcm<C: BlockSizeUser<BlockSize = U16> + BlockCipherEncrypt + KeyInit>(
    secret: &[u8],
    aad: &[u8],
    data: &[u8],
) -> Option<Vec<u8>> {
    let (nonce, msg) = data.split_first_chunk::<12>()?;
    let cipher = AesGcm::<C, U12>::new_from_slice(secret).ok()?;
    Aead::decrypt(
        &cipher,
        &aes_gcm::Nonce::<U12>::from(*nonce),
        Payload { msg, aad },
    )
    .ok()
}

/// The start of the stream is the key of the tag.
fn open_secretbox(secret: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let (nonce, rest) = data.split_at_checked(24)?;
    let (tag, sealed) = rest.split_at_checked(16)?;
    let mut stream = XSalsa20::new_from_slices(secret, nonce).ok()?;
    let mut tag_key = [0_u8; 32];
    let mut plain = sealed.to_vec();
    stream.apply_keystream(&mut tag_key);
    stream.apply_keystream(&mut plain);
    let expected = Poly1305::new_from_slice(&tag_key)
        .ok()?
        .compute_unpadded(sealed);
    (expected.as_slice() == tag).then_some(plain)
}

/// In protobuf, CBOR or text. CBC has no tag, so a wrong key gives a valid padding now and then.
fn is_object(plain: &[u8]) -> bool {
    plain.starts_with(b"k8s\0")
        || plain.starts_with(&[0xd9, 0xd9, 0xf7])
        || std::str::from_utf8(plain).is_ok_and(|text| !text.is_empty())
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
        count(
            &mut counts,
            &keys(config.as_bytes()).unwrap(),
            b"/registry/secrets/a/b",
            value,
        );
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
