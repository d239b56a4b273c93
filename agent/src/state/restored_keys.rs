//! The CAs and keys from a backup. They are kept only until this node has bootstrapped the restored cluster, or is reset.

use crate::host::files;
use crate::paths::Paths;
use prost::Message;
use quorate_proto::v1::{Code, JoinMaterial, Problem};
use std::path::PathBuf;
use zeroize::Zeroizing;

/// `bytes` is an encoded [`JoinMaterial`].
pub fn store(paths: &Paths, bytes: &[u8]) -> Result<(), Problem> {
    files::write_atomic(&file(paths), bytes, 0o600)
}

pub fn load(paths: &Paths) -> Result<JoinMaterial, Problem> {
    let bytes = files::read_optional(&file(paths))?.map(Zeroizing::new);
    bytes
        .and_then(|it| JoinMaterial::decode(it.as_slice()).ok())
        .ok_or_else(|| {
            Problem::new(
                Code::MissingBackup,
                "this node does not have the keys of the backup",
            )
            .because("it was reset or reinstalled after the restore began")
            .next("run `quorate cluster restore` again")
        })
}

pub fn remove(paths: &Paths) -> Result<(), Problem> {
    files::remove(&file(paths))
}

fn file(paths: &Paths) -> PathBuf {
    paths.state().join("restored-keys")
}
