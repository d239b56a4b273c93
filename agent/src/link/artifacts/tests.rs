//! Tests downloads over real mTLS from a coordinator that disconnects, sends wrong data, or counts requests.

use super::*;
use crate::testing::fake_coordinator::{Answers, Coordinator, soon};
use crate::testing::temp_root::temp_paths;
use sha2::{Digest as _, Sha256};
use std::fs;
use std::sync::{Arc, Mutex};
use tonic::Status;

type Chunks = Vec<Result<Vec<u8>, Status>>;

struct Fixture {
    _folder: tempfile::TempDir,
    artifacts: ArtifactClient,
    coordinator: Coordinator,
    offsets: Arc<Mutex<Vec<u64>>>,
}

/// Starts a coordinator whose `serve` gets the requested offset and the number of the request, from 1.
async fn fixture(serve: fn(usize, usize) -> Chunks) -> Fixture {
    let offsets = Arc::new(Mutex::new(Vec::new()));
    let seen = offsets.clone();
    let fetch = move |request: FetchArtifactRequest| {
        let mut seen = seen.lock().expect("lock");
        seen.push(request.offset);
        serve(usize::try_from(request.offset).expect("small"), seen.len())
    };
    let (folder, paths) = temp_paths();
    let answers = Answers {
        fetch: Some(Arc::new(fetch)),
        ..Answers::default()
    };
    let coordinator = Coordinator::start(answers).await;
    coordinator.identity().save(&paths).expect("saved");
    Fixture {
        _folder: folder,
        artifacts: ArtifactClient::new(paths),
        coordinator,
        offsets,
    }
}

fn content() -> Vec<u8> {
    (0..200_000u32).flat_map(u32::to_le_bytes).collect()
}

fn artifact(content: &[u8]) -> ArtifactRef {
    ArtifactRef {
        digest: format!("sha256:{}", hex::encode(Sha256::digest(content))),
        name: "tool_1.0_amd64.deb".to_owned(),
        size: content.len() as u64,
        ..ArtifactRef::default()
    }
}

fn chunks(content: &[u8]) -> Chunks {
    content.chunks(50_000).map(|c| Ok(c.to_vec())).collect()
}

impl Fixture {
    async fn fetch(&self) -> Result<PathBuf, Problem> {
        soon("the artifact", self.artifacts.fetch(&artifact(&content()))).await
    }

    /// Fetches the artifact, which must have the right content.
    async fn fetched(&self) -> PathBuf {
        let file = self.fetch().await.expect("fetched");
        assert_eq!(fs::read(&file).expect("read"), content());
        file
    }

    /// The offsets that the coordinator was asked for.
    fn offsets(&self) -> Vec<u64> {
        self.offsets.lock().expect("lock").clone()
    }
}

#[tokio::test]
async fn an_interrupted_download_resumes() {
    let fixture = fixture(|from, _| {
        let mut answers = chunks(&content()[from..]);
        if from == 0 {
            answers.truncate(3);
            answers.push(Err(Status::unavailable("restart")));
        }
        answers
    })
    .await;
    let received = || fixture.artifacts.received(&artifact(&content()));
    assert_eq!(received(), 0);
    let file = fixture.fetched().await;
    assert_eq!(received(), content().len() as u64);
    assert!(file.ends_with("files/tool_1.0_amd64.deb"));
    assert_eq!(fixture.offsets(), [0, 150_000]);
    // The second fetch is served from the cache.
    fixture.fetch().await.expect("fetched");
    assert_eq!(fixture.offsets().len(), 2);
    fixture.coordinator.stop();
}

#[tokio::test]
async fn a_digest_mismatch_is_retried_once() {
    let fixture = fixture(|from, attempt| {
        let mut answer = content();
        if attempt == 1 {
            answer[7] ^= 1;
        }
        chunks(&answer[from..])
    })
    .await;
    fixture.fetched().await;
    assert_eq!(fixture.offsets(), [0, 0]);
}

#[tokio::test]
async fn a_repeated_digest_mismatch_fails_and_leaves_no_file() {
    let fixture = fixture(|from, _| {
        let mut answer = content();
        answer[7] ^= 1;
        chunks(&answer[from..])
    })
    .await;
    let wanted = artifact(&content());
    let problem = fixture.fetch().await.expect_err("fetched");
    assert_eq!(problem.code, "artifact-digest");
    assert_eq!(fixture.offsets().len(), 2);
    let hex = wanted.digest.trim_start_matches("sha256:");
    let folder = fixture.artifacts.paths.artifacts().join(hex);
    assert!(!folder.join("data").exists());
}

#[tokio::test]
async fn a_cached_file_that_a_power_cut_has_damaged_is_downloaded_again() {
    let fixture = fixture(|from, _| chunks(&content()[from..])).await;
    let file = fixture.fetch().await.expect("fetched");
    fs::write(&file, vec![0; content().len()]).expect("written");
    fixture.fetched().await;
    assert_eq!(fixture.offsets(), [0, 0]);
}

#[tokio::test]
async fn data_beyond_the_declared_size_is_rejected() {
    let fixture = fixture(|_, _| {
        let mut answers = chunks(&content());
        answers.push(Ok(vec![0; 10]));
        answers
    })
    .await;
    let problem = fixture.fetch().await.expect_err("fetched");
    assert_eq!(problem.code, "artifact-long");
}

#[tokio::test]
async fn concurrent_fetches_share_one_download() {
    let fixture = fixture(|from, _| chunks(&content()[from..])).await;
    let (one, other) = tokio::join!(fixture.fetch(), fixture.fetch());
    assert_eq!(one.expect("fetched"), other.expect("fetched"));
    assert_eq!(fixture.offsets(), [0]);
}

#[tokio::test]
async fn a_missing_artifact_is_not_retried() {
    let fixture = fixture(|_, _| vec![Err(Status::not_found("no such artifact"))]).await;
    let problem = fixture.fetch().await.expect_err("fetched");
    assert!(problem.what.contains("no such artifact"));
    assert_eq!(fixture.offsets().len(), 1);
}

#[tokio::test]
async fn malformed_digests_and_names_are_rejected() {
    let fixture = fixture(|_, _| chunks(&content())).await;
    let mut wrong_digest = artifact(&content());
    wrong_digest.digest = "sha256:../../../../etc".to_owned();
    let mut wrong_name = artifact(&content());
    wrong_name.name = "../../x".to_owned();
    for wrong in [wrong_digest, wrong_name] {
        let problem = fixture.artifacts.fetch(&wrong).await.expect_err("fetched");
        assert_eq!(problem.code, "artifact-malformed");
    }
}

#[tokio::test]
async fn retries_while_the_coordinator_has_too_many_downloads() {
    let fixture = fixture(|_, attempt| match attempt {
        1 => vec![Err(Status::resource_exhausted("too many downloads"))],
        _ => [vec![Ok(Vec::new())], chunks(&content())].concat(),
    })
    .await;
    fixture.fetched().await;
}
