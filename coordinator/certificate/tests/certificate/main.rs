//! Tests the public API on files that `openssl` makes.
#![allow(clippy::unwrap_used)]

mod assemble;
mod files;
mod issued;
mod trusted;

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_certificate::Error;

const HOST: &str = "app.example.com";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

static FILES: LazyLock<BTreeMap<String, Vec<u8>>> = LazyLock::new(|| {
    let dir = tempfile::tempdir().unwrap();
    let made = Command::new("bash")
        .args(["-c", include_str!("fixtures.sh")])
        .current_dir(&dir)
        .output()
        .unwrap();
    assert!(
        made.status.success(),
        "{}",
        String::from_utf8_lossy(&made.stderr)
    );
    let entries = fs::read_dir(&dir).unwrap().map(Result::unwrap);
    entries
        .map(|it| {
            (
                it.file_name().into_string().unwrap(),
                fs::read(it.path()).unwrap(),
            )
        })
        .collect()
});

fn bytes(name: &str) -> &'static [u8] {
    &FILES[name]
}

fn text(name: &str) -> &'static str {
    str::from_utf8(bytes(name)).unwrap()
}

/// The named files, joined.
fn cat(names: &str) -> String {
    names.split_whitespace().map(text).collect()
}

#[track_caller]
fn assert_says(error: &Error, part: &str) {
    assert!(error.what.contains(part), "{error:?} lacks {part:?}");
    for sentence in [&error.what, &error.next] {
        assert!(!sentence.starts_with(char::is_uppercase) && !sentence.ends_with('.'));
        assert!(!sentence.contains("sesame"));
    }
}
