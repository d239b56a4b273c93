//! Tests downloads over real mTLS from a coordinator that disconnects, sends wrong data, or counts requests.

use super::*;
use crate::testing::fake_coordinator::{self, Answers, Coordinator, Fetch, soon};
use sha2::{Digest as _, Sha256};
use std::fs;
use std::sync::{Arc, Mutex};
use tonic::Status;

type Offsets = Arc<Mutex<Vec<u64>>>;

struct Fixture {
    _folder: tempfile::TempDir,
    artifacts: ArtifactClient,
    coordinator: Coordinator,
}

async fn fixture(fetch: Fetch) -> Fixture {
    let folder = tempfile::tempdir().expect("folder");
    let paths = Paths::under(folder.path());
    let ca = Arc::new(fake_coordinator::ca());
    let answers = Answers {
        fetch: Some(fetch),
        ..Answers::default()
    };
    let coordinator = Coordinator::start(ca.clone(), answers).await;
    fake_coordinator::agent_identity(&ca, "n1", &[&coordinator.endpoint])
        .save(&paths)
        .expect("saved");
    Fixture {
        _folder: folder,
        artifacts: ArtifactClient::new(paths),
        coordinator,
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

fn chunks(content: &[u8]) -> Vec<Result<Vec<u8>, Status>> {
    content.chunks(50_000).map(|c| Ok(c.to_vec())).collect()
}

fn offset(request: &FetchArtifactRequest, offsets: &Offsets) -> usize {
    offsets.lock().expect("lock").push(request.offset);
    usize::try_from(request.offset).expect("small")
}

#[tokio::test]
async fn an_interrupted_download_resumes() {
    let offsets = Offsets::default();
    let seen = offsets.clone();
    let fixture = fixture(Arc::new(move |request| {
        let from = offset(&request, &seen);
        let mut answers = chunks(&content()[from..]);
        if from == 0 {
            answers.truncate(3);
            answers.push(Err(Status::unavailable("restart")));
        }
        answers
    }))
    .await;
    let wanted = artifact(&content());
    let file = soon("the artifact", fixture.artifacts.fetch(&wanted))
        .await
        .expect("fetched");
    assert_eq!(fs::read(&file).expect("read"), content());
    assert!(file.ends_with("files/tool_1.0_amd64.deb"));
    assert_eq!(*offsets.lock().expect("lock"), [0, 150_000]);
    // The second fetch is served from the cache.
    fixture.artifacts.fetch(&wanted).await.expect("fetched");
    assert_eq!(offsets.lock().expect("lock").len(), 2);
    fixture.coordinator.stop();
}

#[tokio::test]
async fn a_digest_mismatch_is_retried_once() {
    let offsets = Offsets::default();
    let seen = offsets.clone();
    let fixture = fixture(Arc::new(move |request| {
        let from = offset(&request, &seen);
        let mut answer = content();
        if seen.lock().expect("lock").len() == 1 {
            answer[7] ^= 1;
        }
        chunks(&answer[from..])
    }))
    .await;
    let fetched = soon(
        "the artifact",
        fixture.artifacts.fetch(&artifact(&content())),
    )
    .await;
    assert_eq!(
        fs::read(fetched.expect("fetched")).expect("read"),
        content()
    );
    assert_eq!(*offsets.lock().expect("lock"), [0, 0]);
}

#[tokio::test]
async fn a_repeated_digest_mismatch_fails_and_leaves_no_file() {
    let offsets = Offsets::default();
    let seen = offsets.clone();
    let fixture = fixture(Arc::new(move |request| {
        let from = offset(&request, &seen);
        let mut answer = content();
        answer[7] ^= 1;
        chunks(&answer[from..])
    }))
    .await;
    let wanted = artifact(&content());
    let problem = soon("the answer", fixture.artifacts.fetch(&wanted))
        .await
        .expect_err("fetched");
    assert_eq!(problem.code, "artifact-digest");
    assert_eq!(offsets.lock().expect("lock").len(), 2);
    let hex = wanted.digest.trim_start_matches("sha256:");
    let folder = fixture.artifacts.paths.artifacts().join(hex);
    assert!(!folder.join("data").exists() && !folder.join("data.part").exists());
}

#[tokio::test]
async fn data_beyond_the_declared_size_is_rejected() {
    let fixture = fixture(Arc::new(|_| {
        let mut answers = chunks(&content());
        answers.push(Ok(vec![0; 10]));
        answers
    }))
    .await;
    let fetched = soon("the answer", fixture.artifacts.fetch(&artifact(&content()))).await;
    assert_eq!(fetched.expect_err("fetched").code, "artifact-long");
}

#[tokio::test]
async fn concurrent_fetches_share_one_download() {
    let offsets = Offsets::default();
    let seen = offsets.clone();
    let fixture = fixture(Arc::new(move |request| {
        chunks(&content()[offset(&request, &seen)..])
    }))
    .await;
    let wanted = artifact(&content());
    let both = async {
        tokio::join!(
            fixture.artifacts.fetch(&wanted),
            fixture.artifacts.fetch(&wanted)
        )
    };
    let (one, other) = soon("both", both).await;
    assert_eq!(one.expect("fetched"), other.expect("fetched"));
    assert_eq!(*offsets.lock().expect("lock"), [0]);
}

#[tokio::test]
async fn a_missing_artifact_is_not_retried() {
    let offsets = Offsets::default();
    let seen = offsets.clone();
    let fixture = fixture(Arc::new(move |request| {
        offset(&request, &seen);
        vec![Err(Status::not_found("no such artifact"))]
    }))
    .await;
    let fetched = soon("the answer", fixture.artifacts.fetch(&artifact(&content()))).await;
    assert!(
        fetched
            .expect_err("fetched")
            .what
            .contains("no such artifact")
    );
    assert_eq!(offsets.lock().expect("lock").len(), 1);
}

#[tokio::test]
async fn malformed_digests_and_names_are_rejected() {
    let fixture = fixture(Arc::new(|_| chunks(&content()))).await;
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
    let refusals = Mutex::new(vec![Status::resource_exhausted("too many downloads")]);
    let fixture = fixture(Arc::new(move |_| {
        match refusals.lock().expect("lock").pop() {
            Some(refusal) => vec![Err(refusal)],
            None => [vec![Ok(Vec::new())], chunks(&content())].concat(),
        }
    }))
    .await;
    let file = fixture
        .artifacts
        .fetch(&artifact(&content()))
        .await
        .expect("fetched");
    assert_eq!(fs::read(file).expect("read"), content());
}
