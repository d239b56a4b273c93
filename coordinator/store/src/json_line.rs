//! Checksummed JSON lines: "<16 hex digits> <JSON>".

use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

const DIGITS: usize = 16;

pub fn encode<T: Serialize>(value: &T) -> Result<String, serde_json::Error> {
    let json = serde_json::to_string(value)?;
    Ok(format!("{} {json}\n", checksum(json.as_bytes())))
}

/// Like [`encode`], but the JSON is written in place because it may be megabytes long.
pub(crate) fn of(
    json: impl FnOnce(&mut Vec<u8>) -> std::io::Result<()>,
) -> std::io::Result<Vec<u8>> {
    let mut line = vec![b' '; DIGITS + 1];
    json(&mut line)?;
    let sum = checksum(&line[DIGITS + 1..]);
    line[..DIGITS].copy_from_slice(sum.as_bytes());
    line.push(b'\n');
    Ok(line)
}

/// Returns `None` for a corrupt or truncated line.
pub fn decode<T: DeserializeOwned>(line: &str) -> Option<T> {
    let (stated, json) = line.strip_suffix('\n')?.split_once(' ')?;
    (stated == checksum(json.as_bytes()))
        .then(|| serde_json::from_str(json).ok())
        .flatten()
}

fn checksum(json: &[u8]) -> String {
    hex::encode(&Sha256::digest(json)[..DIGITS / 2])
}
