//! `quorate backups files` and `quorate backups extract`. They need only the location and the key.

use super::restore_points::{self, Opened, Wanted};
use crate::args::{ExtractArgs, FilesArgs, Format, PointArgs};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::files::PRIVATE_FOLDER;
use crate::output::show;
use crate::progress;
use crate::render::backup_files::{self, Claims, lost_files};
use crate::streams::Streams;
use nix::unistd::geteuid;
use quorate_planner::history::age::Observer;
use quorate_planner::history::caveats;
use quorate_planner::history::choice::Stored;
use quorate_planner::history::{Data, History, Point, PointClaim};
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::blocking;
use quorate_setup::backup::source::Vault;
use quorate_setup::backup::source::volume::File;
use quorate_state::backups::{restore_point, unix_ms};
use quorate_system::files::{make_folder, problem};
use quorate_text::units::rfc3339;
use quorate_text::{clean, clean_path};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::mpsc;

/// So many files wait to be printed, and are printed at once.
const BATCH: usize = 1_024;

pub async fn list(streams: &Streams, args: FilesArgs) -> Outcome<Exit> {
    let path = relative(args.path.as_deref())?;
    let format = args.output.output;
    let (opened, point) = open(streams, &args.point).await?;
    let Some(claim) = &args.claim else {
        let claims = Claims(restore_point(&point, Observer::OUTSIDER));
        return show(streams, format, &claims);
    };
    let stored = find(&opened.history, &point, claim)?;
    streams.note(describe(stored));
    print_files(streams, format, opened.vault, stored.data.clone(), path).await?;
    Ok(Exit::Ok)
}

async fn print_files(
    streams: &Streams,
    format: Format,
    vault: Arc<Vault>,
    data: Data,
    path: Vec<u8>,
) -> Outcome<()> {
    let (sender, mut receiver) = mpsc::channel(BATCH);
    let reading = blocking(move || {
        let closed = |_| io::Error::from(ErrorKind::BrokenPipe);
        let mut send = |file: File| sender.blocking_send(file).map_err(closed);
        vault.list_files(&data, &path, &mut send)
    });
    let printing = async move {
        let mut text = backup_files::heading(format);
        let mut files = Vec::new();
        while receiver.recv_many(&mut files, BATCH).await > 0 {
            for file in files.drain(..) {
                text += &backup_files::line(&file, format)?;
            }
            streams.print(&text)?;
            text.clear();
        }
        Outcome::Ok(())
    };
    let (read, printed) = tokio::join!(reading, printing);
    // A closed pipe is the cause of any error from the reader.
    printed?;
    Ok(read?)
}

pub async fn extract(streams: &Streams, args: ExtractArgs) -> Outcome<Exit> {
    let path = relative(args.path.as_deref())?;
    ensure_empty(&args.to)?;
    let (opened, point) = open(streams, &args.point).await?;
    let stored = find(&opened.history, &point, &args.claim)?;
    streams.note(describe(stored));
    for warning in caveats::of_copy(stored) {
        streams.warn(&warning);
    }

    let name = &stored.claim.name;
    let total = path.is_empty().then_some(stored.data.bytes);
    let bar = progress::bytes(streams, &format!("extracting {name}"), total);
    let vault = Arc::clone(&opened.vault);
    let data = stored.data.clone();
    let into = args.to.clone();
    let extracted = blocking(move || {
        vault.ensure_opens_data(&data)?;
        ensure_empty(&into)?;
        make_folder(&into, PRIVATE_FOLDER)?;
        vault.extract(&data, &path, &into, &mut |bytes| bar.inc(bytes))
    });
    let folder = clean_path(&args.to);
    let losses = extracted.await.inspect_err(|problem| {
        if problem.code != Code::FileExists && is_empty(&args.to).is_ok_and(|it| !it) {
            streams.warn(&format!(
                "{folder} has only a part of the files; delete it before the next attempt"
            ));
        }
    })?;

    streams.note(format!("Extracted the files into {folder}."));
    if !geteuid().is_root() {
        streams.warn("the files belong to you, because only root can keep their owners");
    }
    if losses.is_empty() {
        return Ok(Exit::Ok);
    }
    let what = format!("the backup of {name} is damaged; zeros stand for what is lost");
    let problem = Problem::new(Code::BackupDamaged, what)
        .at(args.to.display().to_string())
        .because(lost_files(&losses, losses.files.len()))
        .next("take these files from another backup: quorate volume backups --from LOCATION");
    Err(problem.into())
}

