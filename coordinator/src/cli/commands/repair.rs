//! `quorate repair`.

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::cli::args::RepairArgs;
use crate::cli::connect::{LONG, call};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::text::clean;
use quorate_proto::v1::{ApplyResponse, CheckName, RepairRequest};

/// Exits with 3 if only findings without a cure remain.
pub async fn run(session: &Session<'_>, args: RepairArgs) -> Outcome<Exit> {
    let (context, mut client) = session.open().await?;
    let mut request = RepairRequest {
        cluster: resolve_cluster(&context, &client, args.cluster.cluster).await?,
        checks: args.checks,
        nodes: args.node,
        ..RepairRequest::default()
    };
    if let Some(node) = args.rebuild_member {
        // An older coordinator ignores the field, and must not cure everything instead.
        (request.checks, request.nodes) =
            (vec![CheckName::EtcdMember.to_string()], vec![node.clone()]);
        request.rebuild_member = node;
    }
    let mut change = Change::new(session.streams, &context, &client, &args.plan.change);
    // The coordinator may be running a cure by itself.
    let plan = loop {
        let plan = call(&context, LONG, client.plan_repair(request.clone())).await?;
        if args.plan.dry_run().is_some() || !change.wait_if_busy(&plan.refusals).await? {
            break plan;
        }
    };
    if let Some(exit) = change.present_plan(&plan, &plan.refusals, args.plan.dry_run())? {
        return Ok(exit);
    }
    if plan.cures.is_empty() {
        return Ok(Exit::of_health(plan.uncured.is_empty()));
    }
    change.confirm(&format!("Repair {}?", clean(&plan.cluster)))?;
    request.confirmed = plan.cures;
    // Some cures are operations of their own, so a plan may take several.
    loop {
        let started = match call(&context, LONG, client.repair(request.clone())).await {
            Err(failure) if change.wait_if_busy(&failure.problems).await? => continue,
            started => started?,
        };
        let response = ApplyResponse {
            nothing_to_do: started.operation.is_empty(),
            operation: started.operation,
        };
        let exit = Change::new(session.streams, &context, &client, &args.plan.change)
            .follow(response)
            .await?;
        if started.remaining.is_empty() {
            return Ok(exit);
        }
        if exit != Exit::Ok || args.plan.change.no_wait {
            session
                .streams
                .note("More cures remain. When the operation has ended, run quorate repair again.");
            return Ok(exit);
        }
        request.confirmed = started.remaining;
    }
}
