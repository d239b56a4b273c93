//! Downloads an order's artifacts in the background, a few at a time. Each is awaited only when it is needed.

use crate::activity::{Meter, Task};
use crate::context::Context;
use quorate_proto::v1::{ArtifactRef, Code, Problem};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

/// Enough concurrent downloads to fill a link without crowding out other nodes.
const MAX_CONCURRENT: usize = 4;

type Download = AbortOnDropHandle<Result<PathBuf, Problem>>;

/// Dropping this cancels the downloads.
pub struct Downloads {
    context: Context,
    /// By digest.
    running: BTreeMap<String, Download>,
    /// Includes those that have finished.
    started: Vec<ArtifactRef>,
    meter: Meter,
}

impl Downloads {
    pub fn start<'a>(
        context: &Context,
        artifacts: impl IntoIterator<Item = &'a ArtifactRef>,
    ) -> Self {
        let mut fetches = Downloads {
            context: context.clone(),
            running: BTreeMap::new(),
            started: Vec::new(),
            meter: Meter::default(),
        };
        fetches.add(artifacts);
        fetches
    }

    /// Starts the downloads that are not running yet, and announces those that the cache does not have in full.
    pub fn add<'a>(&mut self, artifacts: impl IntoIterator<Item = &'a ArtifactRef>) {
        let semaphore = Arc::new(Semaphore::new(MAX_CONCURRENT));
        let mut count = 0;
        let mut bytes = 0;
        for artifact in artifacts {
            if self.running.contains_key(&artifact.digest) {
                continue;
            }
            let received = self.context.artifacts.received(artifact);
            if received == 0 || received < artifact.size {
                count += 1;
                bytes += artifact.size - received;
            }
            let semaphore = semaphore.clone();
            let source = self.context.artifacts.clone();
            let wanted = artifact.clone();
            let download = tokio::spawn(async move {
                let _permit = semaphore.acquire_owned().await.map_err(stopped)?;
                source.fetch(&wanted).await
            });
            self.started.push(artifact.clone());
            self.running
                .insert(artifact.digest.clone(), AbortOnDropHandle::new(download));
        }
        if count > 0 {
            let mebibytes = bytes.div_ceil(1024 * 1024);
            let noun = if count == 1 { "artifact" } else { "artifacts" };
            self.context
                .say(format!("fetching {count} {noun}, {mebibytes} MiB"));
        }
    }

    /// Waits for one of the artifacts that were started, and meanwhile reports the progress of all.
    pub async fn wait_for(&mut self, artifact: &ArtifactRef) -> Result<PathBuf, Problem> {
        let context = &self.context;
        let started = &self.started;
        let sample = || {
            let done = started.iter().map(|it| context.artifacts.received(it));
            let total = started.iter().map(|it| it.size);
            Some(Task::DownloadArtifacts.at(done.sum(), total.sum(), ""))
        };
        match self.running.remove(&artifact.digest) {
            Some(download) => {
                let download = self.meter.during(context, sample, download);
                download.await.map_err(stopped)?
            }
            None => Err(stopped("the artifact was not requested")),
        }
        .map_err(|problem| match problem.r#where.is_empty() {
            true => problem.at(artifact.name.clone()),
            false => problem,
        })
    }
}

fn stopped(reason: impl std::fmt::Display) -> Problem {
    Problem::new(
        Code::ArtifactFetch,
        format!("the download was stopped: {reason}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::context::{FakeArtifacts, context};

    #[tokio::test]
    async fn a_wait_reports_the_bytes_of_all_downloads() {
        struct Stalled;
        #[tonic::async_trait]
        impl crate::context::Artifacts for Stalled {
            async fn fetch(&self, _: &ArtifactRef) -> Result<PathBuf, Problem> {
                std::future::pending().await
            }

            fn received(&self, artifact: &ArtifactRef) -> u64 {
                artifact.size.min(10)
            }
        }
        let (mut context, said) = context(FakeArtifacts::of(&[]));
        context.artifacts = Arc::new(Stalled);
        let artifacts = [10, 30].map(|size| ArtifactRef {
            digest: format!("sha256:{size}"),
            size,
            ..ArtifactRef::default()
        });
        let mut fetches = Downloads::start(&context, &artifacts);
        let wait = fetches.wait_for(&artifacts[0]);
        let waited = tokio::time::timeout(crate::activity::INTERVAL / 2, wait).await;
        assert!(waited.is_err());
        assert_eq!(said.activities(), [Task::DownloadArtifacts.at(20, 40, "")]);
        assert_eq!(said.lines(), ["fetching 1 artifact, 1 MiB"]);
    }

    #[tokio::test]
    async fn each_artifact_is_fetched_once_and_failures_name_it() {
        let (context, said) = context(FakeArtifacts::of(&[("sha256:a", "/cache/a")]));
        let [good, bad] = [("a", 1), ("b", 0)].map(|(name, size)| ArtifactRef {
            digest: format!("sha256:{name}"),
            name: name.into(),
            size,
            ..ArtifactRef::default()
        });
        let mut fetches = Downloads::start(&context, [&good, &bad, &good]);
        assert_eq!(fetches.wait_for(&good).await, Ok("/cache/a".into()));
        assert_eq!(fetches.wait_for(&bad).await.unwrap_err().r#where, "b");
        assert!(
            fetches.wait_for(&good).await.is_err(),
            "an artifact can be taken only once"
        );
        assert_eq!(said.lines(), ["fetching 2 artifacts, 1 MiB"]);
    }
}
