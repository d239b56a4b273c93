//! `quorate cluster restore`: gives the first machines the backup, and applies its cluster file.

mod original;
mod volumes;

use crate::args::{RestoreClusterArgs, SourceArgs};
use crate::attachments::path_fields;
use crate::commands::archives::{self, Parts};
use crate::commands::change::Change;
use crate::commands::restore_points::{self, Wanted};
use crate::commands::{Session, apply, list_artifacts, list_nodes};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::streams::Streams;
use crate::watch::Audience;
use original::Original;
use quorate_artifacts::find_addon;
use quorate_proto::kubeadm::encryption;
use quorate_proto::v1::{ApplyRequest, Code, PlanRequest, Problem, Restore};
use quorate_setup::backup::archive::{Contents, parse};
use quorate_setup::backup::blocking;
use quorate_setup::backup::inventory::{self, Inventory};
use quorate_setup::backup::secrets;
use quorate_setup::backup::source::Source;
use quorate_spec::file::Role;
use quorate_spec::{Spec, addons, charts, export, relocate};
use quorate_text::clean;
use quorate_text::units::rfc3339;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use volumes::Volumes;

/// A backup that has been read.
pub struct Backup {
    pub source: Arc<Source>,
    pub contents: Contents,
    /// `None` for a rehearsal, beside which the original may run.
    original: Option<Original>,
}

impl Backup {
    pub fn is_rehearsal(&self) -> bool {
        self.original.is_none()
    }

    pub async fn ensure_original_is_gone(&self, streams: &Streams) -> Outcome<()> {
        match &self.original {
            Some(original) => original.ensure_gone(streams, &self.source).await,
            None => Ok(()),
        }
    }
}

/// How the new site differs from the lost one.
#[derive(Default)]
pub struct Site {
    /// It replaces the backup's cluster file, and the other fields.
    pub file: Option<PathBuf>,
    pub virtual_ip: Option<IpAddr>,
    /// The machine that takes the place of a node with another name.
    pub successors: BTreeMap<String, String>,
}

pub async fn run(session: &Session<'_>, args: RestoreClusterArgs) -> Outcome<Exit> {
    let wanted = Wanted {
        cluster: Some(args.cluster.name()),
        id: args.backup,
        site: None,
        is_unattended: args.plan.change.yes,
    };
    let backup = open(session.streams, &args.source, wanted, args.rehearsal).await?;
    let api = &session.open().await?;
    let site = Site {
        file: args.file,
        virtual_ip: args.virtual_ip,
        ..Site::default()
    };
    restore(api, backup, &site, Change::planned(api, &args.plan)).await
}

pub async fn open(
    streams: &Streams,
    from: &SourceArgs,
    wanted: Wanted,
    is_rehearsal: bool,
) -> Outcome<Backup> {
    let chosen = restore_points::choose(streams, from, wanted).await?;
    let (source, location) = chosen.ok_or(
        Problem::new(Code::MissingBackup, "there is no backup to restore")
            .next("add --from and --identity"),
    )?;
    let original = (!is_rehearsal).then(|| Original {
        heartbeats: location.history.heartbeats.clone(),
        read: tokio::time::Instant::now(),
    });
    let opened = Arc::clone(&source);
    let contents = blocking(move || opened.contents()).await?;
    Ok(Backup {
        source,
        contents,
        original,
    })
}

