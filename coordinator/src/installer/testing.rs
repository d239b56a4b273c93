//! Installers for tests.

use super::{Installer, Manifest, SigningKey};
use quorate_proto::v1::{ArtifactKind, ArtifactRef};
use sha2::{Digest, Sha256};

pub fn key(seed: u8) -> SigningKey {
    SigningKey::from_pem(&SigningKey::pem(&[seed; 32])).unwrap()
}

/// Each of the contents becomes an artifact.
pub fn file(key: &SigningKey, mut manifest: Manifest, contents: &[&[u8]]) -> Vec<u8> {
    manifest.artifacts =
        Vec::from_iter(
            contents
                .iter()
                .enumerate()
                .map(|(at, content)| ArtifactRef {
                    name: format!("{at}.yaml"),
                    digest: format!("sha256:{}", hex::encode(Sha256::digest(content))),
                    size: content.len() as u64,
                    kind: ArtifactKind::Manifest.into(),
                    ..ArtifactRef::default()
                }),
        );
    [
        Installer::sign(manifest, key).unwrap().head,
        contents.concat(),
    ]
    .concat()
}
