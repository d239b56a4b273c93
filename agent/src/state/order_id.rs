//! Validates order IDs.

/// A ULID. Ids become file and unit names, so nothing else gets that far.
pub fn is_order_id(id: &str) -> bool {
    id.len() == 26
        && id
            .bytes()
            .all(|b| b.is_ascii_digit() || b.is_ascii_uppercase())
}
