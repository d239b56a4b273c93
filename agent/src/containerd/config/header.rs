//! The first line of a generated file, which shows whether it has been edited.

use sha2::{Digest, Sha256};
use toml_edit::{DocumentMut, Table};

pub const HEADER_PREFIX: &str = "# Written by quorate";
/// Followed by the digest of the rest of the file.
pub(super) const HEADER: &str = "# Written by quorate from the newest config.toml.quorate-backup and the cluster file. Content: ";

/// Whether quorate generated this file and it has not been edited since. Earlier releases wrote no digest.
pub fn is_generated(content: &[u8]) -> bool {
    let text = String::from_utf8_lossy(content);
    match text
        .strip_prefix(HEADER)
        .and_then(|rest| rest.split_once('\n'))
    {
        Some((recorded, body)) => recorded == digest(body),
        None => text.starts_with(HEADER_PREFIX),
    }
}

pub(super) fn digest(body: &str) -> String {
    hex::encode(&Sha256::digest(body)[..8])
}

pub(super) fn with_header(file: Table) -> String {
    let body = DocumentMut::from(file).to_string();
    format!("{HEADER}{}\n{body}", digest(&body))
}
