//! Shared fuzzing support: the configuration, and strategies for nearly valid input. Each test tries 256 new cases by default; run
//! `PROPTEST_CASES=1000000 cargo test fuzz` for more. Crates include this file by path in their tests, so that release builds do not depend
//! on proptest.
#![allow(dead_code)] // no crate uses all of it

use proptest::prelude::*;
use proptest::test_runner::Config;

pub fn config() -> Config {
    Config {
        // A failing case is printed and should become its own test. Nothing is written into the source tree.
        failure_persistence: None,
        ..Config::default()
    }
}

/// Generates text that is hard for parsers: line endings, quotes, braces, non-Latin scripts and the empty string.
pub fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        "\\PC{0,40}",
        "[ \\t\\n\\r:{}\\[\\]&*!|>'\"%@`#,\\\\/.0-9a-zA-Z=-]{0,60}",
        any::<String>(),
    ]
}

/// Generates one of the originals with some bytes changed, removed, repeated or inserted.
pub fn damaged(originals: Vec<Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    let edit = (any::<prop::sample::Index>(), any::<u8>(), 0..4_u8);
    let edits = prop::collection::vec(edit, 0..6);
    (prop::sample::select(originals), edits).prop_map(|(mut bytes, edits)| {
        for (at, byte, kind) in edits {
            if bytes.is_empty() {
                bytes.push(byte);
                continue;
            }
            let at = at.index(bytes.len());
            match kind {
                0 => bytes[at] = byte,
                1 => bytes.insert(at, byte),
                2 => bytes.truncate(at),
                _ => {
                    let tail = bytes[at..].to_vec();
                    bytes.extend(tail);
                }
            }
        }
        bytes
    })
}

/// Like [`damaged`], for text.
pub fn damaged_text(originals: &[&str]) -> impl Strategy<Value = String> + use<> {
    let originals = originals.iter().map(|text| text.as_bytes().to_vec());
    damaged(originals.collect()).prop_map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}