/// The path within the volume, as the backup has it. It is empty for the whole volume.
fn relative(typed: Option<&OsStr>) -> Outcome<Vec<u8>> {
    let names = typed.unwrap_or_default().as_bytes().split(|it| *it == b'/');
    let names = Vec::from_iter(names.filter(|name| !matches!(*name, b"" | b".")));
    if names.iter().any(|name| *name == b"..") {
        return Err(Failure::usage(
            "PATH must not have `..` in it",
            "write the path from the top of the volume, as `quorate backups files` shows it",
        ));
    }
    Ok(names.join(&b'/'))
}

/// A directory that does not exist counts as empty.
fn is_empty(folder: &Path) -> io::Result<bool> {
    match folder.read_dir() {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotADirectory => Ok(false),
        Err(error) => Err(error),
    }
}

fn ensure_empty(folder: &Path) -> Result<(), Problem> {
    if is_empty(folder).map_err(|error| problem("read", folder, &error))? {
        return Ok(());
    }
    Err(
        Problem::new(Code::FileExists, "--to is not an empty directory")
            .at(folder.display().to_string())
            .next("name a new or an empty directory; no file is ever overwritten"),
    )
}

async fn open(streams: &Streams, args: &PointArgs) -> Outcome<(Opened, Point)> {
    let cluster = args.cluster.cluster.clone();
    let opened = restore_points::open(streams, &args.from, &args.identity, cluster.clone()).await?;
    let history = &opened.history;
    match &args.backup {
        None => ensure_one_cluster(history)?,
        Some(id) => {
            if let Some(point) = with_only_copy(history, id) {
                return Ok((opened, point));
            }
        }
    }
    // The newest point of the only site serves even if it has lost its snapshot.
    let only_site = match Vec::from_iter(history.heads())[..] {
        [head] => Some(head.site.id.clone()),
        _ => None,
    };
    let wanted = Wanted {
        cluster,
        id: args.backup.clone(),
        site: only_site,
        is_unattended: false,
    };
    let point = restore_points::choose_point(streams, &opened, wanted).await?;
    Ok((opened, point))
}

fn ensure_one_cluster(history: &History) -> Outcome<()> {
    let names = BTreeSet::from_iter(history.points().iter().map(|it| it.cluster.as_str()));
    let names = Vec::from_iter(names);
    let [first, _, ..] = names[..] else {
        return Ok(());
    };
    let what = "the location has backups of several clusters; specify one";
    let problem = Problem::new(Code::ClusterNeeded, what)
        .because(format!("found {}", names.join(", ")))
        .next(format!("add --cluster NAME, such as --cluster {first}"));
    Err(Failure::new(Exit::Usage, problem))
}

/// If `id` is that of a backup of volumes and not of a point, this is the newest point that has it, without its other claims.
fn with_only_copy(history: &History, id: &str) -> Option<Point> {
    if history.find(id).is_some() {
        return None;
    }
    let has_copy = |claim: &PointClaim| {
        let data = claim.data.as_ref();
        data.is_some_and(|data| data.id.eq_ignore_ascii_case(id))
    };
    let mut points = history.newest_first().into_iter();
    let mut point = points.find(|it| it.claims.iter().any(has_copy))?.clone();
    point.claims.retain(has_copy);
    Some(point)
}

