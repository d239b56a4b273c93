//! Lists the restore points at `--from`, and finds the one that a command means. Where that is not certain, the person chooses.

use super::archives::location;
use crate::args::SourceArgs;
use crate::connect::{Api, Client};
use crate::failure::{Failure, Outcome};
use crate::render::restore_points::{RestorePoints, summary};
use crate::streams::Streams;
use quorate_planner::history::age::Observer;
use quorate_planner::history::choice::{self, Choice};
use quorate_planner::history::{History, Identity, Point};
use quorate_proto::v1::{
    Code, ListRestorePointsRequest, ListRestorePointsResponse, Problem, SnapshotInfo, SnapshotLine,
};
use quorate_setup::backup::blocking;
use quorate_setup::backup::catalog::Catalog;
use quorate_setup::backup::source::{Source, Vault};
use quorate_setup::backup::storage::Storage;
use quorate_state::backups::{restore_point, snapshot_info};
use quorate_text::{clean, clean_lines};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// A location that has been read, with the person's key.
#[derive(Clone)]
pub struct Opened {
    pub vault: Arc<Vault>,
    pub history: Arc<History>,
}

/// What a command knows of the point that it needs.
#[derive(Clone, Default)]
pub struct Wanted {
    /// Without it, the points of all clusters are candidates.
    pub cluster: Option<String>,
    pub id: Option<String>,
    /// The ID of the running site, whose own points come first.
    pub site: Option<String>,
    /// `--yes`, with which nothing is asked.
    pub is_unattended: bool,
}

/// One answer to a question about the data to restore.
pub struct Candidate {
    /// What `--backup` takes.
    pub id: String,
    pub description: String,
}

pub async fn open(
    streams: &Streams,
    from: &str,
    identity: &Path,
    cluster: Option<String>,
) -> Outcome<Opened> {
    let (location, identity) = (location(from)?, identity.to_owned());
    let (vault, catalog) = blocking(move || {
        let vault = Vault::open(&location, &identity)?;
        let catalog = Catalog::read(&vault.storage, cluster.as_deref())?;
        Ok((vault, catalog))
    })
    .await?;
    warn_of_unreadable(streams, &catalog);
    Ok(Opened {
        vault: Arc::new(vault),
        history: catalog.history,
    })
}

/// Reads the location without a key.
pub async fn read(
    streams: &Streams,
    from: &str,
    cluster: Option<String>,
) -> Outcome<(Storage, Catalog)> {
    let location = location(from)?;
    let (storage, catalog) = blocking(move || {
        let storage = Storage::open(&location)?;
        let catalog = Catalog::read(&storage, cluster.as_deref())?;
        Ok((storage, catalog))
    })
    .await?;
    warn_of_unreadable(streams, &catalog);
    Ok((storage, catalog))
}

fn warn_of_unreadable(streams: &Streams, catalog: &Catalog) {
    for url in &catalog.unreadable {
        let url = clean(url);
        streams.alert(&format!(
            "warning: {url} is damaged, or from a later release"
        ));
    }
}

pub async fn list(
    streams: &Streams,
    from: &str,
    cluster: Option<String>,
) -> Outcome<RestorePoints> {
    let (storage, catalog) = read(streams, from, cluster).await?;
    let points = catalog.history.newest_first();
    let snapshot = |point: &&Point| {
        let archive = point
            .archive
            .as_ref()
            .filter(|_| point.id == point.snapshot.id)?;
        Some(SnapshotLine {
            snapshot: Some(SnapshotInfo {
                location: storage.url(archive),
                ..snapshot_info(&point.snapshot)
            }),
            cluster: point.cluster.clone(),
            node: String::new(),
            connected: true,
        })
    };
    let describe = |point: &&Point| restore_point(point, Observer::OUTSIDER);
    Ok(RestorePoints {
        points: points.iter().map(describe).collect(),
        snapshots: points.iter().filter_map(snapshot).collect(),
        stored_bytes: catalog.stored_bytes(),
    })
}

/// What the coordinator knows of the cluster's site and its points.
pub async fn of_coordinator(api: &Api<'_>, cluster: &str) -> Outcome<ListRestorePointsResponse> {
    let cluster = cluster.to_owned();
    (api.call(
        Client::list_restore_points,
        ListRestorePointsRequest { cluster },
    ))
    .await
}

pub async fn identity(api: &Api<'_>, cluster: &str) -> Outcome<Identity> {
    let known = of_coordinator(api, cluster).await?;
    Ok(Identity {
        cluster: cluster.to_owned(),
        cluster_id: known.cluster_id,
        site: known.site,
        origin: Some(known.origin).filter(|id| !id.is_empty()),
        is_rehearsal: false,
    })
}