pub async fn restore(
    api: &Api<'_>,
    backup: Backup,
    site: &Site,
    change: Change<'_>,
) -> Outcome<Exit> {
    let streams = api.streams;
    let (source, contents) = (&backup.source, &backup.contents);
    let name = source.point.cluster.clone();
    let refused = Failure::refused;
    let lost = contents.cluster_file()?;
    let mut attachments = contents.attachments.clone();
    let mut addons = BTreeMap::new();
    let artifacts = list_artifacts(api).await?;
    let stored = Inventory::read(contents, &source.point.cluster)?;
    for (addon, content) in stored.addons(&contents.file) {
        if find_addon(&artifacts, &addon).is_none() {
            attachments
                .entry(addon.key())
                .or_insert_with(|| content.clone());
        }
        addons.insert(addon.key(), content);
    }
    let mut request = match &site.file {
        Some(path) => apply::read_over(attachments, streams, path)?,
        None => {
            let (spec, text) = renamed(&stored.spec, &contents.file, &site.successors);
            // An address that was detected is not written at its node, but may be the endpoint.
            let mut located = parse(&text)?;
            for node in located
                .nodes
                .iter_mut()
                .filter(|node| node.address.is_none())
            {
                node.address = spec.node(&node.name).map(|old| old.config.address_list());
            }
            let moves = relocate::moves(&located, &addresses(api).await?, site.virtual_ip)
                .map_err(refused)?;
            streams.note(String::from_iter(
                moves
                    .iter()
                    .map(|(old, new)| format!("{old} becomes {new}\n")),
            ));
            PlanRequest {
                file: relocate::apply(&relocate::without_provider_ids(&text, &lost), &moves),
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
    if backup.is_rehearsal() {
        original::ensure_apart(&lost, &file).map_err(refused)?;
    }
    let defaults = stored.spec.cluster.defaults();
    let lacking = secrets::ensure_readable(contents, &lost, &file, &request.attachments, defaults)
        .map_err(refused)?;
    apply::download_addons(api, &mut request).await?;
    let snapshot = &source.point.snapshot;
    let volumes = Volumes::new(source, &file);
    request.restore = Some(Restore {
        cluster_id: source.point.cluster_id.clone(),
        snapshot: snapshot.id.clone(),
        defaults: defaults.into(),
        key_rotation: stored.key_rotation,
        issued_certificate: stored.issued_certificate,
        notifications: stored.notifications,
        point: source.point.id.clone(),
        rehearsal: backup.is_rehearsal(),
    });

    let mut plan = api.long(Client::plan, request.clone()).await?;
    let keys = secrets::of_backup(contents, &lost, defaults)
        .and_then(|config| encryption::keys(&config.content?));
    let outside = inventory::outside(contents, &keys.unwrap_or_default());
    plan.warnings.extend(
        outside
            .iter()
            .map(|what| format!("the cluster also needs {what}"))
            .chain(lacking),
    );
    plan.warnings.extend(relocate::leftovers(
        &lost,
        &file,
        &texts(&request, contents, addons),
    ));
    plan.warnings.extend(volumes.warnings());
    if plan.refusals.is_empty() {
        backup.ensure_original_is_gone(streams).await?;
    }
    let would_start = plan.refusals.is_empty() && change.dry_run.is_none();
    if would_start && change.audience == Audience::Customer {
        let lines = plan
            .warnings
            .iter()
            .map(|it| format!("  - {}\n", clean(it)));
        change.present(&String::from_iter(lines));
    } else {
        change.present_plan(&plan, &plan.refusals)?;
    }
    let state = format!(
        "{} to its state at {} (backup {})",
        clean(&name),
        rfc3339(snapshot.taken_unix_ms),
        clean(&source.point.id)
    );
    let warning = match backup.is_rehearsal() {
        true => format!("This rehearses the restore of {state}."),
        false => format!("This restores {state}. All later writes are lost."),
    };
    change.confirm_typed(&warning, &name)?;
    streams.note(format!("Restoring {state}."));
    // With external etcd, the first etcd node bootstraps etcd, and the first control plane bootstraps Kubernetes.
    let first = |role| file.nodes.iter().find(|it| it.roles.contains(&role));
    let receivers = [first(Role::Etcd), first(Role::ControlPlane)]
        .into_iter()
        .flatten();
    for (node, parts) in receivers.zip([Parts::Both, Parts::Keys]) {
        streams.note(clean(&format!("Sending the backup to {}.", node.name)));
        archives::send(api, source, &node.name, parts).await?;
    }
    let is_whole = volumes.send(api).await;
    apply::containerd::provide(api, &request).await?;
    let request = ApplyRequest {
        plan: Some(request),
        expected_revision: plan.revision,
    };
    let waits = change.waits();
    let exit = change.run(Client::apply, request).await?;
    if exit == Exit::Ok && waits && lost.distribution.has_kubernetes() {
        volumes::name_missing(api, &name).await;
    }
    if exit == Exit::Ok && backup.is_rehearsal() {
        streams.alert(
            "This cluster is a rehearsal. It makes no backups, and the original's are untouched.",
        );
    }
    Ok(if is_whole || exit != Exit::Ok {
        exit
    } else {
        Exit::Failure
    })
}

/// The desired state and its file, with the names of the nodes' successors.
fn renamed(spec: &Spec, file: &str, successors: &BTreeMap<String, String>) -> (Spec, String) {
    let mut spec = spec.clone();
    if successors.is_empty() {
        return (spec, file.to_owned());
    }
    for node in spec.nodes.iter_mut() {
        if let Some(name) = successors.get(&node.config.name) {
            node.config.name.clone_from(name);
        }
    }
    let file = export::file(&spec, Some(file));
    (spec, file)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_node_and_its_endpoint_move_to_the_successors_address() {
        let text = "name: a\ndistribution: kubeadm\nversion: v1.33.4\nnodes:\n- {name: old, address: 10.0.0.1, roles: [control-plane, worker]}\n";
        let spec =
            quorate_spec::resolve::resolve(text, &BTreeMap::new(), &|_| None).expect("a spec");
        let successors = BTreeMap::from([("old".to_owned(), "new".to_owned())]);
        let (spec, text) = renamed(&spec, text, &successors);
        assert!(spec.node("new").is_some());
        let machines = BTreeMap::from([("new".to_owned(), vec!["10.0.1.7".to_owned()])]);
        let moves = relocate::moves(&parse(&text).expect("a file"), &machines, None);
        let moved = relocate::apply(&text, &moves.expect("moves"));
        assert!(
            !moved.contains("old") && !moved.contains("10.0.0.1"),
            "{moved}"
        );
        assert!(moved.contains("10.0.1.7"), "{moved}");
    }
}
