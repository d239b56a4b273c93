//! `quorate node reboot`, `node patch`, `node drain`, `node uncordon` and `node upgrade-agent`.

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::args::{DryRunArgs, OutageArgs};
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use quorate_proto::v1::{MaintenanceAction, MaintenanceRequest};
use quorate_text::clean;

pub fn of(action: MaintenanceAction, nodes: Vec<String>) -> MaintenanceRequest {
    MaintenanceRequest {
        action: action.into(),
        nodes,
        ..MaintenanceRequest::default()
    }
}

pub fn with_outage(
    action: MaintenanceAction,
    nodes: Vec<String>,
    args: &OutageArgs,
) -> MaintenanceRequest {
    MaintenanceRequest {
        cluster: args.cluster.cluster.clone().unwrap_or_default(),
        accept_downtime: args.accept_downtime,
        without_storage: args.without_storage_check,
        ..of(action, nodes)
    }
}

pub async fn run(
    session: &Session<'_>,
    mut request: MaintenanceRequest,
    args: &DryRunArgs,
) -> Outcome<Exit> {
    let api = &session.open().await?;
    if request.nodes.is_empty() && request.cluster.is_empty() {
        request.cluster = resolve_cluster(api, None).await?;
    }
    let plan = api.long(Client::plan_maintenance, request.clone()).await?;
    let change = Change::planned(api, args);
    change.present_plan(&plan, &plan.refusals)?;
    let subject = match &plan.nodes[..] {
        [] => return Ok(Exit::Ok),
        [one] => clean(one).to_string(),
        several => format!("these {} nodes", several.len()),
    };
    match request.action() {
        MaintenanceAction::Reboot => change.confirm(&format!("Reboot {subject}?"))?,
        MaintenanceAction::Patch => change.confirm(&format!("Patch {subject}?"))?,
        MaintenanceAction::Drain => change.confirm(&format!("Drain {subject}?"))?,
        MaintenanceAction::UpgradeAgent => {
            change.confirm(&format!("Upgrade the agent on {subject}?"))?
        }
        // It disrupts nothing.
        MaintenanceAction::Uncordon | MaintenanceAction::Unspecified => {}
    }
    // Only the nodes that were shown, even if more need a reboot by now.
    request.nodes = plan.nodes;
    change.run(Client::maintain_nodes, request).await
}
