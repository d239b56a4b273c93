//! Deduplicates progress lines. A restarted agent resends the lines of its running orders under the same sequence numbers, and users should
//! see each only once.

use quorate_proto::v1::OrderProgress;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Orders tracked per node. A node runs only a few at a time.
const ORDERS: usize = 8;
/// Lines tracked per order. An older line may be shown twice.
const LINES: usize = 512;

/// The hash of each line, by order ID and sequence number.
#[derive(Default)]
pub struct SeenLines(BTreeMap<String, BTreeMap<u64, u64>>);

impl SeenLines {
    /// A known number with a different text is new, because a rerun order may count from one again.
    pub fn is_new(&mut self, line: &OrderProgress) -> bool {
        if !self.0.contains_key(&line.id) && self.0.len() >= ORDERS {
            // Order IDs sort by age.
            self.0.pop_first();
        }
        let lines = self.0.entry(line.id.clone()).or_default();
        let hash = hash(&line.line);
        if lines.insert(line.sequence, hash) == Some(hash) {
            return false;
        }
        if lines.len() > LINES {
            lines.pop_first();
        }
        true
    }

    /// Frees the memory of a finished order.
    pub fn forget(&mut self, order: &str) {
        self.0.remove(order);
    }
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(id: &str, sequence: u64, text: &str) -> OrderProgress {
        OrderProgress {
            activity: None,
            id: id.into(),
            sequence,
            line: text.into(),
        }
    }

    #[test]
    fn each_line_is_forwarded_once() {
        let mut heard = SeenLines::default();
        for (id, sequence, text, new) in [
            ("a", 1, "unpacks", true),
            ("a", 2, "unpacks", true),
            ("b", 1, "unpacks", true),
            ("a", 1, "unpacks", false),
            ("a", 2, "unpacks", false),
            ("a", 3, "starts", true),
            ("a", 1, "fetches", true),
            ("a", 1, "fetches", false),
        ] {
            assert_eq!(
                heard.is_new(&line(id, sequence, text)),
                new,
                "{id} {sequence} {text}"
            );
        }
    }

    #[test]
    fn memory_is_bounded() {
        let mut heard = SeenLines::default();
        for sequence in 0..2 * LINES as u64 {
            assert!(heard.is_new(&line("a", sequence, "x")));
        }
        assert_eq!(heard.0["a"].len(), LINES);
        for order in 0..2 * ORDERS {
            heard.is_new(&line(&format!("o{order:02}"), 1, "x"));
        }
        assert_eq!(heard.0.len(), ORDERS);
        assert!(!heard.is_new(&line("o15", 1, "x")), "the newest stay");
        heard.forget("o15");
        assert_eq!(heard.0.len(), ORDERS - 1);
    }
}
