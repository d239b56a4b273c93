//! A small artifact for tests.

use crate::digest_of;
use quorate_proto::v1::{ArtifactKind, ArtifactRef};

pub const CONTENT: &[u8] = b"\x7fELF some program";

pub fn header() -> ArtifactRef {
    header_of(CONTENT)
}

pub fn header_of(content: &[u8]) -> ArtifactRef {
    ArtifactRef {
        digest: digest_of(content),
        name: "etcd".to_owned(),
        size: content.len() as u64,
        kind: ArtifactKind::Binary as i32,
        ..ArtifactRef::default()
    }
}
