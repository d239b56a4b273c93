//! Creates, lists and revokes join tokens.

use crate::clock;
use crate::pagination;
use crate::server::Components;
use quorate_proto::v1::*;
use std::time::Duration;

pub async fn create(
    parts: &Components,
    who: &str,
    request: &CreateTokenRequest,
) -> Result<CreateTokenResponse, Problem> {
    let ttl = match request.ttl_seconds {
        0 => None,
        seconds => Some(Duration::from_secs(u64::from(seconds))),
    };
    let made = parts
        .auth
        .create_token(who, &request.node, ttl, &parts.addresses)
        .await?;
    Ok(CreateTokenResponse {
        token: made.text.to_string(),
        id: made.record.id,
        expires_unix: made.record.expires_unix,
    })
}

pub fn list(
    parts: &Components,
    request: &ListTokensRequest,
) -> Result<ListTokensResponse, Problem> {
    let now = clock::unix();
    let tokens = parts.auth.tokens()?.into_iter().map(|token| TokenInfo {
        state: token.state(now).to_owned(),
        used_by: token.used.map(|used| used.node_name).unwrap_or_default(),
        id: token.id,
        node: token.node,
        created_unix: token.created_unix,
        expires_unix: token.expires_unix,
    });
    let mut wanted = tokens.filter(|it| {
        it.id > request.page_token
            && (request.state.is_empty() || request.state == it.state)
            && (pagination::matches_pattern(&request.node, &it.node)
                || pagination::matches_pattern(&request.node, &it.used_by))
    });
    let size = pagination::size(request.page_size, pagination::TOKENS);
    let tokens: Vec<TokenInfo> = wanted.by_ref().take(size).collect();
    let last = wanted.next().and(tokens.last());
    Ok(ListTokensResponse {
        next_page_token: last.map(|it| it.id.clone()).unwrap_or_default(),
        chosen: true,
        tokens,
    })
}

pub async fn revoke(
    parts: &Components,
    who: &str,
    request: &RevokeTokenRequest,
) -> Result<RevokeTokenResponse, Problem> {
    parts.auth.revoke_token(who, &request.id).await?;
    Ok(RevokeTokenResponse {})
}
