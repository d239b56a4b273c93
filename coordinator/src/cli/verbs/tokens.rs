//! `quorate token`.

use super::Session;
use crate::cli::args::{TokenCommand, TokensArgs};
use crate::cli::connect::{SHORT, call};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::cli::pages;
use crate::cli::text::clean;
use crate::cli::text::units::{duration, ms, rfc3339};
use quorate_proto::v1::{CreateTokenRequest, ListTokensRequest, RevokeTokenRequest};
use std::time::Duration;

pub async fn run(session: &Session<'_>, command: TokenCommand) -> Outcome<Exit> {
    match command {
        TokenCommand::Create { node, ttl } => create(session, node, ttl).await,
        TokenCommand::List(args) => list(session, args).await,
        TokenCommand::Revoke { id } => {
            let (context, mut client) = session.open().await?;
            let request = RevokeTokenRequest { id: id.clone() };
            call(&context, SHORT, client.revoke_token(request)).await?;
            session
                .console
                .note(format!("token {} is revoked", clean(&id)));
            Ok(Exit::Ok)
        }
    }
}

async fn list(session: &Session<'_>, args: TokensArgs) -> Outcome<Exit> {
    let (context, client) = session.open().await?;
    let ask = async |page_size, page_token| {
        let request = ListTokensRequest {
            state: args.state.clone().unwrap_or_default(),
            node: args.node.clone().unwrap_or_default(),
            page_size,
            page_token,
        };
        client.clone().list_tokens(request).await
    };
    let limit = args.limit.limit;
    let some = limit.is_some() || args.state.is_some() || args.node.is_some();
    let answer = pages::all(&context, limit, some, ask).await?;
    pages::show(session.console, args.output.output, some, &answer)?;
    Ok(Exit::Ok)
}

async fn create(session: &Session<'_>, node: Option<String>, ttl: Duration) -> Outcome<Exit> {
    let (context, mut client) = session.open().await?;
    let request = CreateTokenRequest {
        node: node.clone().unwrap_or_default(),
        ttl_seconds: u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX),
    };
    let answer = call(&context, SHORT, client.create_token(request)).await?;
    let console = session.console;
    let who = match &node {
        Some(node) => format!("on {}", clean(node)),
        None => "on the new node".to_owned(),
    };
    console.note(format!("Run this {who}; it works once:"));
    // Without sudo, which not every machine has: the agent asks for it itself where it is needed.
    console.data(&format!("quorate-agent enroll {}\n", clean(&answer.token)))?;
    console.note(format!(
        "token {} expires in {} ({})\nsee it arrive: quorate nodes",
        clean(&answer.id),
        duration(ttl),
        rfc3339(ms(answer.expires_unix))
    ));
    Ok(Exit::Ok)
}
