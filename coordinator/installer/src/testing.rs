//! Installers and licences for tests. A vendor is a number.

use super::{Licence, SigningKey, head};
use quorate_proto::v1::{ApplicationRelease, ArtifactKind, ArtifactRef};
use ring::digest::{SHA256, digest};

pub fn key(vendor: u8) -> SigningKey {
    SigningKey::from_pem(&SigningKey::pem(&[vendor; 32])).unwrap()
}

/// Each of the contents is that of the artifact at its position, which is a manifest unless the release describes it.
pub fn file(vendor: u8, mut release: ApplicationRelease, contents: &[&[u8]]) -> Vec<u8> {
    let manifest = ArtifactRef {
        name: "a.yaml".into(),
        kind: ArtifactKind::Manifest.into(),
        ..ArtifactRef::default()
    };
    release.artifacts.resize(contents.len(), manifest);
    for (artifact, content) in release.artifacts.iter_mut().zip(contents) {
        artifact.digest = format!("sha256:{}", hex::encode(digest(&SHA256, content)));
        artifact.size = content.len() as u64;
    }
    [head(&release, &key(vendor)).unwrap(), contents.concat()].concat()
}

pub fn licence(vendor: u8, application: &str, expires_unix: i64) -> String {
    let licence = Licence {
        application: application.into(),
        customer: "ACME".into(),
        expires_unix,
        ..Licence::default()
    };
    licence.sign(&key(vendor))
}
