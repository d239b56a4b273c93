//! Reports the state of the local API server and kubelet and, on a control plane, the list of nodes. All calls use one connection to the
//! local API server. The list is requested as a table, which is much smaller than the Node objects.

pub mod dns;

use crate::json::{from_bytes, lenient_structs};
use crate::kubeadm::encryption;
use crate::kubernetes::api;
use crate::kubernetes::kubelet_probe::kubelet_health;
use crate::kubernetes::objects::nodes::node_path;
use crate::kubernetes::types::Node;
use crate::net::http::{Call, Connection, Response};
use crate::paths::Paths;
use quorate_proto::v1::{Code, KubeNode, KubeView, Markers, Problem};
use serde_json::Value;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for the whole view. Reporting "unknown" is better than delaying the report further.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// Each NotReady reason takes one call. If more nodes than this are down, they probably share a cause.
const MAX_REASONS: usize = 4;
const NODES: &str = "/api/v1/nodes?includeObject=None&resourceVersion=0";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

lenient_structs! {
    struct Version { git_version: String }
    struct Table { column_definitions: Vec<Column>, rows: Option<Vec<Row>> }
    struct Column { name: String }
    struct Row { cells: Vec<Value> }
}

/// Returns `None` if the node is not in a Kubernetes cluster. If `api_probe` is an error, the API server is not called.
pub async fn view(
    paths: &Paths,
    markers: &Markers,
    api_probe: &Result<(), Problem>,
) -> Option<KubeView> {
    let control_plane = paths.kubernetes("admin.conf").exists();
    let kubelet_expected = paths.kubernetes("kubelet.conf").exists();
    if markers.cluster_id.is_empty() || !(control_plane || kubelet_expected) {
        return None;
    }
    let (kubelet, api) = tokio::join!(kubelet_health(TIMEOUT), async {
        match api_probe {
            Ok(()) if control_plane => api_view(paths).await,
            Ok(()) => KubeView::default(),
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

async fn api_view(paths: &Paths) -> KubeView {
    let mut view = KubeView::default();
    view.api_problem = match timeout(TIMEOUT, query(paths, &mut view)).await {
        Ok(result) => result.err(),
        Err(_) => Some(Problem::new(
            Code::NoAnswer,
            "kube-apiserver did not respond within 2 s",
        )),
    };
    view
}

/// Fills in the view. Values that were read before an error are kept.
async fn query(paths: &Paths, view: &mut KubeView) -> Result<(), Problem> {
    let mut connection = Connection::open(&api::target(paths)?, TIMEOUT).await?;
    let ready = connection.call(Call::get("/readyz"), TIMEOUT).await?;
    if !ready.success() {
        return Err(not_ready(&ready));
    }
    view.api_ready = true;
    let version = connection.call(Call::get("/version"), TIMEOUT).await?;
    view.api_version = from_bytes::<Version>(&version.body).git_version;
    let call = Call {
        accept: TABLE,
        ..Call::get(NODES)
    };
    let answer = connection.call(call, TIMEOUT).await?;
    view.nodes = nodes(&from_bytes(&answer.body)).ok_or_else(|| {
        Problem::new(
            Code::NodesUnknown,
            format!(
                "cannot list nodes: kube-apiserver returned HTTP {}",
                answer.status
            ),
        )
    })?;
    view.nodes_known = true;
    for node in view
        .nodes
        .iter_mut()
        .filter(|node| !node.ready)
        .take(MAX_REASONS)
    {
        let answer = connection
            .call(Call::get(&node_path(&node.name)), TIMEOUT)
            .await?;
        node.reason = reason(&from_bytes(&answer.body));
    }
    Ok(())
}

/// Builds a problem that lists the failed checks of `/readyz`.
fn not_ready(answer: &Response) -> Problem {
    let text = String::from_utf8_lossy(&answer.body);
    let failed: Vec<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("[-]"))
        .filter_map(|line| line.split(' ').next())
        .collect();
    let mut problem = Problem::new(
        Code::ApiNotReady,
        format!(
            "kube-apiserver is not ready: /readyz returned HTTP {}",
            answer.status
        ),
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
    let rows = table.rows.as_ref()?;
    rows.iter()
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
    let ready = node.status.conditions.ready().cloned().unwrap_or_default();
    match (ready.reason.as_str(), ready.message.as_str()) {
        ("", message) => message.to_owned(),
        (reason, "") => reason.to_owned(),
        (reason, message) => format!("{reason}: {message}"),
    }
}

#[cfg(test)]
mod tests;
