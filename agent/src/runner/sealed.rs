//! Passes secrets to an order through tmpfs. They are deleted as soon as the order has read them.

use crate::host::files;
use crate::paths::Paths;
use prost::Message;
use quorate_proto::v1::{Code, JoinMaterial, Problem};
use std::path::PathBuf;
use zeroize::Zeroizing;

pub fn put(paths: &Paths, id: &str, bytes: &[u8]) -> Result<(), Problem> {
    files::write_atomic(&file(paths, id), bytes, 0o600)
}

pub fn exists(paths: &Paths, id: &str) -> bool {
    file(paths, id).exists()
}

/// Reads the secrets and deletes their file.
pub fn take(paths: &Paths, id: &str) -> Result<Option<JoinMaterial>, Problem> {
    let file = file(paths, id);
    let Some(bytes) = files::read_optional(&file)?.map(Zeroizing::new) else {
        return Ok(None);
    };
    files::remove(&file)?;
    // The decoder's message names fields, never values.
    JoinMaterial::decode(bytes.as_slice())
        .map(Some)
        .map_err(|error| {
            Problem::new(
                Code::OrderMalformed,
                "cannot decode the secrets sent with the order",
            )
            .because(error.to_string())
            .next("install the same version of quorate on the coordinator and on this node")
        })
}

pub fn discard(paths: &Paths, id: &str) {
    if let Err(problem) = files::remove(&file(paths, id)) {
        tracing::error!(order = id, %problem, "cannot remove the order's secrets");
    }
}

fn file(paths: &Paths, id: &str) -> PathBuf {
    paths.runtime().join("sealed").join(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{mode, temp_paths};

    #[test]
    fn is_readable_once_and_by_its_owner_only() {
        let (_folder, paths) = temp_paths();
        let material = JoinMaterial {
            token: "t".to_owned(),
            ..JoinMaterial::default()
        };
        put(&paths, "x", &material.encode_to_vec()).expect("put");
        assert_eq!(mode(&file(&paths, "x")), 0o600);
        assert_eq!(
            take(&paths, "x").expect("taken").map(|m| m.token),
            Some("t".to_owned())
        );
        assert!(!exists(&paths, "x"));
        assert!(take(&paths, "x").expect("nothing left").is_none());
        put(&paths, "x", &[0xff; 9]).expect("put");
        assert_eq!(take(&paths, "x").expect_err("read").code, "order-malformed");
        assert!(!exists(&paths, "x"));
    }
}
