//! `quorate endpoint`.

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::args::{DropArgs, EndpointChangeArgs, EndpointCommand, EndpointShowArgs, RotateArgs};
use crate::connect::{Api, Client, LONG};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::show;
use crate::render::endpoint;
use crate::render::endpoint_rotation::{address, from_to};
use crate::streams::Streams;
use quorate_proto::v1::{
    DropEndpointRequest, PlanRotationResponse, RepairEndpointRequest, RollBackEndpointRequest,
    RotateEndpointRequest, ShowEndpointRequest, ShowEndpointResponse,
};
use quorate_text::{clean, units};

pub async fn run(session: &Session<'_>, command: EndpointCommand) -> Outcome<Exit> {
    let api = &session.open().await?;
    match command {
        EndpointCommand::Show(args) => show_endpoint(api, args).await,
        EndpointCommand::Rotate(args) => rotate(api, args).await,
        EndpointCommand::Rollback(args) => roll_back(api, args).await,
        EndpointCommand::Drop(args) => drop_old(api, args).await,
        EndpointCommand::Repair(args) => repair(api, args).await,
    }
}

async fn show_endpoint(api: &Api<'_>, args: EndpointShowArgs) -> Outcome<Exit> {
    let response = fetch(api, args.cluster.name()).await?;
    show(api.streams, args.output.output, &response)?;
    Ok(Exit::of_health(endpoint::is_in_sync(&response)))
}

async fn fetch(api: &Api<'_>, named: Option<String>) -> Outcome<ShowEndpointResponse> {
    let cluster = resolve_cluster(api, named).await?;
    let request = ShowEndpointRequest { cluster };
    api.call(Client::show_endpoint, request).await
}

async fn rotate(api: &Api<'_>, args: RotateArgs) -> Outcome<Exit> {
    let mut request = RotateEndpointRequest {
        cluster: resolve_cluster(api, args.cluster.cluster).await?,
        to: Some(args.to),
        external: args.external,
        soak_seconds: units::seconds(args.soak),
        expected_revision: 0,
    };

    let mut change = Change::planned(api, &args.plan);
    loop {
        let plan = api.long(Client::plan_rotation, request.clone()).await?;
        if change.wait_if_busy(&plan.refusals).await? {
            continue;
        }
        change.present_plan(&plan, &plan.refusals)?;
        if plan.nothing_to_do {
            return Ok(Exit::Ok);
        }
        change.confirm("Rotate the endpoint?")?;
        request.expected_revision = plan.revision;
        let response = change
            .start(LONG, Client::rotate_endpoint, request.clone())
            .await;
        if change.should_replan(&response).await? {
            continue;
        }
        let response = response?;
        let waits = !args.plan.change.no_wait && !response.nothing_to_do;
        let exit = change.follow(response).await?;
        if exit == Exit::Ok && waits {
            print_next_steps(api.streams, &plan);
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

async fn roll_back(api: &Api<'_>, args: EndpointChangeArgs) -> Outcome<Exit> {
    let response = fetch(api, args.cluster.name()).await?;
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
    let change = Change::new(api, args.change);
    change.present(&summary);
    change.confirm("Roll back?")?;
    let cluster = response.cluster;
    let request = RollBackEndpointRequest { cluster };
    change.run(Client::roll_back_endpoint, request).await
}

async fn drop_old(api: &Api<'_>, args: DropArgs) -> Outcome<Exit> {
    let response = fetch(api, args.cluster.name()).await?;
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
    let change = Change::new(api, args.change);
    change.present(&summary);
    change.confirm("Drop the address now?")?;
    let request = DropEndpointRequest {
        cluster: response.cluster,
        without_absent: args.without_absent,
    };
    change.run(Client::drop_endpoint, request).await
}

async fn repair(api: &Api<'_>, args: EndpointChangeArgs) -> Outcome<Exit> {
    let response = fetch(api, args.cluster.name()).await?;
    let change = Change::new(api, args.change);
    change.present(&endpoint::drift(&response, &api.streams.err_style()));
    change.confirm("Repair the references?")?;
    let cluster = response.cluster;
    let request = RepairEndpointRequest { cluster };
    change.run_when_idle(Client::repair_endpoint, request).await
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
