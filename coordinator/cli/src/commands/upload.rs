//! Uploads the artifacts that the coordinator lacks.

use crate::bundle::LocalArtifact;
use crate::commands::list_artifacts;
use crate::connect::{Api, Client};
use crate::failure::{Failure, Outcome};
use crate::progress;
use crate::render::count;
use indicatif::ProgressBar;
use quorate_artifacts::merged_releases;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::add_artifact_request::Part;
use quorate_proto::v1::{AddArtifactRequest, ArtifactRef, Code, Problem};
use quorate_system::files::problem;
use quorate_text::clean;
use quorate_text::units::bytes;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Enough for the largest artifact, 8 GiB, at 20 Mbit/s.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(3600);
/// The number of chunks to read ahead of the upload.
const READ_AHEAD: usize = 4;

/// Returns a summary.
pub async fn all(api: &Api<'_>, all: &[LocalArtifact]) -> Outcome<String> {
    let mut stored = list_artifacts(api).await?;
    // An admin vouches for an operator's artifact by adding it again.
    if api.context.is_admin() {
        stored.retain(|known| known.operator.is_empty());
    }
    // A package is added again if it is for another release too.
    stored.retain(|known| {
        let mut same = all.iter().filter(|it| it.artifact.digest == known.digest);
        same.all(|it| merged_releases(known, &it.artifact) == known.releases)
    });
    let adding = BTreeSet::from_iter(all.iter().map(|it| it.artifact.digest.as_str()));
    let known = up_to_date(&stored, &adding);
    let mut sent = BTreeSet::new();
    for local in all {
        let LocalArtifact { artifact, .. } = local;
        if !known.contains(&*artifact.digest) && sent.insert((&artifact.digest, &artifact.releases))
        {
            upload(api, local).await?;
        }
    }
    Ok(format!(
        "{} added, {} unchanged",
        count(sent.len(), "artifact", "artifacts"),
        all.len() - sent.len()
    ))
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

async fn upload(api: &Api<'_>, local: &LocalArtifact) -> Outcome<()> {
    let (LocalArtifact { artifact, path, .. }, streams) = (local, api.streams);
    let bar = progress::bytes(streams, &artifact.name, Some(artifact.size));
    let (sender, receiver) = mpsc::channel(READ_AHEAD);
    let feeding = tokio::spawn(feed(local.clone(), sender, bar.clone()));
    let parts = ReceiverStream::new(receiver);
    let response = api
        .within(UPLOAD_TIMEOUT, Client::add_artifact, parts)
        .await;
    bar.finish_and_clear();
    // A local read error is the cause of any error from the coordinator.
    if let Ok(Err(problem)) = feeding.await {
        return Err(problem.into());
    }
    let response = response.map_err(|failure| locate(failure, path))?;
    if response.digest != artifact.digest {
        let what = "the digest of the upload does not match the file";
        return Err(Problem::new(Code::ArtifactChanged, what)
            .at(path.display().to_string())
            .because("the file changed during the upload")
            .next("add the file again")
            .into());
    }
    streams.note(format!(
        "added {} ({})",
        clean(&artifact.name),
        bytes(artifact.size)
    ));
    Ok(())
}

fn locate(failure: Failure, path: &Path) -> Failure {
    failure.amend(|problem| {
        if problem.r#where.is_empty() {
            problem.r#where = path.display().to_string();
        }
    })
}

/// Sends the header and then the content. A read error cuts the stream short, so that the coordinator rejects it.
async fn feed(
    local: LocalArtifact,
    sender: mpsc::Sender<AddArtifactRequest>,
    bar: ProgressBar,
) -> Result<(), Problem> {
    let fail = |error: std::io::Error| problem("read", &local.path, &error);
    let mut file = tokio::fs::File::from_std(local.open()?.into_inner()).take(local.artifact.size);
    let mut part = Part::Header(local.artifact.clone());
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

#[cfg(test)]
mod tests {
    use super::*;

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
