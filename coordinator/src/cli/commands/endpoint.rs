//! `quorate endpoint`.

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::cli::args::{
    DropArgs, EndpointChangeArgs, EndpointCommand, EndpointShowArgs, RotateArgs,
};
use crate::cli::connect::{Client, LONG, SHORT, call};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::cli::output::show;
use crate::cli::render::endpoint;
use crate::cli::render::endpoint_rotation::{address, from_to};
use crate::cli::streams::Streams;
use crate::context_file::ContextFile;
use crate::text::{clean, units};
use quorate_proto::v1::{
    DropEndpointRequest, PlanRotationResponse, RepairEndpointRequest, RollBackEndpointRequest,
    RotateEndpointRequest, ShowEndpointRequest, ShowEndpointResponse,
};

pub async fn run(session: &Session<'_>, command: EndpointCommand) -> Outcome<Exit> {
    match command {
        EndpointCommand::Show(args) => show_endpoint(session, args).await,
        EndpointCommand::Rotate(args) => rotate(session, args).await,
        EndpointCommand::Rollback(args) => roll_back(session, args).await,
        EndpointCommand::Drop(args) => drop_old(session, args).await,
        EndpointCommand::Repair(args) => repair(session, args).await,
    }
}

async fn show_endpoint(session: &Session<'_>, args: EndpointShowArgs) -> Outcome<Exit> {
    let (context, client) = session.open().await?;
    let named = args.name.or(args.cluster.cluster);
    let response = fetch(&context, &client, named).await?;
    show(session.streams, args.output.output, &response)?;
    Ok(Exit::of_health(endpoint::is_in_sync(&response)))
}

async fn fetch(
    context: &ContextFile,
    client: &Client,
    named: Option<String>,
) -> Outcome<ShowEndpointResponse> {
    let cluster = resolve_cluster(context, client, named).await?;
    let request = ShowEndpointRequest { cluster };
    call(context, SHORT, client.clone().show_endpoint(request)).await
}

async fn rotate(session: &Session<'_>, args: RotateArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let (context, mut client) = session.open().await?;
    let mut request = RotateEndpointRequest {
        cluster: resolve_cluster(&context, &client, args.cluster.cluster).await?,
        to: Some(args.to),
        external: args.external,
        soak_seconds: units::seconds(args.soak),
        expected_revision: 0,
    };
    let dry_run = args.plan.dry_run();
    let mut change = Change::new(streams, &context, &client, &args.plan.change);
    loop {
        let plan = call(&context, LONG, client.plan_rotation(request.clone())).await?;
        if dry_run.is_none() && change.wait_if_busy(&plan.refusals).await? {
            continue;
        }
        if let Some(exit) = change.present_plan(&plan, &plan.refusals, dry_run)? {
            return Ok(exit);
        }
        if plan.nothing_to_do {
            return Ok(Exit::Ok);
        }
        change.confirm("Rotate the endpoint?")?;
        request.expected_revision = plan.revision;
        let rotate = client.rotate_endpoint(request.clone());
        let response = change.start(LONG, rotate).await;
        if change.should_replan(&response).await? {
            continue;
        }
        let response = response?;
        let waits = !args.plan.change.no_wait && !response.nothing_to_do;
        let exit = change.follow(response).await?;
        if exit == Exit::Ok && waits {
            print_next_steps(streams, &plan);
        }
        return Ok(exit);
    }
}

/// Lists the updates that quorate cannot make, because it does not manage those files.
fn print_next_steps(streams: &Streams, plan: &PlanRotationResponse) {
    let cluster = clean(&plan.cluster);
    streams.note(format!(
        "Next steps:\n\
         \x20 Update the cluster file:    endpoint: {}\n\
         \x20 Regenerate kubeconfigs:     quorate kubeconfig {cluster}\n\
         \x20 Check external references:  quorate endpoint show {cluster}",
        address(plan.to.as_ref())
    ));
}

async fn roll_back(session: &Session<'_>, args: EndpointChangeArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let (context, mut client) = session.open().await?;
    let response = fetch(&context, &client, args.cluster.cluster).await?;
    let mut summary = describe_rotation(&response);
    if let Some(rotation) = &response.rotation {
        // During a rollback, `to` is already the old address.
        let back = match rotation.rolling_back {
            true => &rotation.to,
            false => &rotation.from,
        };
        summary.push_str(&format!(
            "This rolls back to {}, through the same stages as a rotation.\n",
            address(back.as_ref())
        ));
    }
    let change = Change::new(streams, &context, &client, &args.change);
    change.present(&summary);
    change.confirm("Roll back?")?;
    let cluster = response.cluster;
    let request = RollBackEndpointRequest { cluster };
    change.run(client.roll_back_endpoint(request)).await
}

async fn drop_old(session: &Session<'_>, args: DropArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let (context, mut client) = session.open().await?;
    let response = fetch(&context, &client, args.cluster.cluster).await?;
    let mut summary = describe_rotation(&response);
    if let Some(rotation) = &response.rotation {
        summary.push_str(&format!(
            "This drops {} before the soak period ends. Clients that still use it will fail, and a rollback is no longer possible.\n",
            address(rotation.from.as_ref())
        ));
        if !rotation.behind.is_empty() {
            let nodes = rotation.behind.join(", ");
            let label = match args.without_absent {
                true => "Skipping unreachable nodes",
                false => "Waiting for unreachable nodes (skip with --without-absent)",
            };
            summary.push_str(&format!("{label}: {}\n", clean(&nodes)));
        }
    }
    let change = Change::new(streams, &context, &client, &args.change);
    change.present(&summary);
    change.confirm("Drop the address now?")?;
    let request = DropEndpointRequest {
        cluster: response.cluster,
        without_absent: args.without_absent,
    };
    change.run(client.drop_endpoint(request)).await
}

async fn repair(session: &Session<'_>, args: EndpointChangeArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let (context, mut client) = session.open().await?;
    let response = fetch(&context, &client, args.cluster.cluster).await?;
    let change = Change::new(streams, &context, &client, &args.change);
    change.present(&endpoint::drift(&response, &streams.err_style()));
    change.confirm("Repair the references?")?;
    let cluster = response.cluster;
    let request = RepairEndpointRequest { cluster };
    let repair = async || client.repair_endpoint(request.clone()).await;
    change.run_when_idle(repair).await
}

/// Without a rotation, the coordinator refuses the request and explains why.
fn describe_rotation(response: &ShowEndpointResponse) -> String {
    let cluster = clean(&response.cluster);
    match &response.rotation {
        None => format!("No rotation is in progress in {cluster}.\n"),
        Some(rotation) => format!(
            "The endpoint of {cluster} is rotating: {}, stage {}.\n",
            from_to(rotation.from.as_ref(), rotation.to.as_ref()),
            clean(&rotation.stage)
        ),
    }
}
