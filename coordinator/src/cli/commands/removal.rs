//! `quorate node remove`, `quorate node replace` and `quorate member remove`.

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::cli::args::{MemberCommand, RemovalArgs, RemoveArgs, ReplaceArgs};
use crate::cli::connect::{LONG, call};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::text::clean;
use quorate_proto::v1::RemovalRequest;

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
    request.without_storage = args.without_storage_check;
    let (context, mut client) = session.open().await?;
    let plan = call(&context, LONG, client.plan_removal(request.clone())).await?;
    let change = Change::new(session.streams, &context, &client, &args.plan.change);
    if let Some(exit) = change.present_plan(&plan, &plan.refusals, args.plan.dry_run())? {
        return Ok(exit);
    }
    let name = clean(&request.node);
    if request.dead {
        let warning = format!(
            "This declares {name} permanently down. It cannot rejoin with its current state."
        );
        change.confirm_typed(&warning, &request.node)?;
    } else {
        let verb = if request.replace { "Replace" } else { "Remove" };
        change.confirm(&format!("{verb} {name}?"))?;
    }
    let exit = change.run(client.remove_node(request.clone())).await?;
    if exit == Exit::Ok && !args.plan.change.no_wait {
        session.streams.note(next_step(&request));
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
    let (context, mut client) = session.open().await?;
    let request = RemovalRequest {
        member: args.member,
        cluster: resolve_cluster(&context, &client, args.cluster.cluster).await?,
        ..RemovalRequest::default()
    };
    let plan = call(&context, LONG, client.plan_removal(request.clone())).await?;
    let change = Change::new(session.streams, &context, &client, &args.plan.change);
    if let Some(exit) = change.present_plan(&plan, &plan.refusals, args.plan.dry_run())? {
        return Ok(exit);
    }
    change.confirm(&format!(
        "Remove the etcd member {:x} from {}? Data stored only on it is lost.",
        args.member,
        clean(&request.cluster)
    ))?;
    change.run(client.remove_node(request)).await
}
