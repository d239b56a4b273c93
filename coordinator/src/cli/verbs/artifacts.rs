//! `quorate artifacts`: uploads what nodes install from; what is there already is not sent again.

use super::Session;
use crate::artifacts::describe;
use crate::cli::args::ArtifactsCommand;
use crate::cli::connect::{Client, SHORT, call};
use crate::cli::console::Console;
use crate::cli::context::Context;
use crate::cli::exit::Exit;
use crate::cli::failure::{Failure, Outcome};
use crate::cli::output::show;
use crate::cli::render::count;
use crate::cli::text::clean;
use crate::cli::text::units::bytes;
use crate::files::problem;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::add_artifact_request::Part;
use quorate_proto::v1::{
    AddArtifactRequest, ArtifactRef, ListArtifactsRequest, Problem, RemoveArtifactRequest,
};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The largest artifact, 8 GiB, over 20 Mbit/s.
const UPLOAD_LIMIT: Duration = Duration::from_secs(3600);
/// Chunks read ahead of the network.
const AHEAD: usize = 4;

pub async fn run(session: &Session<'_>, command: ArtifactsCommand) -> Outcome<Exit> {
    match command {
        ArtifactsCommand::Add { paths } => add(session, &paths).await,
        ArtifactsCommand::List(output) => {
            let (context, mut client) = session.open().await?;
            let request = ListArtifactsRequest {};
            let answer = call(&context, SHORT, client.list_artifacts(request)).await?;
            show(session.console, output.output, &answer)?;
            Ok(Exit::Ok)
        }
        ArtifactsCommand::Remove { artifact } => remove(session, &artifact).await,
    }
}

async fn remove(session: &Session<'_>, wanted: &str) -> Outcome<Exit> {
    let (context, mut client) = session.open().await?;
    let request = ListArtifactsRequest {};
    let list = call(&context, SHORT, client.list_artifacts(request)).await?;
    let artifact = one(wanted, list.artifacts)?;
    let request = RemoveArtifactRequest {
        digest: artifact.digest,
    };
    call(&context, SHORT, client.remove_artifact(request)).await?;
    session
        .console
        .note(format!("removed {}", clean(&artifact.name)));
    Ok(Exit::Ok)
}

/// Two versions of a program may have the same name.
fn one(wanted: &str, mut all: Vec<ArtifactRef>) -> Result<ArtifactRef, Problem> {
    all.retain(|one| one.name == wanted || one.digest == wanted);
    let digests: Vec<&str> = all.iter().map(|one| one.digest.as_str()).collect();
    let what = match digests.as_slice() {
        [] => "there is no such artifact".to_owned(),
        [_] => return Ok(all.remove(0)),
        several => format!("several have this name: {}", several.join(", ")),
    };
    Err(Problem::new("missing-artifact", what)
        .at(wanted)
        .next("name one by its digest: quorate artifacts list -o json"))
}

async fn add(session: &Session<'_>, paths: &[PathBuf]) -> Outcome<Exit> {
    let console = session.console;
    let candidates = candidates(paths)?;
    let (context, mut client) = session.open().await?;
    let list = call(
        &context,
        SHORT,
        client.list_artifacts(ListArtifactsRequest {}),
    )
    .await?;
    let (mut sent, mut there, mut skipped) = (0, 0, 0);
    let mut files = Vec::new();
    for candidate in candidates {
        match look_at(&candidate.path).await {
            Ok(artifact) => files.push((candidate.path, artifact)),
            Err(problem) if !candidate.named => {
                console.note(format!(
                    "skipped {}: {}",
                    shown(&candidate.path),
                    clean(&problem.what)
                ));
                skipped += 1;
            }
            Err(problem) => return Err(problem.into()),
        }
    }
    let adding: BTreeSet<&str> = files.iter().map(|(_, it)| it.digest.as_str()).collect();
    let mut known = up_to_date(&list.artifacts, &adding);
    for (path, artifact) in &files {
        if !known.insert(&artifact.digest) {
            there += 1;
            continue;
        }
        upload(console, &context, &mut client, path, artifact).await?;
        sent += 1;
    }
    let mut line = format!(
        "{} added, {there} already there",
        count(sent, "artifact", "artifacts")
    );
    if skipped > 0 {
        line.push_str(&format!(", {} skipped", count(skipped, "file", "files")));
    }
    console.note(line);
    Ok(Exit::Ok)
}

