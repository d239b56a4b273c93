//! `quorate node remove`, `quorate node replace` and `quorate member remove`.

use super::change::Change;
use super::{Session, coordinator, resolve_cluster};
use crate::args::{MemberCommand, RemovalArgs, RemoveArgs, ReplaceArgs};
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use quorate_proto::v1::{ChangeCoordinatorsRequest, RemovalRequest};
use quorate_text::clean;
use std::time::Duration;

/// Allows for installing the package and copying the artifacts.
const COORDINATOR_CHANGE: Duration = Duration::from_secs(20 * 60);

pub async fn remove(session: &Session<'_>, args: RemoveArgs) -> Outcome<Exit> {
    let request = RemovalRequest {
        node: args.name,
        ..RemovalRequest::default()
    };
    node(session, request, args.removal).await
}

pub async fn replace(session: &Session<'_>, args: ReplaceArgs) -> Outcome<Exit> {
    let request = RemovalRequest {
        node: args.old,
        replace: true,
        successor: args.new.unwrap_or_default(),
        address: args.address.map(|it| it.to_string()).unwrap_or_default(),
        moves_coordinator: args.move_coordinator,
        ..RemovalRequest::default()
    };
    node(session, request, args.removal).await
}

async fn node(
    session: &Session<'_>,
    mut request: RemovalRequest,
    args: RemovalArgs,
) -> Outcome<Exit> {
    request.dead = args.dead;
    request.lose_volumes = args.lose_volume;
    request.without_storage = args.without_storage_check;
    let api = &session.open().await?;
    let plan = api.long(Client::plan_removal, request.clone()).await?;
    let change = Change::planned(api, &args.plan);
    change.present_plan(&plan, &plan.refusals)?;
    let name = clean(&request.node);
    let moves = request.moves_coordinator && plan.removes_coordinator;
    // A lost coordinator has to leave first. Otherwise the new one comes first, so that they never tolerate less.
    let adds_first = moves && !request.dead && plan.successor != request.node;
    let addition = ChangeCoordinatorsRequest {
        add: vec![plan.successor.clone()],
        ..Default::default()
    };
    if moves {
        // Even without a node, this fails for a user who is no admin.
        let mut trial = ChangeCoordinatorsRequest {
            dry_run: true,
            ..addition.clone()
        };
        trial.add.retain(|_| adds_first);
        api.long(Client::change_coordinators, trial).await?;
        session.streams.note(format!(
            "{} becomes a coordinator, and gets the private key of the coordinator's CA.",
            clean(&plan.successor)
        ));
    } else if request.moves_coordinator {
        session.streams.note(format!("The plan has no coordinator on {name} to move. To add one: quorate coordinator add NODE"));
    }
    if request.dead {
        let warning = format!(
            "This declares {name} permanently down. It cannot rejoin with its current state."
        );
        change.confirm_typed(&warning, &request.node)?;
    } else {
        let verb = if request.replace { "Replace" } else { "Remove" };
        change.confirm(&format!("{verb} {name}?"))?;
    }
    let timeout = args.plan.change.watch.timeout.unwrap_or(COORDINATOR_CHANGE);
    if adds_first {
        api.long(Client::change_coordinators, addition.clone())
            .await?;
        coordinator::settled(api, timeout).await?;
    }
    let exit = change.run(Client::remove_node, request.clone()).await?;
    if exit != Exit::Ok || args.plan.change.no_wait {
        return Ok(exit);
    }
    session.streams.note(next_step(&request));
    // The user may switch the machine off as soon as this command ends.
    if plan.removes_coordinator && coordinator::settled(api, timeout).await.is_err() {
        session.streams.alert(&format!("{name} may still be a coordinator. Before you switch it off, run on another machine: quorate coordinator list"));
    }
    if moves && !adds_first {
        api.long(Client::change_coordinators, addition).await?;
        coordinator::settled(api, timeout).await?;
    }
    Ok(exit)
}

/// quorate never edits the cluster file, so the user has to.
fn next_step(request: &RemovalRequest) -> String {
    let node = clean(&request.node);
    match (request.replace, request.successor.as_str()) {
        (false, _) => format!(
            "Next: remove {node} from the cluster file, or the next apply will add it again."
        ),
        (true, "") => format!("{node} has rejoined. The cluster file needs no change."),
        (true, new) => format!(
            "Next: replace {node} with {} in the cluster file.",
            clean(new)
        ),
    }
}

pub async fn member(session: &Session<'_>, command: MemberCommand) -> Outcome<Exit> {
    let MemberCommand::Remove(args) = command;
    let api = &session.open().await?;
    let request = RemovalRequest {
        member: args.member,
        cluster: resolve_cluster(api, args.cluster.cluster).await?,
        ..RemovalRequest::default()
    };
    let plan = api.long(Client::plan_removal, request.clone()).await?;
    let change = Change::planned(api, &args.plan);
    change.present_plan(&plan, &plan.refusals)?;
    change.confirm(&format!(
        "Remove the etcd member {:x} from {}? Data stored only on it is lost.",
        args.member,
        clean(&request.cluster)
    ))?;
    change.run(Client::remove_node, request).await
}
