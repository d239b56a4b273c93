//! Validates order IDs, and names their units.

/// Whether `id` has the form of a ULID. IDs become file and unit names, so nothing else is accepted.
pub fn is_order_id(id: &str) -> bool {
    id.len() == 26
        && id
            .bytes()
            .all(|b| b.is_ascii_digit() || b.is_ascii_uppercase())
}

pub fn unit_of(id: &str) -> String {
    format!("quorate-order-{}.service", id.to_ascii_lowercase())
}