/// The digests that need no upload. An archive that has lost a tag to one outside this command is added again, and wins the tag back.
fn up_to_date<'a>(stored: &'a [ArtifactRef], adding: &BTreeSet<&str>) -> BTreeSet<&'a str> {
    let others = || {
        stored
            .iter()
            .filter(|it| !adding.contains(it.digest.as_str()))
    };
    let is_overridden = |archive: &ArtifactRef| {
        let mut newer = others().filter(|it| {
            it.sequence >= archive.sequence && it.architecture == archive.architecture
        });
        newer.any(|it| it.images.iter().any(|tag| archive.images.contains(tag)))
    };
    let current = stored.iter().filter(|it| !is_overridden(it));
    current.map(|it| it.digest.as_str()).collect()
}

#[derive(Debug, PartialEq, Eq)]
struct Candidate {
    path: PathBuf,
    /// Named on the command line, not found in a folder.
    named: bool,
}

/// The files in order; of folders all visible files, deeper ones included.
fn candidates(paths: &[PathBuf]) -> Result<Vec<Candidate>, Problem> {
    let mut found = Vec::new();
    for path in paths {
        if path
            .metadata()
            .map_err(|error| problem("read", path, &error))?
            .is_dir()
        {
            inside(path, &mut found)?;
        } else {
            found.push(Candidate {
                path: path.clone(),
                named: true,
            });
        }
    }
    Ok(found)
}

/// Links to folders are not followed, so that there is an end.
fn inside(folder: &Path, found: &mut Vec<Candidate>) -> Result<(), Problem> {
    let fail = |error: std::io::Error| problem("read", folder, &error);
    let entries = folder.read_dir().map_err(fail)?;
    let mut entries: Vec<_> = entries.collect::<Result<_, _>>().map_err(fail)?;
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        if entry.file_type().map_err(fail)?.is_dir() {
            inside(&path, found)?;
        } else if path.is_file() {
            found.push(Candidate { path, named: false });
        }
    }
    Ok(())
}

async fn look_at(path: &Path) -> Result<ArtifactRef, Problem> {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || describe(&path))
        .await
        .unwrap_or_else(|error| Err(Problem::new("artifact-unreadable", error.to_string())))
}

async fn upload(
    console: &Console,
    context: &Context,
    client: &mut Client,
    path: &Path,
    artifact: &ArtifactRef,
) -> Outcome<()> {
    let bar = bar(console, artifact);
    let (sender, receiver) = mpsc::channel(AHEAD);
    let feeding = tokio::spawn(feed(path.to_owned(), artifact.clone(), sender, bar.clone()));
    let answer = client.add_artifact(ReceiverStream::new(receiver));
    let answer = call(context, UPLOAD_LIMIT, answer).await;
    bar.finish_and_clear();
    // What went wrong on this side explains the other's complaint.
    if let Ok(Err(problem)) = feeding.await {
        return Err(problem.into());
    }
    let answer = answer.map_err(|failure| about(failure, path))?;
    if answer.digest != artifact.digest {
        let what = "the coordinator received something else than the file holds";
        return Err(Problem::new("artifact-changed", what)
            .at(path.display().to_string())
            .because("the file changed while it was sent")
            .next("add it again")
            .into());
    }
    console.note(format!(
        "added {} ({})",
        clean(&artifact.name),
        bytes(artifact.size)
    ));
    Ok(())
}

fn about(mut failure: Failure, path: &Path) -> Failure {
    for problem in &mut failure.problems {
        if problem.r#where.is_empty() {
            problem.r#where = path.display().to_string();
        }
    }
    failure
}

