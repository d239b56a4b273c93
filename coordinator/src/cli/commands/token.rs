//! `quorate token`.

use super::Session;
use crate::cli::args::{TokenCommand, TokensArgs};
use crate::cli::connect::{SHORT, call};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::cli::paging;
use crate::cli::text::clean;
use crate::cli::text::units::{duration, ms, rfc3339, seconds};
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
            let id = clean(&id);
            session.console.note(format!("token {id} revoked"));
            Ok(Exit::Ok)
        }
    }
}

async fn list(session: &Session<'_>, args: TokensArgs) -> Outcome<Exit> {
    let (context, client) = session.open().await?;
    let fetch = async |page_size, page_token| {
        let request = ListTokensRequest {
            state: args.state.clone().unwrap_or_default(),
            node: args.node.clone().unwrap_or_default(),
            page_size,
            page_token,
        };
        client.clone().list_tokens(request).await
    };
    let limit = args.limit.limit;
    let filtered = limit.is_some() || args.state.is_some() || args.node.is_some();
    let response = paging::all(&context, limit, filtered, fetch).await?;
    paging::show(session.console, args.output.output, filtered, &response)?;
    Ok(Exit::Ok)
}

async fn create(session: &Session<'_>, node: Option<String>, ttl: Duration) -> Outcome<Exit> {
    let (context, mut client) = session.open().await?;
    let request = CreateTokenRequest {
        node: node.clone().unwrap_or_default(),
        ttl_seconds: seconds(ttl),
    };
    let response = call(&context, SHORT, client.create_token(request)).await?;
    let console = session.console;
    let location = match &node {
        Some(node) => format!("on {}", clean(node)),
        None => "on the new node".to_owned(),
    };
    console.note(format!("Run this command {location}:"));
    // No `sudo` prefix, because not every machine has it. The agent says so if it needs root.
    console.print(&format!(
        "quorate-agent enroll {}\n",
        clean(&response.token)
    ))?;
    console.note(format!(
        "Token {} can be used once and expires in {} ({}).\n\
         To check that the node enrolled, run: quorate nodes",
        clean(&response.id),
        duration(ttl),
        rfc3339(ms(response.expires_unix))
    ));
    Ok(Exit::Ok)
}
