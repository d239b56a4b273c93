//! `quorate cluster restore`: gives the first machines the backup, and applies its cluster file.

use crate::backup::blocking;
use crate::cli::args::RestoreClusterArgs;
use crate::cli::commands::archives::{self, Parts};
use crate::cli::commands::change::Change;
use crate::cli::commands::{Session, apply};
use crate::cli::connect::{Client, LONG, call};
use crate::cli::exit::Exit;
use crate::cli::failure::{Failure, Outcome};
use crate::cli::paging;
use crate::context_file::ContextFile;
use crate::engine::state::ClusterRecord;
use crate::spec::file::{self, ClusterFile, Role};
use crate::spec::relocate;
use crate::store::Key;
use crate::text::clean;
use crate::text::units::rfc3339;
use quorate_proto::v1::{ApplyRequest, Code, ListNodesRequest, PlanRequest, Problem, Restore};
use std::collections::BTreeMap;
use std::sync::Arc;

pub async fn run(session: &Session<'_>, args: RestoreClusterArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let source = archives::open(
        &args.source,
        Some(args.cluster.clone()),
        args.backup.clone(),
    )
    .await?;
    let source = source.ok_or(
        Problem::new(Code::MissingBackup, "there is no backup to restore")
            .next("add --from and --identity"),
    )?;
    let opened = Arc::clone(&source);
    let contents = blocking(move || opened.contents()).await?;
    let (context, mut client) = session.open().await?;
    let refused = |problem| Failure::new(Exit::Refused, problem);
    let lost = parse(&contents.file)?;
    let attachments = contents.attachments.clone();
    let mut request = match &args.file {
        Some(path) => apply::read_over(attachments, streams, path)?,
        None => {
            let moves =
                relocate::moves(&lost, &addresses(&context, &client).await?, args.virtual_ip)
                    .map_err(refused)?;
            streams.note(String::from_iter(
                moves
                    .iter()
                    .map(|(old, new)| format!("{old} becomes {new}\n")),
            ));
            PlanRequest {
                file: relocate::apply(&contents.file, &moves),
                attachments,
                ..PlanRequest::default()
            }
        }
    };
    let file = parse(&request.file)?;
    relocate::ensure_same_cluster(&lost, &file).map_err(refused)?;
    apply::download_addons(streams, &context, &mut client, &mut request).await?;
    let snapshot = &source.entry.snapshot;
    request.restore = Some(Restore {
        cluster_id: source.entry.cluster_id.clone(),
        snapshot: snapshot.id.clone(),
        key_rotation: key_rotation(&contents.coordinator, &source.entry.cluster)?,
    });

    let plan = call(&context, LONG, client.plan(request.clone())).await?;
    let change = Change::new(streams, &context, &client, &args.plan.change);
    if let Some(exit) = change.present_plan(&plan, &plan.refusals, args.plan.dry_run())? {
        return Ok(exit);
    }
    let state = format!(
        "{} to its state at {} (backup {})",
        clean(&args.cluster),
        rfc3339(snapshot.taken_unix_ms),
        clean(&snapshot.id)
    );
    change.confirm_typed(
        &format!("This restores {state}. All later writes are lost."),
        &args.cluster,
    )?;
    streams.note(format!("Restoring {state}."));
    // With external etcd, the first etcd node bootstraps etcd, and the first control plane bootstraps Kubernetes.
    let first = |role| file.nodes.iter().find(|it| it.roles.contains(&role));
    let receivers = [first(Role::Etcd), first(Role::ControlPlane)]
        .into_iter()
        .flatten();
    for (node, parts) in receivers.zip([Parts::Both, Parts::Keys]) {
        archives::send(streams, (&context, &mut client), &source, &node.name, parts).await?;
    }
    change
        .run(client.apply(ApplyRequest {
            plan: Some(request),
            expected_revision: plan.revision,
        }))
        .await
}

fn parse(text: &str) -> Result<ClusterFile, Problem> {
    file::parse(text).map_err(|cause| {
        let problem =
            Problem::new(Code::FileSyntax, "cannot parse the cluster file").because(cause);
        problem
            .next("correct the file, or install the release of quorate that has written the backup")
    })
}

/// The coordinator's own record may be newer than the backup, or gone.
fn key_rotation(coordinator: &[u8], cluster: &str) -> Result<String, Problem> {
    let records = crate::backup::read(coordinator)?.records;
    let record = records.read::<ClusterRecord>(&Key::cluster(cluster))?;
    let rotation = record.and_then(|record| record.keys.rotation);
    Ok(rotation
        .map(|rotation| serde_json::json!(rotation).to_string())
        .unwrap_or_default())
}

/// The addresses of the connected machines, by name.
async fn addresses(
    context: &ContextFile,
    client: &Client,
) -> Outcome<BTreeMap<String, Vec<String>>> {
    let page = async |page_size, page_token| {
        client
            .clone()
            .list_nodes(ListNodesRequest {
                page_size,
                page_token,
                ..ListNodesRequest::default()
            })
            .await
    };
    let nodes = paging::all(context, None, false, page)
        .await?
        .nodes
        .into_iter();
    Ok(nodes
        .filter(|it| it.connected)
        .filter_map(|it| Some((it.name, it.host?.addresses)))
        .collect())
}