/// Header, then the content. Ends early, and so invalidly, when the file cannot be read to its end.
async fn feed(
    path: PathBuf,
    artifact: ArtifactRef,
    sender: mpsc::Sender<AddArtifactRequest>,
    bar: ProgressBar,
) -> Result<(), Problem> {
    let fail = |error: std::io::Error| problem("read", &path, &error);
    let mut file = tokio::fs::File::open(&path).await.map_err(fail)?;
    let mut part = Part::Header(artifact);
    loop {
        let sending = sender.send(AddArtifactRequest { part: Some(part) });
        if sending.await.is_err() {
            // The call has ended; its answer says why.
            return Ok(());
        }
        let mut chunk = Vec::with_capacity(ARTIFACT_CHUNK_BYTES);
        let mut next = (&mut file).take(ARTIFACT_CHUNK_BYTES as u64);
        let read = next.read_to_end(&mut chunk).await.map_err(fail)?;
        if read == 0 {
            return Ok(());
        }
        bar.inc(read as u64);
        part = Part::Data(chunk);
    }
}

fn bar(console: &Console, artifact: &ArtifactRef) -> ProgressBar {
    let target = if console.live && !console.quiet {
        ProgressDrawTarget::stderr()
    } else {
        ProgressDrawTarget::hidden()
    };
    let bar = ProgressBar::with_draw_target(Some(artifact.size), target);
    let template = "{msg}  {wide_bar} {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec}";
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.with_message(clean(&artifact.name).into_owned())
}

fn shown(path: &Path) -> String {
    clean(&path.display().to_string()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_give_all_their_visible_files_in_order() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        std::fs::create_dir_all(path("debs/deeper")).unwrap();
        std::os::unix::fs::symlink(path("debs"), path("debs/again")).unwrap();
        for name in [
            "debs/b.deb",
            "debs/a.deb",
            "debs/.hidden",
            "debs/deeper/c.deb",
            "one",
        ] {
            std::fs::write(path(name), "x").unwrap();
        }
        let found = candidates(&[path("one"), path("debs")]).unwrap();
        let want = [
            ("one", true),
            ("debs/a.deb", false),
            ("debs/b.deb", false),
            ("debs/deeper/c.deb", false),
        ];
        assert_eq!(
            found,
            want.map(|(name, named)| Candidate {
                path: path(name),
                named
            })
        );
        let missing = candidates(&[path("two")]).unwrap_err();
        assert!(missing.r#where.ends_with("/two"), "{missing}");
    }

    #[test]
    fn one_is_meant_or_none() {
        let artifact = |name: &str, digest: &str| ArtifactRef {
            name: name.into(),
            digest: digest.into(),
            ..ArtifactRef::default()
        };
        let all = vec![
            artifact("kubelet", "sha256:a"),
            artifact("kubelet", "sha256:b"),
            artifact("kubeadm", "sha256:c"),
        ];
        for (wanted, expected) in [
            ("kubeadm", Some("sha256:c")),
            ("sha256:b", Some("sha256:b")),
            ("kubelet", None),
            ("sha256:", None),
        ] {
            let found = one(wanted, all.clone()).ok().map(|found| found.digest);
            assert_eq!(found.as_deref(), expected, "{wanted}");
        }
        let several = one("kubelet", all).unwrap_err();
        assert!(several.what.contains("sha256:a, sha256:b"), "{several}");
    }

    #[test]
    fn an_archive_that_lost_its_tag_is_sent_again() {
        let stored = [("old", 1), ("new", 2)].map(|(digest, sequence)| ArtifactRef {
            digest: digest.into(),
            sequence,
            images: vec!["a:1".into()],
            ..ArtifactRef::default()
        });
        let is_sent = |digest, adding: &[&str]| {
            !up_to_date(&stored, &adding.iter().copied().collect()).contains(digest)
        };
        assert!(is_sent("old", &["old"]));
        assert!(!is_sent("new", &["new"]));
        assert!(!is_sent("old", &["old", "new"]));
    }
}
