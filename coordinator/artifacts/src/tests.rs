use super::*;
use crate::testing::{CONTENT, header, header_of};
use bytes::Bytes;
use quorate_proto::v1::ArtifactKind;
use tokio_stream::StreamExt;

fn chunks(parts: &[&'static [u8]]) -> Chunks<'static> {
    let parts: Vec<_> = parts
        .iter()
        .map(|part| Ok(Bytes::from_static(part)))
        .collect();
    Box::pin(tokio_stream::iter(parts))
}

fn open(folder: &Path) -> Artifacts {
    Artifacts::open(folder.join("artifacts"), Arc::new(Store::in_memory())).unwrap()
}

fn empty() -> (tempfile::TempDir, Artifacts) {
    let folder = tempfile::tempdir().unwrap();
    let artifacts = open(folder.path());
    (folder, artifacts)
}

async fn add(artifacts: &Artifacts, who: &str, header: ArtifactRef) -> Result<Upload, Problem> {
    artifacts.receive(who, header, chunks(&[CONTENT])).await
}

fn files(artifacts: &Artifacts) -> usize {
    std::fs::read_dir(&artifacts.folder).unwrap().count()
}

#[tokio::test]
async fn an_upload_is_stored_and_audited_once() {
    let (_folder, artifacts) = empty();
    let (a, b) = CONTENT.split_at(5);
    let upload = artifacts
        .receive("admin/root", header(), chunks(&[a, b]))
        .await;
    assert_eq!(upload.unwrap(), Upload::Stored);
    let again = artifacts.receive("admin/root", header(), chunks(&[])).await;
    assert_eq!(again.unwrap(), Upload::AlreadyThere);
    let first = ArtifactRef {
        sequence: 1,
        ..header()
    };
    assert_eq!(artifacts.list().unwrap(), [first]);
    let audit = artifacts.store.audit(10).unwrap();
    assert_eq!((audit.len(), audit[0].1.what.as_str()), (1, "add-artifact"));
}

#[tokio::test]
async fn invalid_headers_are_rejected() {
    let (_folder, artifacts) = empty();
    let changes: [fn(&mut ArtifactRef); 5] = [
        |h| h.digest = h.digest.to_uppercase(),
        |h| h.size = 0,
        |h| h.size = u64::MAX,
        |h| h.kind = 0,
        |h| h.kind = ArtifactKind::Deb as i32,
    ];
    for (at, change) in changes.into_iter().enumerate() {
        let mut wrong = header();
        change(&mut wrong);
        assert!(add(&artifacts, "a", wrong).await.is_err(), "{at}");
    }
    assert_eq!(files(&artifacts), 0);
}

#[tokio::test]
async fn only_known_digests_are_read() {
    let (_folder, artifacts) = empty();
    std::fs::write(artifacts.folder.join("0".repeat(64)), "stray").unwrap();
    for digest in [
        format!("sha256:{}", "0".repeat(64)),
        "sha256:../../etc/passwd".to_owned(),
        String::new(),
    ] {
        let error = artifacts.read(&digest, 0).await.unwrap_err();
        assert_eq!(error.code, "missing-artifact");
    }
    add(&artifacts, "a", header()).await.unwrap();
    let beyond = artifacts.read(&header().digest, header().size + 1).await;
    assert_eq!(beyond.unwrap_err().code, "invalid-offset");
}

#[tokio::test]
async fn an_interrupted_upload_is_cleared_at_start() {
    let (folder, artifacts) = empty();
    std::fs::write(artifacts.folder.join(".incoming-x"), "half").unwrap();
    drop(artifacts);
    assert_eq!(files(&open(folder.path())), 0);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_upload_releases_its_permit() {
    let (_folder, artifacts) = empty();
    let stalled = || -> Chunks<'static> {
        let first = tokio_stream::iter([Ok(Bytes::from_static(&CONTENT[..4]))]);
        Box::pin(first.chain(tokio_stream::pending()))
    };
    let upload = || artifacts.receive("a", header(), stalled());
    let fifth = async {
        // Wait until the other uploads hold all permits.
        while files(&artifacts) < 4 {
            tokio::task::yield_now().await;
        }
        upload().await
    };
    let (one, two, three, four, fifth) =
        tokio::join!(upload(), upload(), upload(), upload(), fifth);
    assert_eq!(fifth.unwrap_err().code, "exhausted-uploads");
    for ended in [one, two, three, four] {
        assert_eq!(ended.unwrap_err().code, "timeout-upload");
    }
    assert_eq!(files(&artifacts), 0);
    let whole = add(&artifacts, "a", header()).await;
    assert_eq!(whole.unwrap(), Upload::Stored);
}

#[tokio::test]
async fn an_archive_that_is_added_again_becomes_the_newest() {
    let (_folder, artifacts) = empty();
    for (content, expected) in [("b", "b"), ("a", "ba"), ("b", "ab")] {
        let header = ArtifactRef {
            name: content.to_owned(),
            kind: ArtifactKind::Image as i32,
            ..header_of(content.as_bytes())
        };
        let content = chunks(&[content.as_bytes()]);
        artifacts.receive("me", header, content).await.unwrap();
        let names = artifacts.oldest_first().unwrap().into_iter();
        assert_eq!(names.map(|it| it.name).collect::<String>(), expected);
    }
}

#[tokio::test]
async fn an_artifact_is_an_operators_until_an_admin_adds_it() {
    let (_folder, artifacts) = empty();
    for (who, operator) in [
        ("operator/ann", "ann"),
        ("operator/bob", "ann"),
        ("admin/root", ""),
        ("operator/ann", ""),
    ] {
        add(&artifacts, who, header()).await.unwrap();
        assert_eq!(artifacts.list().unwrap()[0].operator, operator, "{who}");
    }
}
