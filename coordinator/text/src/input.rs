//! Turns a user's file into text, and finds in it what has gone through mail.

use data_encoding::BASE64;
use encoding_rs::UTF_8;
use zeroize::Zeroizing;

const QUOTE_MARKS: [char; 2] = ['>', '|'];

/// Reads UTF-8, or UTF-16 after a byte order mark, and drops the mark. `None` if it is neither.
pub fn decode(bytes: &[u8]) -> Option<String> {
    let (text, _, has_errors) = UTF_8.decode(bytes);
    (!has_errors).then(|| text.into_owned())
}

/// Like [`decode`], but replaces the bytes that are invalid.
pub fn decode_lossy(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.into_owned()
}

/// The visible ASCII characters without quote marks, which are the same however a mail was wrapped and quoted.
pub fn unwrapped(text: &str) -> Zeroizing<String> {
    let mut kept = visible(text);
    kept.retain(|it| !QUOTE_MARKS.contains(&it));
    kept
}

fn visible(text: &str) -> Zeroizing<String> {
    Zeroizing::new(text.chars().filter(char::is_ascii_graphic).collect())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockError {
    Absent,
    Incomplete,
    Altered,
}

/// Decodes the base64 between `-----BEGIN LABEL-----` and `-----END LABEL-----`.
/// Of several blocks, it takes the first of those that are quoted least, because a reply quotes the older one.
pub fn block(text: &str, label: &str) -> Result<Zeroizing<Vec<u8>>, BlockError> {
    let text = visible(text);
    let [begin, end] = ["BEGIN", "END"].map(|word| visible(&format!("-----{word} {label}-----")));
    if !text.contains(&*begin) {
        return Err(BlockError::Absent);
    }
    let blocks = text.split(&*begin).skip(1);
    let bodies = blocks.filter_map(|rest| Some(rest.split_once(&*end)?.0));
    let body = bodies.min_by_key(|it| it.matches(QUOTE_MARKS).count());
    let body = unwrapped(body.ok_or(BlockError::Incomplete)?);
    let bytes = BASE64.decode(body.as_bytes());
    bytes.map(Zeroizing::new).map_err(|_| BlockError::Altered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_gives_the_encoding() {
        for bytes in [&b"a"[..], b"\xef\xbb\xbfa", b"\xff\xfea\0", b"\xfe\xff\0a"] {
            assert_eq!(decode(bytes).unwrap(), "a");
        }
        assert_eq!(decode(b"gr\xfcn"), None);
    }

    #[test]
    fn a_block_is_found_in_a_mail() {
        let read = |text: &str| block(text, "A B").map(|it| it.to_vec());
        let clean = "-----BEGIN A B-----\nbmV3\nZXI=\n-----END A B-----\n";
        let older = "> -----BEGIN A B-----\n> b2xk\n> -----END A B-----\n";
        for mail in [
            format!("Hello,\r\n> > {}", clean.replace('\n', "\r\n> >\u{a0}")),
            clean.replace('\n', " "),
            clean.replace(' ', "\n"),
            String::from_iter(clean.chars().flat_map(|it| [it, '\0'])),
            format!("{older}Here is the new one:\n{clean}"),
        ] {
            assert_eq!(read(&mail).unwrap(), b"newer", "{mail}");
        }
        assert_eq!(read("bmV3"), Err(BlockError::Absent));
        assert_eq!(read(&clean[..30]), Err(BlockError::Incomplete));
        assert_eq!(read(&clean.replace('V', "")), Err(BlockError::Altered));
    }
}
