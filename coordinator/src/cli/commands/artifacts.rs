//! `quorate artifacts`.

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
use crate::cli::text::units::bytes;
use crate::cli::text::{clean, clean_path};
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

/// Enough for the largest artifact, 8 GiB, at 20 Mbit/s.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(3600);
/// The number of chunks to read ahead of the upload.
const READ_AHEAD: usize = 4;

pub async fn run(session: &Session<'_>, command: ArtifactsCommand) -> Outcome<Exit> {
    match command {
        ArtifactsCommand::Add { paths } => add(session, &paths).await,
        ArtifactsCommand::List(output) => {
            let (context, mut client) = session.open().await?;
            let request = ListArtifactsRequest {};
            let response = call(&context, SHORT, client.list_artifacts(request)).await?;
            show(session.console, output.output, &response)?;
            Ok(Exit::Ok)
        }
        ArtifactsCommand::Remove { artifact } => remove(session, &artifact).await,
    }
}

async fn remove(session: &Session<'_>, wanted: &str) -> Outcome<Exit> {
    let (context, mut client) = session.open().await?;
    let request = ListArtifactsRequest {};
    let list = call(&context, SHORT, client.list_artifacts(request)).await?;
    let artifact = find_one(wanted, list.artifacts)?;
    let request = RemoveArtifactRequest {
        digest: artifact.digest,
    };
    call(&context, SHORT, client.remove_artifact(request)).await?;
    let name = clean(&artifact.name);
    session.console.note(format!("artifact {name} removed"));
    Ok(Exit::Ok)
}

/// Finds the one artifact with this name or digest. Two versions of a binary can share a name.
fn find_one(wanted: &str, mut all: Vec<ArtifactRef>) -> Result<ArtifactRef, Problem> {
    all.retain(|one| one.name == wanted || one.digest == wanted);
    let digests: Vec<&str> = all.iter().map(|one| one.digest.as_str()).collect();
    let what = match digests.as_slice() {
        [] => "artifact not found".to_owned(),
        [_] => return Ok(all.remove(0)),
        several => format!("several artifacts have this name: {}", several.join(", ")),
    };
    Err(Problem::new("missing-artifact", what)
        .at(wanted)
        .next("specify the digest, from: quorate artifacts list -o json"))
}

async fn add(session: &Session<'_>, paths: &[PathBuf]) -> Outcome<Exit> {
    let console = session.console;
    let candidates = candidates(paths)?;
    let (context, mut client) = session.open().await?;
    let request = ListArtifactsRequest {};
    let list = call(&context, SHORT, client.list_artifacts(request)).await?;
    let (mut sent, mut unchanged, mut skipped) = (0, 0, 0);
    let mut files = Vec::new();
    for candidate in candidates {
        match inspect(&candidate.path).await {
            Ok(artifact) => files.push((candidate.path, artifact)),
            Err(problem) if !candidate.named => {
                let path = clean_path(&candidate.path);
                console.note(format!("skipped {path}: {}", clean(&problem.what)));
                skipped += 1;
            }
            Err(problem) => return Err(problem.into()),
        }
    }
    let adding: BTreeSet<&str> = files.iter().map(|(_, it)| it.digest.as_str()).collect();
    let mut known = up_to_date(&list.artifacts, &adding);
    for (path, artifact) in &files {
        if !known.insert(&artifact.digest) {
            unchanged += 1;
            continue;
        }
        upload(console, &context, &mut client, path, artifact).await?;
        sent += 1;
    }
    let mut line = format!(
        "{} added, {unchanged} unchanged",
        count(sent, "artifact", "artifacts")
    );
    if skipped > 0 {
        line.push_str(&format!(", {} skipped", count(skipped, "file", "files")));
    }
    console.note(line);
    Ok(Exit::Ok)
}

/// The digests that need no upload. An image archive is uploaded again if one outside this command has taken over its
/// tag.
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
    /// Whether the user named the file itself, not its directory.
    named: bool,
}

/// Lists the files in order. Directories are searched recursively, skipping hidden files.
fn candidates(paths: &[PathBuf]) -> Result<Vec<Candidate>, Problem> {
    let mut found = Vec::new();
    for path in paths {
        let fail = |error| problem("read", path, &error);
        if path.metadata().map_err(fail)?.is_dir() {
            walk(path, &mut found)?;
        } else {
            found.push(Candidate {
                path: path.clone(),
                named: true,
            });
        }
    }
    Ok(found)
}

/// Does not follow symlinks to directories, which could form a loop.
fn walk(folder: &Path, found: &mut Vec<Candidate>) -> Result<(), Problem> {
    let fail = |error: std::io::Error| problem("read", folder, &error);
    let entries = folder.read_dir().map_err(fail)?;
    let mut entries: Vec<_> = entries.collect::<Result<_, _>>().map_err(fail)?;
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        if entry.file_type().map_err(fail)?.is_dir() {
            walk(&path, found)?;
        } else if path.is_file() {
            found.push(Candidate { path, named: false });
        }
    }
    Ok(())
}

async fn inspect(path: &Path) -> Result<ArtifactRef, Problem> {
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
    let (sender, receiver) = mpsc::channel(READ_AHEAD);
    let feeding = tokio::spawn(feed(path.to_owned(), artifact.clone(), sender, bar.clone()));
    let response = client.add_artifact(ReceiverStream::new(receiver));
    let response = call(context, UPLOAD_TIMEOUT, response).await;
    bar.finish_and_clear();
    // A local read error is the cause of any error from the coordinator.
    if let Ok(Err(problem)) = feeding.await {
        return Err(problem.into());
    }
    let response = response.map_err(|failure| locate(failure, path))?;
    if response.digest != artifact.digest {
        let what = "the digest of the upload does not match the file";
        return Err(Problem::new("artifact-changed", what)
            .at(path.display().to_string())
            .because("the file changed during the upload")
            .next("add the file again")
            .into());
    }
    console.note(format!(
        "added {} ({})",
        clean(&artifact.name),
        bytes(artifact.size)
    ));
    Ok(())
}

fn locate(mut failure: Failure, path: &Path) -> Failure {
    for problem in &mut failure.problems {
        if problem.r#where.is_empty() {
            problem.r#where = path.display().to_string();
        }
    }
    failure
}

/// Sends the header and then the content. A read error cuts the stream short, so that the coordinator rejects it.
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
            // The call has ended, and its response has the reason.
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
    if let Ok(bar_style) = ProgressStyle::with_template(template) {
        bar.set_style(bar_style);
    }
    bar.with_message(clean(&artifact.name).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn walks_visible_files_in_order() {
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
    fn name_must_be_unambiguous() {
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
            let found = find_one(wanted, all.clone()).ok().map(|found| found.digest);
            assert_eq!(found.as_deref(), expected, "{wanted}");
        }
        let several = find_one("kubelet", all).unwrap_err();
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
