//! The records of an extended header, which hold what does not fit into a member's own header.

use crate::tree::NANOSECONDS;

pub const BLOCK: usize = 512;
/// The most runs of data in a file with holes. The list is kept in memory.
pub const MAX_RUNS: usize = 1 << 20;

pub const PATH: &[u8] = b"path";
pub const LINK: &[u8] = b"linkpath";
pub const SIZE: &[u8] = b"size";
pub const OWNER: &[u8] = b"uid";
pub const GROUP: &[u8] = b"gid";
pub const MODIFIED: &[u8] = b"mtime";
pub const SPARSE_MAJOR: &[u8] = b"GNU.sparse.major";
pub const SPARSE_MINOR: &[u8] = b"GNU.sparse.minor";
pub const SPARSE_PATH: &[u8] = b"GNU.sparse.name";
pub const SPARSE_SIZE: &[u8] = b"GNU.sparse.realsize";
const ATTRIBUTE: &[u8] = b"SCHILY.xattr.";

/// The bytes from the end of that much data to the next block.
pub fn padding(length: u64) -> usize {
    (length.wrapping_neg() % BLOCK as u64) as usize
}

/// Appends `LENGTH KEY=VALUE\n`. The length counts its own digits.
pub fn append(records: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    let rest = key.len() + value.len() + " =\n".len();
    let digits = |number: usize| number.to_string().len();
    let length = rest + digits(rest + digits(rest));
    for part in [length.to_string().as_bytes(), b" ", key, b"=", value, b"\n"] {
        records.extend_from_slice(part);
    }
}

/// Takes the first key and value off the records.
pub fn take<'a>(records: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let space = records.iter().position(|byte| *byte == b' ')?;
    let (record, rest) = records.split_at_checked(number(&records[..space])?)?;
    let pair = record.get(space + 1..)?.strip_suffix(b"\n")?;
    let equals = pair.iter().position(|byte| *byte == b'=')?;
    *records = rest;
    Some((&pair[..equals], &pair[equals + 1..]))
}

pub fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

pub fn time_text(nanoseconds: i128) -> String {
    let sign = if nanoseconds < 0 { "-" } else { "" };
    let amount = nanoseconds.abs();
    format!("{sign}{}.{:09}", amount / NANOSECONDS, amount % NANOSECONDS)
}

pub fn time(text: &[u8]) -> Option<i128> {
    let text = std::str::from_utf8(text).ok()?;
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    format!("{seconds}{fraction:0<9.9}").parse().ok()
}

pub fn attribute_key(name: &[u8]) -> Vec<u8> {
    let mut key = ATTRIBUTE.to_vec();
    for byte in name {
        match byte {
            b'%' => key.extend(b"%25"),
            b'=' => key.extend(b"%3D"),
            _ => key.push(*byte),
        }
    }
    key
}

/// `None` for the key of another record.
pub fn attribute_name(key: &[u8]) -> Option<Vec<u8>> {
    let mut rest = key.strip_prefix(ATTRIBUTE)?;
    let mut name = Vec::new();
    loop {
        let (byte, after) = match rest {
            [b'%', b'2', b'5', after @ ..] => (b'%', after),
            [b'%', b'3', b'D', after @ ..] => (b'=', after),
            [byte, after @ ..] => (*byte, after),
            [] => return Some(name),
        };
        name.push(byte);
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_of_any_length_and_times_of_any_sign_are_read_back() {
        for length in 0..1_100 {
            let mut records = Vec::new();
            let value = vec![b'\n'; length];
            append(&mut records, b"k", &value);
            let mut rest = &records[..];
            assert_eq!(take(&mut rest), Some((&b"k"[..], &value[..])));
            assert!(rest.is_empty());
        }
        for nanoseconds in [0, -1, -1_500_000_000, 1_700_000_000_000_000_001] {
            assert_eq!(time(time_text(nanoseconds).as_bytes()), Some(nanoseconds));
        }
        assert_eq!(time(b"1.5"), Some(1_500_000_000));
    }
}
