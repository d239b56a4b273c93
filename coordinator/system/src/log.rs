//! The process's log, whose end stays in memory for a support bundle. The coordinator's user may not read the journal.

use crate::clock;
use quorate_proto::sync::lock;
use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Mutex;

const MAX_BYTES: usize = 512 * 1024;

static RECENT: Mutex<Recent> = Mutex::new(Recent::EMPTY);

struct Recent {
    entries: VecDeque<String>,
    bytes: usize,
}

impl Recent {
    const EMPTY: Recent = Recent {
        entries: VecDeque::new(),
        bytes: 0,
    };

    fn push(&mut self, entry: String) {
        self.bytes += entry.len();
        self.entries.push_back(entry);
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }
}

/// Writes to standard error. Each write is one entry.
pub struct Writer;

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let time = clock::rfc3339(clock::unix_ms());
        let entry = format!("{time} {}", String::from_utf8_lossy(bytes));
        lock(&RECENT).push(entry);
        io::stderr().write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// The newest entries, each with its time.
pub fn recent() -> String {
    lock(&RECENT).entries.iter().map(String::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_entries_make_room() {
        let mut recent = Recent::EMPTY;
        for letter in ["a", "b", "c"] {
            recent.push(letter.repeat(MAX_BYTES / 2));
        }
        let kept = recent.entries.iter().map(|it| &it[..1]);
        assert_eq!(String::from_iter(kept), "bc");
    }
}
