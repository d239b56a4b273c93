//! `quorate node reboot`, `node patch`, `node drain`, `node uncordon` and `node upgrade-agent`.

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::cli::args::{
    DrainArgs, DryRunArgs, OutageArgs, PatchArgs, RebootArgs, UncordonArgs, UpgradeAgentArgs,
};
use crate::cli::connect::Client;
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::text::clean;
use quorate_proto::v1::{MaintenanceAction, MaintenanceRequest};

pub async fn reboot(session: &Session<'_>, args: RebootArgs) -> Outcome<Exit> {
    let request = MaintenanceRequest {
        only_required: args.required,
        ..with_outage(MaintenanceAction::Reboot, args.names, &args.outage)
    };
    run(session, request, &args.outage.plan, Some("Reboot")).await
}

pub async fn patch(session: &Session<'_>, args: PatchArgs) -> Outcome<Exit> {
    let request = with_outage(MaintenanceAction::Patch, args.names, &args.outage);
    run(session, request, &args.outage.plan, Some("Patch")).await
}

fn with_outage(
    action: MaintenanceAction,
    nodes: Vec<String>,
    args: &OutageArgs,
) -> MaintenanceRequest {
    MaintenanceRequest {
        action: action.into(),
        nodes,
        cluster: args.cluster.cluster.clone().unwrap_or_default(),
        accept_downtime: args.accept_downtime,
        without_storage: args.without_storage_check,
        ..MaintenanceRequest::default()
    }
}

pub async fn drain(session: &Session<'_>, args: DrainArgs) -> Outcome<Exit> {
    let request = MaintenanceRequest {
        action: MaintenanceAction::Drain.into(),
        nodes: args.names,
        without_storage: args.without_storage_check,
        ..MaintenanceRequest::default()
    };
    run(session, request, &args.plan, Some("Drain")).await
}

pub async fn uncordon(session: &Session<'_>, args: UncordonArgs) -> Outcome<Exit> {
    let request = MaintenanceRequest {
        action: MaintenanceAction::Uncordon.into(),
        nodes: args.names,
        ..MaintenanceRequest::default()
    };
    run(session, request, &args.plan, None).await
}

pub async fn upgrade_agent(session: &Session<'_>, args: UpgradeAgentArgs) -> Outcome<Exit> {
    let request = MaintenanceRequest {
        action: MaintenanceAction::UpgradeAgent.into(),
        nodes: args.names,
        cluster: args.cluster.cluster.unwrap_or_default(),
        batch_size: args.batch_size,
        ..MaintenanceRequest::default()
    };
    run(session, request, &args.plan, Some("Upgrade the agent on")).await
}

/// `verb` begins the question. Without one, the command disrupts nothing and does not ask.
async fn run(
    session: &Session<'_>,
    mut request: MaintenanceRequest,
    args: &DryRunArgs,
    verb: Option<&str>,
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
    if let Some(verb) = verb {
        change.confirm(&format!("{verb} {subject}?"))?;
    }
    // Only the nodes that were shown, even if more need a reboot by now.
    request.nodes = plan.nodes;
    change.run(Client::maintain_nodes, request).await
}