/// The point from which a cluster or a coordinator is rebuilt, with the location that has it. `None` without `--from`.
pub async fn choose(
    streams: &Streams,
    args: &SourceArgs,
    wanted: Wanted,
) -> Outcome<Option<(Arc<Source>, Opened)>> {
    let Some((from, identity)) = args.from.as_ref().zip(args.identity.as_ref()) else {
        return Ok(None);
    };
    let opened = open(streams, from, identity, wanted.cluster.clone()).await?;
    let source = Source {
        point: choose_point(streams, &opened, wanted).await?,
        vault: Arc::clone(&opened.vault),
    };
    Ok(Some((Arc::new(source), opened)))
}

pub async fn choose_point(streams: &Streams, opened: &Opened, wanted: Wanted) -> Outcome<Point> {
    let is_unattended = wanted.is_unattended;
    let reading = opened.clone();
    let mut points = blocking(move || candidates(&reading, &wanted)).await?;
    let describe = |point: &Point| Candidate {
        id: point.id.clone(),
        description: summary(&restore_point(point, Observer::OUTSIDER)),
    };
    let chosen = match points.len() {
        1 => 0,
        _ => {
            let what = "several sites have restore points at this location that the key opens";
            let options = Vec::from_iter(points.iter().map(describe));
            ask(streams, what, &options, is_unattended)?
        }
    };
    Ok(points.swap_remove(chosen))
}

/// A claim's name without a namespace must fit only one of the known claims.
pub fn full_name(name: &str, known: &BTreeSet<&String>) -> Result<String, Problem> {
    let fits = |full: &&String| *full == name || full.split('/').nth(1) == Some(name);
    let problem = |what| Problem::new(Code::MissingVolume, what).at(name);
    match Vec::from_iter(known.iter().copied().filter(fits))[..] {
        [full] => Ok(full.clone()),
        [] => Err(problem("there is no such claim, and no backup of one")
            .next("quorate volume list\nquorate volume backups --from LOCATION")),
        _ => Err(problem("several namespaces have such a claim").next("write NAMESPACE/NAME")),
    }
}

/// There is at least one. It blocks.
fn candidates(Opened { vault, history }: &Opened, wanted: &Wanted) -> Result<Vec<Point>, Problem> {
    let ensure_opens =
        |point: &Point| (point.archive.iter()).try_for_each(|it| vault.ensure_opens(it));
    let own = wanted
        .site
        .as_ref()
        .and_then(|it| history.of_site(it).last());
    let choice = match (&wanted.id, own) {
        (Some(id), _) => history.find(id).map_or(Choice::None, Choice::One),
        (None, Some(newest)) => Choice::One(newest),
        (None, None) => choice::of_site(history, |point| ensure_opens(point).is_ok()),
    };
    match choice {
        Choice::None => Err(Problem::new(Code::MissingBackup, "there is no such backup")
            .at(vault
                .storage
                .url(wanted.cluster.as_deref().unwrap_or_default()))
            .next("quorate backups list --from LOCATION")),
        Choice::Locked(point) | Choice::One(point) => {
            ensure_opens(point).map(|()| vec![point.clone()])
        }
        Choice::Ask(points) => Ok(points.into_iter().cloned().collect()),
    }
}

/// Returns the position of the answer. Without a person to ask, it refuses and names each option.
pub fn ask(
    streams: &Streams,
    what: &str,
    options: &[Candidate],
    is_unattended: bool,
) -> Outcome<usize> {
    if is_unattended || !streams.interactive {
        let line = |it: &Candidate| format!("--backup {}  ({})", it.id, it.description);
        let lines = Vec::from_iter(options.iter().map(line)).join("\n");
        let problem = Problem::new(Code::RefusedRestore, what)
            .next(format!("name the one that you mean:\n{lines}"));
        return Err(Failure::refused(problem));
    }
    let numbered = (1..).zip(options);
    let lines = numbered.map(|(number, it)| format!("  {number}. {} ({})", it.description, it.id));
    streams.alert(&clean_lines(
        [format!("Note: {what}.")].into_iter().chain(lines),
    ));
    let answer = streams.prompt("Which one do you mean? Type its number:")?;
    let position = answer
        .parse::<usize>()
        .ok()
        .and_then(|it| it.checked_sub(1));
    position.filter(|at| *at < options.len()).ok_or_else(|| {
        Problem::new(Code::NotConfirmed, "none was chosen; nothing was changed").into()
    })
}
