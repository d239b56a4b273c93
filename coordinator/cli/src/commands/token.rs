//! `quorate token`.

use super::Session;
use crate::args::{CreateTokenArgs, TokenCommand, TokensArgs};
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::{files, paging};
use quorate_proto::v1::{
    Code, CreateTokenRequest, CreateTokenResponse, ListTokensRequest, Problem, RevokeTokenRequest,
};
use quorate_text::units::{duration, ms, rfc3339, seconds};
use quorate_text::{clean, clean_lines};

const ADD_AGENT: &str = "quorate artifacts add quorate-agent_*.deb";

pub async fn run(session: &Session<'_>, command: TokenCommand) -> Outcome<Exit> {
    match command {
        TokenCommand::Create(args) => create(session, args).await,
        TokenCommand::List(args) => list(session, args).await,
        TokenCommand::Revoke { id } => {
            let api = &session.open().await?;
            let request = RevokeTokenRequest { id: id.clone() };
            api.call(Client::revoke_token, request).await?;
            let id = clean(&id);
            session.streams.note(format!("token {id} revoked"));
            Ok(Exit::Ok)
        }
    }
}

async fn list(session: &Session<'_>, args: TokensArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let request = ListTokensRequest {
        state: args.state.clone().unwrap_or_default(),
        node: args.node.clone().unwrap_or_default(),
        ..ListTokensRequest::default()
    };
    let limit = args.limit.limit;
    let filtered = limit.is_some() || args.state.is_some() || args.node.is_some();
    let response = paging::all(api, Client::list_tokens, &request, limit).await?;
    paging::show(session.streams, args.output.output, filtered, &response)
}

async fn create(session: &Session<'_>, args: CreateTokenArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let ca = api.context.ca_pem.as_bytes();
    if let Some(file) = args
        .save_ca
        .as_ref()
        .filter(|file| !std::fs::read(file).is_ok_and(|text| text == ca))
    {
        files::write_private(file, ca, false)
            .map_err(|problem| problem.next("name a new file in a directory that exists"))?;
    }
    let push = args.push.as_deref().unwrap_or_default();
    let push = push
        .strip_suffix('/')
        .filter(|rest| !rest.is_empty())
        .unwrap_or(push);
    let request = CreateTokenRequest {
        push: push.to_owned(),
        node: args.node.clone().unwrap_or_default(),
        ttl_seconds: seconds(args.ttl),
        count: args.count,
        cluster: args.cluster.clone().unwrap_or_default(),
        roles: args.role.clone(),
        zone: args.zone.clone().unwrap_or_default(),
    };
    let response = api.call(Client::create_token, request).await?;
    if let Some(failure) = unmet(&args, &response) {
        let request = RevokeTokenRequest { id: response.id };
        api.call(Client::revoke_token, request).await?;
        return Err(failure);
    }
    let streams = session.streams;
    let id = clean(&response.id);
    let expires = rfc3339(ms(response.expires_unix));
    if !push.is_empty() {
        streams.print(&format!("{}\n", clean(&response.token)))?;
        streams.note(format!(
            "With this password and any user name, push to {}/{push}/NAME:TAG.",
            clean(&response.registry)
        ));
        streams.note(format!(
            "Token {id} expires in {} ({expires}).",
            duration(args.ttl)
        ));
        return Ok(Exit::Ok);
    }
    let location = match (&args.node, args.count) {
        (Some(node), _) => clean(node).into_owned(),
        (None, 1) => "the new node".to_owned(),
        (None, _) => "each new node".to_owned(),
    };
    let install = clean(&response.install_command);
    if args.cloud_init {
        streams.print(&clean_lines(response.cloud_init.lines()))?;
    } else if args.install {
        streams.print(&format!("{install}\n"))?;
    } else {
        streams.note(match install.is_empty() {
            true => format!("Run this command on {location}:"),
            false => format!("Paste this line on {location}. It installs the agent and enrolls it:\n\n{install}\n\nIf the agent is installed already, this is enough:"),
        });
        // No `sudo` prefix, because not every machine has it. The agent says so if it needs root.
        streams.print(&format!(
            "quorate-agent enroll {}\n",
            clean(&response.token)
        ))?;
    }
    let uses = if args.count == 1 {
        "once".to_owned()
    } else {
        format!("{} times", args.count)
    };
    streams.note(format!(
        "Token {id} can be used {uses} and expires in {} ({expires}).",
        duration(args.ttl)
    ));
    streams.note(match &args.cluster {
        Some(cluster) => format!(
            "To watch the nodes join, run: quorate status {} --watch",
            clean(cluster)
        ),
        None => "To check that the node enrolled, run: quorate node list".to_owned(),
    });
    if install.is_empty() && response.count > 0 {
        streams.note(format!(
            "For a line that also installs the agent, first run: {ADD_AGENT}"
        ));
    }
    Ok(Exit::Ok)
}

/// What was asked for and the coordinator has not provided.
fn unmet(args: &CreateTokenArgs, response: &CreateTokenResponse) -> Option<Failure> {
    let installs = args.install || args.cloud_init;
    let problem = Problem::new(
        Code::MissingArtifact,
        "the artifacts have no quorate-agent package",
    )
    .next(ADD_AGENT);
    (installs && response.install_command.is_empty()).then(|| problem.into())
}
