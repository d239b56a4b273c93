//! `quorate cluster restore`: gives the first machines the backup, and applies its cluster file.

mod volumes;

use crate::args::RestoreClusterArgs;
use crate::attachments::path_fields;
use crate::commands::archives::{self, Parts};
use crate::commands::change::Change;
use crate::commands::{Session, apply, list_artifacts, list_nodes};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use quorate_artifacts::find_addon;
use quorate_proto::kubeadm::encryption;
use quorate_proto::v1::{ApplyRequest, Code, PlanRequest, Problem, Restore};
use quorate_setup::backup::archive::{Contents, parse};
use quorate_setup::backup::blocking;
use quorate_setup::backup::inventory::{self, Inventory};
use quorate_setup::backup::secrets;
use quorate_spec::file::Role;
use quorate_spec::{addons, charts, relocate};
use quorate_text::clean;
use quorate_text::units::rfc3339;
use std::collections::BTreeMap;
use std::sync::Arc;
use volumes::Volumes;

pub async fn run(session: &Session<'_>, args: RestoreClusterArgs) -> Outcome<Exit> {
    let (streams, name) = (session.streams, args.cluster.name());
    let source = archives::open(&args.source, Some(name.clone()), args.backup.clone()).await?;
    let source = source.ok_or(
        Problem::new(Code::MissingBackup, "there is no backup to restore")
            .next("add --from and --identity"),
    )?;
    let opened = Arc::clone(&source);
    let contents = blocking(move || opened.contents()).await?;
    let api = &session.open().await?;
    let refused = Failure::refused;
    let lost = contents.cluster_file()?;
    let (mut attachments, mut addons) = (contents.attachments.clone(), BTreeMap::new());
    let artifacts = list_artifacts(api).await?;
    let stored = Inventory::read(&contents, &source.entry.cluster)?;
    for (addon, content) in stored.addons(&contents.file) {
        if find_addon(&artifacts, &addon).is_none() {
            attachments
                .entry(addon.key())
                .or_insert_with(|| content.clone());
        }
        addons.insert(addon.key(), content);
    }
    let mut request = match &args.file {
        Some(path) => apply::read_over(attachments, streams, path)?,
        None => {
            // An address that was detected is not written at its node, but may be the endpoint.
            let mut located = contents.cluster_file()?;
            for node in located
                .nodes
                .iter_mut()
                .filter(|node| node.address.is_none())
            {
                node.address = stored
                    .spec
                    .node(&node.name)
                    .map(|old| old.config.address_list());
            }
            let moves = relocate::moves(&located, &addresses(api).await?, args.virtual_ip)
                .map_err(refused)?;
            streams.note(String::from_iter(
                moves
                    .iter()
                    .map(|(old, new)| format!("{old} becomes {new}\n")),
            ));
            PlanRequest {
                file: relocate::apply(
                    &relocate::without_provider_ids(&contents.file, &lost),
                    &moves,
                ),
                // An add-on's URL may have moved too.
                attachments: attachments
                    .into_iter()
                    .map(|(name, content)| (relocate::apply(&name, &moves), content))
                    .collect(),
                ..PlanRequest::default()
            }
        }
    };
    let file = parse(&request.file)?;
    relocate::ensure_same_cluster(&lost, &file).map_err(refused)?;
    let lacking =
        secrets::ensure_readable(&contents, &lost, &file, &request.attachments).map_err(refused)?;
    apply::download_addons(api, &mut request).await?;
    let snapshot = &source.entry.snapshot;
    request.restore = Some(Restore {
        cluster_id: source.entry.cluster_id.clone(),
        snapshot: snapshot.id.clone(),
        flag_files: !contents.flag_files.is_empty(),
        key_rotation: stored.key_rotation,
    });

    let mut plan = api.long(Client::plan, request.clone()).await?;
    let keys =
        secrets::of_backup(&contents, &lost).and_then(|config| encryption::keys(&config.content?));
    let outside = inventory::outside(&contents, &keys.unwrap_or_default());
    plan.warnings.extend(
        outside
            .iter()
            .map(|what| format!("the cluster also needs {what}"))
            .chain(lacking),
    );
    plan.warnings.extend(relocate::leftovers(
        &lost,
        &file,
        &texts(&request, &contents, addons),
    ));
    let volumes = Volumes::read(&source, &file).await?;
    plan.warnings.extend(volumes.warnings());
    let change = Change::planned(api, &args.plan);
    change.present_plan(&plan, &plan.refusals)?;
    let state = format!(
        "{} to its state at {} (backup {})",
        clean(&name),
        rfc3339(snapshot.taken_unix_ms),
        clean(&snapshot.id)
    );
    change.confirm_typed(
        &format!("This restores {state}. All later writes are lost."),
        &name,
    )?;
    streams.note(format!("Restoring {state}."));
    // With external etcd, the first etcd node bootstraps etcd, and the first control plane bootstraps Kubernetes.
    let first = |role| file.nodes.iter().find(|it| it.roles.contains(&role));
    let receivers = [first(Role::Etcd), first(Role::ControlPlane)]
        .into_iter()
        .flatten();
    for (node, parts) in receivers.zip([Parts::Both, Parts::Keys]) {
        archives::send(api, &source, &node.name, parts).await?;
    }
    let is_whole = volumes.send(api).await;
    let request = ApplyRequest {
        plan: Some(request),
        expected_revision: plan.revision,
    };
    let exit = change.run(Client::apply, request).await?;
    if exit == Exit::Ok && !args.plan.change.no_wait && lost.distribution.has_kubernetes() {
        volumes::name_missing(api, &name).await;
    }
    Ok(if is_whole || exit != Exit::Ok {
        exit
    } else {
        Exit::Failure
    })
}

/// All that the restore applies or writes, by the name under which the user finds it.
fn texts(
    request: &PlanRequest,
    contents: &Contents,
    mut addons: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    addons.extend(request.attachments.clone());
    let mut texts = BTreeMap::from([("the cluster file".to_owned(), request.file.clone())]);
    for source in addons::sources(&request.file) {
        let content = addons.remove(&source.key()).unwrap_or_default();
        // A URL may hold a password.
        let name = source.path().unwrap_or(source.base_name());
        match source.is_chart {
            true => texts.extend(
                charts::texts(&content)
                    .into_iter()
                    .map(|(path, text)| (format!("{name}: {path}"), text)),
            ),
            false => texts.extend([(name.to_owned(), content)]),
        }
    }
    texts.extend(
        path_fields(&request.file)
            .iter()
            .filter_map(|field| addons.remove_entry(&field.path)),
    );
    let files = contents.flag_files.iter();
    texts.extend(files.map(|file| {
        (
            file.path.clone(),
            String::from_utf8_lossy(&file.content).into_owned(),
        )
    }));
    texts
}

/// The addresses of the connected machines, by name.
async fn addresses(api: &Api<'_>) -> Outcome<BTreeMap<String, Vec<String>>> {
    let nodes = list_nodes(api).await?.into_iter();
    Ok(nodes
        .filter(|it| it.connected)
        .filter_map(|it| Some((it.name, it.host?.addresses)))
        .collect())
}
