//! Reports the state of the local API server and kubelet and, on a control plane, the list of nodes. The list
//! is requested as a table, which is much smaller than the Node objects.

pub mod dns;

use crate::kubeadm::encryption;
use crate::kubernetes::calls::get;
use crate::kubernetes::kubelet_probe::kubelet_health;
use crate::kubernetes::prelude::*;
use crate::observe::LocalApi;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::Node;
use quorate_proto::v1::{Code, KubeNode, KubeView, Markers, Problem};
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for the whole view. Reporting "unknown" is better than delaying the report further.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// Each NotReady reason takes one call. If more nodes than this are down, they probably share a cause.
const MAX_REASONS: usize = 4;
const NODES: &str = "/api/v1/nodes?includeObject=None&resourceVersion=0";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Table {
    column_definitions: Vec<Column>,
    rows: Vec<Row>,
}

#[derive(Deserialize)]
struct Column {
    name: String,
}

#[derive(Deserialize)]
struct Row {
    cells: Vec<Value>,
}

/// Returns `None` if the node is not in a Kubernetes cluster.
pub async fn view(paths: &Paths, markers: &Markers, local: &LocalApi) -> Option<KubeView> {
    let control_plane = paths.kubernetes("admin.conf").exists();
    let kubelet_expected = paths.kubernetes("kubelet.conf").exists();
    if markers.cluster_id.is_empty() || !(control_plane || kubelet_expected) {
        return None;
    }
    let (kubelet, api) = tokio::join!(kubelet_health(TIMEOUT), async {
        match local {
            _ if !control_plane => KubeView::default(),
            Ok(client) => api_view(client).await,
            Err(problem) => KubeView {
                api_problem: Some(problem.clone()),
                ..KubeView::default()
            },
        }
    });
    Some(KubeView {
        kubelet_healthy: kubelet.is_ok(),
        secrets_in_clear: control_plane && encryption::awaits_key(paths),
        ..api
    })
}

async fn api_view(client: &Client) -> KubeView {
    let mut view = KubeView::default();
    view.api_problem = match timeout(TIMEOUT, query(client, &mut view)).await {
        Ok(result) => result.err(),
        Err(_) => Some(Problem::new(
            Code::NoAnswer,
            "kube-apiserver did not respond within 2 s",
        )),
    };
    view
}

/// Fills in the view. Values that were read before an error are kept.
async fn query(client: &Client, view: &mut KubeView) -> Result<(), Problem> {
    let ready = client.send(get("/readyz", "*/*")?.map(Into::into)).await;
    let (head, body) = ready.map_err(client::problem)?.into_parts();
    let body = body.collect_bytes().await.map_err(client::problem)?;
    if !head.status.is_success() {
        return Err(not_ready(head.status.as_u16(), &body));
    }
    view.api_ready = true;
    let version = client.apiserver_version().await;
    view.api_version = version.map_err(client::problem)?.git_version;
    let unknown = |why: &str| Problem::new(Code::NodesUnknown, format!("cannot list nodes: {why}"));
    let table = client.request(get(NODES, TABLE)?).await;
    let table = table.map_err(|error| unknown(&client::problem(error).what))?;
    view.nodes = nodes(&table).ok_or_else(|| unknown("the table lacks a column"))?;
    view.nodes_known = true;
    let objects = Api::<Node>::all(client.clone());
    for node in view
        .nodes
        .iter_mut()
        .filter(|node| !node.ready)
        .take(MAX_REASONS)
    {
        node.reason = objects
            .find(&node.name)
            .await?
            .as_ref()
            .map(reason)
            .unwrap_or_default();
    }
    Ok(())
}

/// Builds a problem that lists the failed checks of `/readyz`.
fn not_ready(status: u16, body: &[u8]) -> Problem {
    let text = String::from_utf8_lossy(body);
    let failed: Vec<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("[-]"))
        .filter_map(|line| line.split(' ').next())
        .collect();
    let mut problem = Problem::new(
        Code::ApiNotReady,
        format!("kube-apiserver is not ready: /readyz returned HTTP {status}"),
    );
    if !failed.is_empty() {
        problem = problem.because(format!("failed checks: {}", failed.join(", ")));
    }
    problem
}

/// Parses the API server's table of nodes. Returns `None` if the response is not such a table.
fn nodes(table: &Table) -> Option<Vec<KubeNode>> {
    let columns = &table.column_definitions;
    let column = |name: &str| columns.iter().position(|column| column.name == name);
    let name = column("Name")?;
    let status = column("Status")?;
    let version = column("Version")?;
    let addresses = [column("Internal-IP"), column("External-IP")];
    table
        .rows
        .iter()
        .map(|row| {
            let cell = |index: usize| row.cells.get(index)?.as_str();
            let words: Vec<&str> = cell(status)?.split(',').collect();
            Some(KubeNode {
                name: cell(name)?.to_owned(),
                ready: words.contains(&"Ready"),
                unschedulable: words.contains(&"SchedulingDisabled"),
                kubelet_version: cell(version)?.to_owned(),
                addresses: addresses
                    .iter()
                    .flatten()
                    .filter_map(|index| cell(*index))
                    .filter(|address| *address != "<none>")
                    .map(str::to_owned)
                    .collect(),
                reason: String::new(),
            })
        })
        .collect()
}

/// The reason and message of the node's Ready condition.
fn reason(node: &Node) -> String {
    let ready = node.condition("Ready").cloned().unwrap_or_default();
    match (text(&ready.reason), text(&ready.message)) {
        ("", message) => message.to_owned(),
        (reason, "") => reason.to_owned(),
        (reason, message) => format!("{reason}: {message}"),
    }
}

#[cfg(test)]
mod tests;
