//! `quorate coordinator`.

mod machine;
mod rotate_ca;
mod upgrade;

use super::{Session, backup, list_coordinators};
use crate::args::{CoordinatorChangeArgs, CoordinatorCommand, ExternalEtcdArgs, Format};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::{confirm, files, output};
use quorate_proto::v1::*;
use quorate_text::{clean, clean_lines};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(500);
/// A standby that has just started, or that has a new leader, reports within this time.
const FIRST_REPORT: Duration = Duration::from_secs(10);
const MAX_PEM_BYTES: u64 = 64 * 1024;

pub async fn run(session: &Session<'_>, command: CoordinatorCommand) -> Outcome<Exit> {
    match command {
        CoordinatorCommand::Add { change: args, etcd } => {
            let request = ChangeCoordinatorsRequest {
                add: args.nodes.clone(),
                etcd: external(etcd)?,
                ..Default::default()
            };
            change(session, request, &args).await
        }
        CoordinatorCommand::Remove(args) => {
            let request = ChangeCoordinatorsRequest {
                remove: args.nodes.clone(),
                ..Default::default()
            };
            change(session, request, &args).await
        }
        CoordinatorCommand::List(args) => {
            let api = &session.open().await?;
            let listed = list_coordinators(api).await?;
            output::show(session.streams, args.output, &listed)?;
            Ok(Exit::of_health(is_settled(&listed)))
        }
        CoordinatorCommand::Backup(args) => backup::backup(session, &args).await,
        CoordinatorCommand::Restore(args) => backup::restore(session.streams, &args).await,
        CoordinatorCommand::Recover { yes } => machine::recover(session.streams, yes).await,
        CoordinatorCommand::RotateCa(args) => rotate_ca::run(session, &args).await,
        CoordinatorCommand::Upgrade(args) => Box::pin(upgrade::run(session, &args)).await,
        CoordinatorCommand::RenewContext => rotate_ca::renew_roots_context(session).await,
        CoordinatorCommand::SetUp => machine::set_up().await,
        CoordinatorCommand::Leave => machine::leave().await,
    }
}

fn external(args: ExternalEtcdArgs) -> Result<Option<ExternalEtcd>, Problem> {
    let read = |path: Option<PathBuf>| files::read_text(&path.unwrap_or_default(), MAX_PEM_BYTES);
    if args.etcd.is_empty() {
        return Ok(None);
    }
    Ok(Some(ExternalEtcd {
        endpoints: args
            .etcd
            .iter()
            .map(|it| {
                it.trim_start_matches("https://")
                    .trim_end_matches('/')
                    .to_owned()
            })
            .collect(),
        ca_pem: read(args.etcd_ca)?,
        certificate_pem: read(args.etcd_cert)?,
        key_pem: read(args.etcd_key)?,
    }))
}

fn is_settled(listed: &ListCoordinatorsResponse) -> bool {
    !listed.changing
        && listed
            .coordinators
            .iter()
            .all(|it| it.state() != Some(CoordinatorState::Lost))
}

async fn change(
    session: &Session<'_>,
    request: ChangeCoordinatorsRequest,
    args: &CoordinatorChangeArgs,
) -> Outcome<Exit> {
    let api = &session.open().await?;
    let streams = session.streams;
    let dry_run = ChangeCoordinatorsRequest {
        dry_run: true,
        ..request.clone()
    };
    let plan = api.call(Client::change_coordinators, dry_run).await?;
    let warnings = plan.warnings.iter().map(|it| format!("warning: {it}"));
    let text = clean_lines(plan.changes.iter().cloned().chain(warnings));
    if args.dry_run {
        streams.print(if plan.changes.is_empty() {
            "Nothing to do.\n"
        } else {
            &text
        })?;
        return Ok(Exit::of_health(plan.changes.is_empty()));
    }
    if !plan.changes.is_empty() {
        streams.note(text.trim_end());
        confirm::yes(streams, "Change the coordinators?", args.yes)?;
    }
    let begun = api.call(Client::change_coordinators, request).await?;
    if !begun.operation.is_empty() {
        streams.note(format!("operation {}", clean(&begun.operation)));
    }
    let listed = settled(api, args.timeout).await?;
    output::show(streams, Format::Table, &listed)?;
    if !begun.operation.is_empty() {
        let request = ShowOperationRequest {
            id: begun.operation,
        };
        // The removal of this machine may have revoked its context.
        let shown = api.call(Client::show_operation, request).await;
        let own = shown
            .unwrap_or_default()
            .operation
            .filter(|operation| operation.kind == "coordinator-change");
        if let Some(cancelled) = own.and_then(|operation| operation.problem) {
            return Err(cancelled.into());
        }
    }
    Ok(Exit::of_health(is_settled(&listed)))
}

/// Follows a change of the coordinators to its end.
pub async fn settled(api: &Api<'_>, timeout: Duration) -> Outcome<ListCoordinatorsResponse> {
    let streams = api.streams;
    let begun = Instant::now();
    let mut shown = BTreeSet::new();
    let mut last_change = begun;
    while begun.elapsed() < timeout {
        // The leader may be handing over.
        match list_coordinators(api).await {
            Err(failure)
                if failure.exit != Exit::Unreachable
                    || last_change.elapsed() > 6 * FIRST_REPORT =>
            {
                return Err(failure);
            }
            Err(_) => {}
            Ok(listed) => {
                crate::connect::known::remember(&api.context, &listed);
                for it in listed
                    .coordinators
                    .iter()
                    .filter(|it| !it.detail.is_empty())
                {
                    if shown.insert((it.node.clone(), it.detail.clone())) {
                        streams.note(clean(&format!("{}: {}", it.node, it.detail)));
                    }
                }
                if let Some((it, problem)) = listed
                    .coordinators
                    .iter()
                    .find_map(|it| Some((it, it.problem.clone()?)))
                {
                    streams.alert("The coordinator keeps trying. To try again at once, repeat this command; to give up adding a machine, remove it or cancel the operation.");
                    return Err(problem.at(&it.node).into());
                }
                if listed.changing {
                    last_change = Instant::now();
                } else if is_settled(&listed) || last_change.elapsed() > FIRST_REPORT {
                    return Ok(listed);
                }
            }
        }
        sleep(POLL).await;
    }
    let what = "timed out waiting for the change, which continues";
    let next = "quorate coordinator list";
    Err(Failure::still_running(Code::TimeUp, what, next))
}
