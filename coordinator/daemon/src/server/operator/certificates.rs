//! Lists certificates.

use crate::server::Components;
use quorate_access::auth::CertificateRecord;
use quorate_engine::pagination;
use quorate_engine::{coordinator_certificate, in_state};
use quorate_proto::v1::*;
use quorate_state::records::COORDINATOR;
use quorate_system::clock;

/// Lists the certificates on the nodes. If no cluster is named, the coordinator's own certificates come first.
pub async fn show(
    parts: &Components,
    who: &str,
    request: ShowCertificatesRequest,
) -> Result<ShowCertificatesResponse, Problem> {
    let first = request.cluster.is_empty() && request.page_token.is_empty();
    let mut own = Vec::new();
    if first && pagination::matches_pattern(&request.node, COORDINATOR) {
        let all = parts.auth.own_certificates()?;
        let now = clock::unix();
        own.extend(all.into_iter().map(|one| coordinator_certificate(one, now)));
        own.retain(|one| in_state(&request.state, one));
    }
    let mut shown = parts.engine.show_certificates(who, request).await?;
    shown.certificates.splice(..0, own);
    Ok(shown)
}

/// Lists the issued certificates by expiry, earliest first.
pub fn issued(
    parts: &Components,
    request: &ListCertificatesRequest,
) -> Result<ListCertificatesResponse, Problem> {
    let now = clock::unix();
    let (after_unix, after) = pagination::parse_token(&request.page_token);
    let after = (after_unix.parse().unwrap_or(i64::MIN), after);
    let mut found = parts.auth.certificates()?;
    found.retain(|one| {
        (one.expires_unix, one.serial.as_str()) > after
            && pagination::matches_pattern(&request.identity, &one.identity)
            && (request.state.is_empty() || request.state.parse() == Ok(state(one, now)))
    });
    found.sort_by(|a, b| (a.expires_unix, &a.serial).cmp(&(b.expires_unix, &b.serial)));
    let size = pagination::size(request.page_size, pagination::CERTIFICATES);
    let next_page_token = pagination::cut(&mut found, size, |last| {
        pagination::token(&last.expires_unix.to_string(), &last.serial)
    });
    let certificates = found.into_iter().map(|one| IssuedCertificate {
        serial: one.serial,
        identity: one.identity,
        issued_unix: one.issued_unix,
        expires_unix: one.expires_unix,
        revoked: one.revoked_unix.is_some(),
    });
    Ok(ListCertificatesResponse {
        certificates: certificates.collect(),
        next_page_token,
    })
}

fn state(one: &CertificateRecord, now: i64) -> CredentialState {
    CredentialState::of(one.revoked_unix.is_some(), one.expires_unix <= now)
}
