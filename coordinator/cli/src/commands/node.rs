//! `quorate node`.

use super::{Session, maintenance, removal};
use crate::args::{Format, NodeCommand, NodeState, NodesArgs, word};
use crate::confirm;
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::paging;
use crate::render::MAX_ROWS;
use quorate_proto::v1::MaintenanceAction::{Drain, Patch, Reboot, Uncordon, UpgradeAgent};
use quorate_proto::v1::{ListNodesRequest, ListNodesResponse, NodeInfo, RevokeNodeRequest};
use quorate_text::clean;

pub async fn list(session: &Session<'_>, args: NodesArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let mut request = ListNodesRequest {
        cluster: args.cluster.unwrap_or_default(),
        role: word(args.role),
        state: word(args.state),
        name: args.name.unwrap_or_default(),
        ..ListNodesRequest::default()
    };
    let format = args.output.output;
    let on_terminal = session.streams.out_style(false).is_terminal() && format == Format::Table;
    let limit = args.limit.limit.or(on_terminal.then_some(MAX_ROWS as u32));
    let filtered = args.limit.limit.is_some() || request != ListNodesRequest::default();
    request.with_status = true;
    let mut response = paging::all(api, Client::list_nodes, &request, limit).await?;
    if !response.next_page_token.is_empty() && args.limit.limit.is_none() && args.state.is_none() {
        let lost = ListNodesRequest {
            state: word(Some(NodeState::Lost)),
            ..request
        };
        let lost = paging::all(api, Client::list_nodes, &lost, limit).await?;
        response = prioritize(lost, response);
    }
    paging::show(session.streams, format, filtered, &response)
}

/// Moves the urgent nodes to the front, keeping the length of the list.
fn prioritize(urgent: ListNodesResponse, mut all: ListNodesResponse) -> ListNodesResponse {
    let room = all.nodes.len();
    let is_urgent = |node: &NodeInfo| urgent.nodes.iter().any(|one| one.id == node.id);
    all.nodes.retain(|node| !is_urgent(node));
    all.nodes.splice(..0, urgent.nodes);
    all.nodes.truncate(room);
    all
}

pub async fn run(session: &Session<'_>, command: NodeCommand) -> Outcome<Exit> {
    match command {
        NodeCommand::List(args) => list(session, args).await,
        NodeCommand::Remove(args) => removal::remove(session, args).await,
        NodeCommand::Replace(args) => removal::replace(session, args).await,
        NodeCommand::Patch(args) => {
            let request = maintenance::with_outage(Patch, args.names, &args.outage);
            maintenance::run(session, request, &args.outage.plan).await
        }
        NodeCommand::Reboot(args) => {
            let mut request = maintenance::with_outage(Reboot, args.names, &args.outage);
            request.only_required = args.required;
            maintenance::run(session, request, &args.outage.plan).await
        }
        NodeCommand::Drain(args) => {
            let mut request = maintenance::of(Drain, args.names);
            request.without_storage = args.without_storage_check;
            maintenance::run(session, request, &args.plan).await
        }
        NodeCommand::Uncordon(args) => {
            maintenance::run(session, maintenance::of(Uncordon, args.names), &args.plan).await
        }
        NodeCommand::UpgradeAgent(args) => {
            let mut request = maintenance::of(UpgradeAgent, args.names);
            request.cluster = args.cluster.cluster.unwrap_or_default();
            request.batch_size = args.batch_size;
            maintenance::run(session, request, &args.plan).await
        }
        NodeCommand::Revoke { name, yes } => revoke(session, name, yes).await,
    }
}

async fn revoke(session: &Session<'_>, name: String, yes: bool) -> Outcome<Exit> {
    let warning = format!(
        "This revokes the agent certificate of {}. The node cannot be managed until it enrolls again.\n\
         Its workloads and its cluster membership do not change.",
        clean(&name)
    );
    confirm::typed(session.streams, &warning, &name, yes)?;
    let api = &session.open().await?;
    let request = RevokeNodeRequest { name: name.clone() };
    api.call(Client::revoke_node, request).await?;
    let name = clean(&name);
    session.streams.note(format!("node {name} revoked"));
    Ok(Exit::Ok)
}
