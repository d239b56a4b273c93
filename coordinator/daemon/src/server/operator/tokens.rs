//! Creates, lists and revokes tokens.

use crate::server::connection::Caller;
use crate::server::{Components, agent_package};
use quorate_access::auth::TokenScope;
use quorate_engine::pagination;
use quorate_proto::v1::*;
use quorate_system::clock;
use std::time::Duration;

pub async fn create(
    parts: &Components,
    caller: &Caller,
    request: &CreateTokenRequest,
) -> Result<CreateTokenResponse, Problem> {
    let ttl = match request.ttl_seconds {
        0 => None,
        seconds => Some(Duration::from_secs(u64::from(seconds))),
    };
    let who = caller.identity.to_string();
    let scope = TokenScope {
        node: request.node.clone(),
        count: request.count,
        push: request.push.clone(),
        placement: parts.engine.placement(&who, request)?,
    };
    let mut addresses = parts.coordinators.addresses()?;
    addresses.truncate(quorate_proto::token::MAX_ADDRESSES);
    let made = parts
        .auth
        .create_token(&who, scope, ttl, &addresses)
        .await?;
    if !caller.is_valid(&parts.auth) {
        // Nobody has seen the secret, so the token cannot be used.
        return Err(Problem::new(
            Code::UnauthenticatedRevoked,
            "your certificate is no longer valid",
        ));
    }
    let mut artifacts = parts.artifacts.list()?;
    // An admin's machine for no cluster may be, or become, a coordinator's.
    let joins = made.record.placement.is_some()
        || parts
            .engine
            .node_placements()
            .get(request.node.as_str())
            .is_some();
    if caller.identity.role == quorate_pki::Role::Admin && !joins {
        artifacts.retain(|artifact| artifact.operator.is_empty());
    }
    let command = agent_package::install_command(&artifacts, &addresses, &made.text)
        .filter(|_| request.push.is_empty());
    let registry = addresses.first().filter(|_| !request.push.is_empty());
    Ok(CreateTokenResponse {
        token: made.text.to_string(),
        registry: registry
            .map(|address| address.enroll.clone())
            .unwrap_or_default(),
        id: made.record.id,
        expires_unix: made.record.expires_unix,
        count: made.record.count.unwrap_or(1),
        cloud_init: command
            .as_deref()
            .map(agent_package::cloud_init)
            .unwrap_or_default(),
        install_command: command.unwrap_or_default(),
    })
}

pub fn list(
    parts: &Components,
    request: &ListTokensRequest,
) -> Result<ListTokensResponse, Problem> {
    let now = clock::unix();
    let tokens = parts.auth.tokens()?.into_iter().map(|token| TokenInfo {
        state: token.state(now).to_string(),
        used_by: Vec::from_iter(token.uses().map(|it| it.node_name.as_str())).join(","),
        count: token.count.unwrap_or(1),
        uses: token.uses().count() as u32,
        roles: token
            .placement
            .iter()
            .flat_map(|it| it.role_names())
            .collect(),
        cluster: token.placement.map(|it| it.cluster).unwrap_or_default(),
        id: token.id,
        node: token.node,
        push: token.push,
        created_by: token.created_by,
        created_unix: token.created_unix,
        expires_unix: token.expires_unix,
    });
    let wanted = tokens.filter(|it| {
        it.id > request.page_token
            && (request.state.is_empty() || request.state == it.state)
            && (pagination::matches_pattern(&request.node, &it.node)
                || it
                    .used_by
                    .split(',')
                    .any(|it| pagination::matches_pattern(&request.node, it)))
    });
    let size = pagination::size(request.page_size, pagination::TOKENS);
    let mut tokens = Vec::from_iter(wanted.take(size.saturating_add(1)));
    Ok(ListTokensResponse {
        next_page_token: pagination::cut(&mut tokens, size, |last| last.id.clone()),
        tokens,
    })
}
