//! Lists the audit log.

use crate::server::Components;
use quorate_proto::v1::*;

const DEFAULT_LINES: u32 = 100;

/// Newest first. The whole log is only a few megabytes.
pub fn list(parts: &Components, request: &ListAuditRequest) -> Result<ListAuditResponse, Problem> {
    let limit = match request.limit {
        0 => DEFAULT_LINES,
        limit => limit,
    };
    let lines = parts.store.audit(limit as usize)?;
    let entries = lines.into_iter().map(|(sequence, line)| AuditEntry {
        sequence,
        unix_ms: line.unix_ms,
        who: line.who,
        what: line.what,
        detail: line.detail,
    });
    Ok(ListAuditResponse {
        entries: entries.collect(),
    })
}
