//! `quorate artifacts`.

pub mod pull;

use super::{Session, list_artifacts, upload};
use crate::args::ArtifactsCommand;
use crate::bundle::{self, LocalArtifact};
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::files;
use crate::output::show;
use crate::render::count;
use crate::streams::Streams;
use quorate_proto::v1::{ArtifactRef, Code, ListArtifactsRequest, Problem, RemoveArtifactRequest};
use quorate_system::files::problem;
use quorate_text::{clean, clean_path};
use std::path::{Path, PathBuf};

pub async fn run(session: &Session<'_>, command: ArtifactsCommand) -> Outcome<Exit> {
    match command {
        ArtifactsCommand::Add { paths } => add(session, &paths).await,
        ArtifactsCommand::Pull(args) => pull::run(session, &args).await,
        ArtifactsCommand::List(output) => {
            let api = &session.open().await?;
            let request = ListArtifactsRequest {};
            let response = api.call(Client::list_artifacts, request).await?;
            show(session.streams, output.output, &response)
        }
        ArtifactsCommand::Remove { artifact } => remove(session, &artifact).await,
    }
}

async fn remove(session: &Session<'_>, wanted: &str) -> Outcome<Exit> {
    let api = &session.open().await?;
    let artifact = find_one(wanted, list_artifacts(api).await?)?;
    let request = RemoveArtifactRequest {
        digest: artifact.digest,
    };
    api.call(Client::remove_artifact, request).await?;
    let name = clean(&artifact.name);
    session.streams.note(format!("artifact {name} removed"));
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
    Err(Problem::new(Code::MissingArtifact, what)
        .at(wanted)
        .next("specify the digest, from: quorate artifacts list -o json"))
}

async fn add(session: &Session<'_>, paths: &[PathBuf]) -> Outcome<Exit> {
    let streams = session.streams;
    let (all, skipped) = read(streams, paths).await?;
    let api = &session.open().await?;
    let mut line = upload::all(api, &all).await?;
    if skipped > 0 {
        line.push_str(&format!(", {} skipped", count(skipped, "file", "files")));
    }
    streams.note(line);
    Ok(Exit::Ok)
}

/// The artifacts in files, bundles and directories, and the number of other files in those directories.
pub async fn read(streams: &Streams, paths: &[PathBuf]) -> Outcome<(Vec<LocalArtifact>, usize)> {
    let mut all = Vec::new();
    let mut skipped = 0;
    for Candidate { path, named } in candidates(paths)? {
        if bundle::is_bundle(&path) {
            all.extend(bundle::read(&path)?);
            continue;
        }
        match inspect(&path).await {
            Ok(local) => all.push(local),
            // A directory may hold other files, but a broken archive was meant to be used.
            Err(problem) if !named && problem.code != Code::InvalidImageArchive => {
                streams.note(format!(
                    "skipped {}: {}",
                    clean_path(&path),
                    clean(&problem.what)
                ));
                skipped += 1;
            }
            Err(problem) => return Err(problem.into()),
        }
    }
    Ok((all, skipped))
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
            found.extend(
                files::below(path)
                    .map_err(fail)?
                    .into_iter()
                    .map(|path| Candidate { path, named: false }),
            );
        } else {
            found.push(Candidate {
                path: path.clone(),
                named: true,
            });
        }
    }
    Ok(found)
}

async fn inspect(path: &Path) -> Result<LocalArtifact, Problem> {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || LocalArtifact::of_file(path))
        .await
        .unwrap_or_else(|error| Err(Problem::new(Code::ArtifactUnreadable, error.to_string())))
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
}