/// The data that the point has of the claim that the person has named.
fn find<'a>(history: &History, point: &'a Point, typed: &str) -> Result<Stored<'a>, Problem> {
    let of_cluster = |other: &&Point| other.cluster == point.cluster;
    let points = Vec::from_iter(history.newest_first().into_iter().filter(of_cluster));
    let claims = points.iter().flat_map(|it| &it.claims);
    let known = BTreeSet::from_iter(claims.map(|it| &it.name));
    let name = restore_points::full_name(typed, &known)?;
    let copies = point.data().filter(|(claim, _)| claim.name == name);
    // A point of version 0.5.0 can have two claims of one name.
    if let Some((claim, data)) = copies.max_by_key(|(_, data)| data.taken.wall) {
        return Ok(Stored { point, claim, data });
    }
    let claim = point.claims.iter().find(|it| it.name == name);
    let cause = claim.and_then(|it| it.left_out.clone().or(it.failure.clone()));
    let has_data = |other: &&Point| other.data().any(|(claim, _)| claim.name == name);
    let next = match points.into_iter().find(has_data) {
        Some(other) => format!("the newest point that has any is --backup {}", other.id),
        None => "quorate volume backups --from LOCATION".to_owned(),
    };
    let what = format!("this backup has no data of {name}");
    Err(Problem::new(Code::MissingBackup, what)
        .because(cause.unwrap_or_default())
        .next(next))
}

fn describe(Stored { point, claim, data }: Stored<'_>) -> String {
    let time = rfc3339(unix_ms(Some(data.taken.wall)));
    let text = format!(
        "Reading {} as it was at {time}, from restore point {}.",
        claim.name, point.id
    );
    clean(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_taken_as_people_type_it_and_stays_in_the_volume() {
        let relative = |typed: &str| relative(Some(OsStr::new(typed)));
        for (typed, want) in [
            ("", ""),
            ("/", ""),
            (".", ""),
            ("./a/b/", "a/b"),
            ("/a//./b", "a/b"),
            ("..a/.../b..", "..a/.../b.."),
        ] {
            assert_eq!(relative(typed).unwrap(), want.as_bytes(), "{typed}");
        }
        for typed in ["..", "../a", "a/../b", "/a/../"] {
            assert_eq!(relative(typed).unwrap_err().exit, Exit::Usage, "{typed}");
        }
    }

    fn point(id: &str, cluster: &str, number: u64, copies: &[(&str, &str)]) -> Point {
        let claim = |(name, id): &(&str, &str)| PointClaim {
            name: (*name).to_owned(),
            data: Some(Data {
                id: (*id).to_owned(),
                ..Data::default()
            }),
            ..PointClaim::default()
        };
        Point {
            id: id.to_owned(),
            cluster: cluster.to_owned(),
            number,
            claims: copies.iter().map(claim).collect(),
            ..Point::default()
        }
    }

    fn history() -> History {
        let points = vec![
            point("P1", "c", 1, &[("a/db", "C1"), ("a/gone", "C2")]),
            point("P2", "c", 2, &[("a/db", "C3")]),
        ];
        History::new(points, Default::default())
    }

    #[test]
    fn a_deleted_claim_is_refused_with_the_point_that_has_it() {
        let history = history();
        let newest = &history.points()[1];
        assert_eq!(find(&history, newest, "db").unwrap().data.id, "C3");
        let problem = find(&history, newest, "gone").unwrap_err();
        assert!(problem.next.ends_with("--backup P1"), "{problem:?}");
    }

    #[test]
    fn the_id_of_a_copy_gives_only_its_claims() {
        let point = with_only_copy(&history(), "c2").unwrap();
        let names = Vec::from_iter(point.claims.iter().map(|it| it.name.as_str()));
        assert_eq!(names, ["a/gone"]);
    }

    #[test]
    fn one_of_several_clusters_must_be_named() {
        let mut history = history();
        ensure_one_cluster(&history).unwrap();
        history.edit(|points| points.push(point("P3", "d", 1, &[])));
        assert_eq!(ensure_one_cluster(&history).unwrap_err().exit, Exit::Usage);
    }
}
