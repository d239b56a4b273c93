//! `quorate repair`.

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::args::RepairArgs;
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use quorate_proto::v1::{ApplyResponse, RepairRequest};
use quorate_text::clean;

/// Exits with 3 if only findings without a repair remain.
pub async fn run(session: &Session<'_>, args: RepairArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let mut request = RepairRequest {
        cluster: resolve_cluster(api, args.cluster.cluster).await?,
        checks: args.checks,
        nodes: args.node,
        rebuild_member: args.rebuild_member.unwrap_or_default(),
        ..RepairRequest::default()
    };
    let mut change = Change::planned(api, &args.plan);
    // The coordinator may be running a repair by itself.
    let plan = loop {
        let plan = api.long(Client::plan_repair, request.clone()).await?;
        if !change.wait_if_busy(&plan.refusals).await? {
            break plan;
        }
    };
    change.present_plan(&plan, &plan.refusals)?;
    if plan.repairs.is_empty() {
        return Ok(Exit::of_health(plan.unrepaired.is_empty()));
    }
    change.confirm(&format!("Repair {}?", clean(&plan.cluster)))?;
    request.confirmed = plan.repairs;
    // Some repairs are operations of their own, so a plan may take several.
    loop {
        let started = match api.long(Client::repair, request.clone()).await {
            Err(failure) if change.wait_if_busy(&failure.problems).await? => continue,
            started => started?,
        };
        let response = ApplyResponse {
            nothing_to_do: started.operation.is_empty(),
            operation: started.operation,
        };
        let exit = Change::planned(api, &args.plan).follow(response).await?;
        if started.remaining.is_empty() {
            return Ok(exit);
        }
        if exit != Exit::Ok || args.plan.change.no_wait {
            session.streams.note(
                "More repairs remain. When the operation has ended, run quorate repair again.",
            );
            return Ok(exit);
        }
        request.confirmed = started.remaining;
    }
}
