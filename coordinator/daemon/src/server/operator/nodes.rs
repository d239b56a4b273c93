//! Lists and revokes nodes.

use crate::server::Components;
use quorate_access::auth::NodeRecord;
use quorate_access::sessions::NodeView;
use quorate_engine::pagination;
use quorate_proto::v1::*;
use quorate_state::node_index::NodePlacement;

fn state(parts: &Components, node: &NodeRecord) -> AgentConnection {
    let connected = |view: &NodeView| view.id == node.id && view.connected;
    match node.revoked_unix {
        Some(_) => AgentConnection::Revoked,
        None if parts.sessions.with_view(&node.name, connected) == Some(true) => {
            AgentConnection::Connected
        }
        None => AgentConnection::Lost,
    }
}

pub fn list(parts: &Components, request: &ListNodesRequest) -> Result<ListNodesResponse, Problem> {
    let placements = parts.engine.node_placements();
    let home = |node: &NodeRecord| match node.revoked_unix {
        None => placements.get(&node.name).map(|home| &**home),
        Some(_) => None,
    };
    let mut nodes = parts.auth.nodes()?;
    nodes.retain(|node| {
        pagination::matches_pattern(&request.name, &node.name)
            && matches_filter(request, home(node))
    });
    let mut counts = NodeCounts::default();
    nodes.retain(|node| {
        let state = state(parts, node);
        let wanted = request.state.is_empty() || request.state.parse() == Ok(state);
        *match state {
            AgentConnection::Connected => &mut counts.connected,
            AgentConnection::Lost => &mut counts.lost,
            AgentConnection::Revoked => &mut counts.revoked,
        } += u32::from(wanted);
        wanted
    });
    nodes.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    let after = pagination::parse_token(&request.page_token);
    nodes.retain(|node| (node.name.as_str(), node.id.as_str()) > after);
    let size = pagination::size(request.page_size, pagination::NODES);
    let position = |node: &NodeRecord| pagination::token(&node.name, &node.id);
    let next_page_token = pagination::cut(&mut nodes, size, position);
    let mut nodes = Vec::from_iter(nodes.into_iter().map(|node| info(parts, home(&node), node)));
    if request.with_status {
        add_statuses(parts, &mut nodes)?;
    }
    Ok(ListNodesResponse {
        next_page_token,
        counts: Some(counts),
        nodes,
    })
}

fn add_statuses(parts: &Components, nodes: &mut [NodeInfo]) -> Result<(), Problem> {
    let placed = nodes.iter_mut().filter(|node| !node.cluster.is_empty());
    for (cluster, nodes) in quorate_text::group_by(placed, |node| node.cluster.clone()) {
        let mut statuses = parts.engine.node_statuses(&cluster)?;
        for node in nodes {
            node.status = statuses.remove(&node.name);
        }
    }
    Ok(())
}

fn matches_filter(request: &ListNodesRequest, home: Option<&NodePlacement>) -> bool {
    match home {
        Some(home) => {
            (request.cluster.is_empty() || request.cluster == home.cluster)
                && (request.role.is_empty() || home.roles.split(',').any(|it| it == request.role))
        }
        None => request.cluster.is_empty() && request.role.is_empty(),
    }
}

pub async fn revoke(
    parts: &Components,
    who: &str,
    request: &RevokeNodeRequest,
) -> Result<RevokeNodeResponse, Problem> {
    let node = parts.auth.revoke_node(who, &request.name).await?;
    parts.sessions.revoke(&node, "this node was revoked").await;
    Ok(RevokeNodeResponse {})
}

fn info(parts: &Components, home: Option<&NodePlacement>, node: NodeRecord) -> NodeInfo {
    let home = home.cloned().unwrap_or_default();
    let view = parts.sessions.view(&node.name);
    let view = view.filter(|view| view.id == node.id);
    let mut info = NodeInfo {
        id: node.id,
        name: node.name,
        cluster: home.cluster,
        roles: home.roles,
        zone: home.zone,
        distribution: home.distribution.into(),
        certificate_expires_unix: node.certificate_expires_unix,
        revoked: node.revoked_unix.is_some(),
        ..NodeInfo::default()
    };
    if let Some(view) = view {
        info.connected = view.connected;
        info.last_seen_unix_ms = view.last_heard_unix_ms;
        info.peer_address = view.peer.to_string();
        info.agent_version = view.agent_version;
        info.clock_offset_ms = view.clock_offset_ms;
        info.host = view.report.and_then(|report| host(&report));
    }
    info
}

/// Adds the version of the running etcd, which on a control plane comes from an image rather than a package.
fn host(report: &NodeReport) -> Option<HostFacts> {
    let mut host = report.host.clone()?;
    let etcd = report.etcd.as_ref().map(|it| it.version.clone());
    if let Some(version) = etcd.filter(|it| !it.is_empty()) {
        host.versions.insert("etcd".to_owned(), version);
    }
    Some(host)
}
