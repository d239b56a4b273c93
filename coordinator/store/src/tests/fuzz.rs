//! Fuzzes the store's files. Intact parts are read, and corrupt data is never accepted.

use super::*;
use crate::fuzz;
use crate::record::Record;
use crate::{export, json_line, wal};
use proptest::prelude::*;
use std::sync::LazyLock;

/// A real export, the WAL segment that follows it, and a record.
struct Written {
    export: Vec<u8>,
    segment: Vec<u8>,
    record: Vec<u8>,
    revision: u64,
}

static WRITTEN: LazyLock<Written> = LazyLock::new(|| {
    let (folder, _) = filled();
    // Closing wrote an export, and the next commit starts a segment.
    let store = open(folder.path());
    for at in 0..3 {
        set(&store, &format!("later{at}"), at);
    }
    let exports = folder.path().join("exports");
    let newest = |found: Vec<(Revision, std::path::PathBuf)>| {
        let filled = found
            .into_iter()
            .rev()
            .map(|(_, path)| std::fs::read(path).expect("read"));
        filled
            .into_iter()
            .find(|bytes| !bytes.is_empty())
            .expect("one of them")
    };
    let mut segment = newest(wal::list(&exports).expect("listed"));
    // Otherwise nearly all mutations would hit the preallocated zeros.
    segment.retain(|byte| *byte != 0);
    let record = Record {
        revision: Revision(7),
        value: br#"{"a":1}"#.to_vec(),
    };
    Written {
        export: newest(export::list(&exports).expect("listed")),
        segment,
        record: record.encode("node/a"),
        revision: store.revision().0,
    }
});

fn folder_with(export: &[u8], segment: &[u8]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("folder");
    std::fs::write(folder.path().join("export-5.jsonl"), export).expect("written");
    std::fs::write(folder.path().join("tail-5"), segment).expect("written");
    folder
}

proptest! {
    #![proptest_config(fuzz::config())]

    #[test]
    fn fuzz_records(bytes in fuzz::damaged(vec![WRITTEN.record.clone()])) {
        let whole = bytes == WRITTEN.record;
        prop_assert_eq!(Record::decode("node/a", &bytes).is_ok(), whole);
        prop_assert!(Record::decode("node/b", &bytes).is_err());
    }

    #[test]
    fn fuzz_exports_and_tails(
        export in fuzz::damaged(vec![WRITTEN.export.clone()]),
        segment in fuzz::damaged(vec![WRITTEN.segment.clone()]),
    ) {
        let folder = folder_with(&export, &segment);
        let newest = export::newest(folder.path()).expect("readable");
        // An export is read completely or not at all. Trailing data is harmless.
        prop_assert!(newest.is_none() || export.starts_with(&WRITTEN.export));
        prop_assert!(newest.is_some() || export != WRITTEN.export);
        let before = newest.unwrap_or_default().revision;
        let replay = wal::after(folder.path(), before).expect("readable");
        prop_assert!(before <= replay.reached && replay.reached <= replay.committed);
        prop_assert!(replay.committed.0 <= WRITTEN.revision);
    }

    #[test]
    fn fuzz_lines(text in fuzz::text()) {
        prop_assert!(json_line::decode::<serde_json::Value>(&text).is_none());
        let written = json_line::encode(&text).expect("JSON");
        prop_assert_eq!(json_line::decode::<String>(&written), Some(text));
    }

    /// Parts of keys come from certificates, tokens and files.
    #[test]
    fn fuzz_keys(one in fuzz::text(), other in fuzz::text()) {
        let key = Key::order(&one, &other);
        prop_assert!(key.as_str().bytes().all(|b| b.is_ascii_graphic()));
        prop_assert_eq!(key.as_str().matches('/').count(), 2);
        prop_assert_eq!(Prefix::under(Kind::Order, &[&one]).rest(key.as_str()), other);
    }
}
