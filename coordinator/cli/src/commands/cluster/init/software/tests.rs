//! Asks a local web server that is laid out as Kubernetes' repository is.

use super::*;
use crate::download::tests::{cache, web_server};
use quorate_spec::apt::testing::{EXPIRED, OTHER, RENEWED};
use std::collections::BTreeMap;

/// 2026-12-28.
const NOW: u64 = 1_798_416_000;

/// Serves 1.33 with the expired key, 1.34 with `key`, and a release candidate of 1.35. Returns the URI of 1.33.
async fn serve(key: &str) -> String {
    let mut all = BTreeMap::new();
    for (minor, key, versions) in [
        (
            33,
            EXPIRED,
            &["1.33.9-1.1", "1.33.13-1.1", "1.33.2-1.1"][..],
        ),
        (34, key, &["1.34.3-1.1"]),
        (35, OTHER, &["1.35.0~rc.1-1.1"]),
    ] {
        let stanza = |it| format!("Package: kubeadm\nVersion: {it}\n\n");
        let index = String::from_iter(versions.iter().map(stanza))
            + "Package: cri-tools\nVersion: 1.33.99-1.1\n";
        let folder = format!("/core:/stable:/v1.{minor}/deb");
        all.insert(format!("{folder}/Packages"), index);
        all.insert(format!("{folder}/Release.key"), key.to_owned());
    }
    let address = web_server(usize::MAX, move |_, request| {
        let found = all.get(request.split(' ').nth(1).unwrap());
        // The project's server answers with 403 for a file that it does not have.
        found.map_or((403, String::new()), |body| (200, body.clone()))
    });
    format!("http://{}/core:/stable:/v1.33/deb/", address.await)
}

/// Returns the version, and the repository unless the result is a file for an air gap.
async fn choose(
    folder: &Path,
    uri: &str,
    version: Option<&str>,
) -> Result<(String, Option<String>), Problem> {
    let cache = cache(folder);
    let wanted = Wanted::parse(version)?;
    let (version, software) = from_repository(&cache, Some(uri), wanted, folder, NOW).await?;
    Ok(match software {
        Software::Repository { repository, .. } => (text(version), Some(repository)),
        Software::Artifacts | Software::Missing => (text(version), None),
    })
}

fn saved(folder: &Path) -> Option<Keyring> {
    Keyring::parse(&std::fs::read_to_string(folder.join(KEY)).unwrap())
}

#[tokio::test]
async fn an_ended_release_gets_its_own_copy_of_the_key() {
    let folder = tempfile::tempdir().unwrap();
    let uri = serve(RENEWED).await;
    choose(folder.path(), &uri, Some("1.33")).await.unwrap();
    assert_eq!(saved(folder.path()), Keyring::parse(EXPIRED));
}

#[tokio::test]
async fn a_minor_release_gets_its_newest_patch_and_its_own_repository() {
    let uri = serve(RENEWED).await;
    let folder = tempfile::tempdir().unwrap();
    for (asked, version, minor) in [
        (None, "v1.33.13", "v1.33"),
        (Some("1.34"), "v1.34.3", "v1.34"),
        (Some("v1.33.9"), "v1.33.9", "v1.33"),
    ] {
        let expected = (version.to_owned(), Some(uri.replace("v1.33", minor)));
        assert_eq!(choose(folder.path(), &uri, asked).await, Ok(expected));
    }
    for (asked, code) in [
        ("1.35", "not-found-version"),
        ("1.36", "not-found-version"),
        ("latest", "file-invalid"),
    ] {
        let refused = choose(folder.path(), &uri, Some(asked)).await;
        assert_eq!(refused.unwrap_err().code, code);
    }
}

#[tokio::test]
async fn a_saved_key_is_renewed_from_a_later_release_and_never_exchanged() {
    let folder = tempfile::tempdir().unwrap();
    let before = serve(OTHER).await;
    let after = serve(RENEWED).await;
    for (uri, version, key) in [
        (&before, "1.33", EXPIRED),
        (&after, "1.34", RENEWED),
        (&before, "1.33", RENEWED),
    ] {
        assert!(
            choose(folder.path(), uri, Some(version))
                .await
                .unwrap()
                .1
                .is_some()
        );
        assert_eq!(saved(folder.path()), Keyring::parse(key));
    }
    let refused = choose(folder.path(), &before, Some("1.34")).await;
    assert!(refused.unwrap_err().what.contains("another key"));
    assert_eq!(saved(folder.path()), Keyring::parse(RENEWED));
}

#[tokio::test]
async fn a_local_directory_is_a_repository_and_an_empty_one_means_an_air_gap() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, uri) = (folder.path(), format!("file:{}/", folder.path().display()));
    let guess = ("v1.37.0".to_owned(), None);
    assert_eq!(choose(folder, &uri, None).await, Ok(guess));
    let index = "Package: kubeadm\nVersion: 1.36.2-1.1\n\nPackage: kubeadm\nVersion: 1.44.1-1.1\n";
    std::fs::write(folder.join("Packages"), index).unwrap();
    std::fs::write(folder.join("Release.key"), OTHER).unwrap();
    let newest = ("v1.44.1".to_owned(), Some(uri.clone()));
    assert_eq!(choose(folder, &uri, None).await, Ok(newest));
}

#[test]
fn artifacts_supply_the_newest_version_that_fits() {
    let artifacts = ["1.33.9-1.1", "1.33.13-1.1", "1.34.3-1.1"].map(|it| ArtifactRef {
        package: "kubeadm".into(),
        version: it.into(),
        ..ArtifactRef::default()
    });
    for (asked, found) in [
        (None, Some((1, 34, 3))),
        (Some("1.33"), Some((1, 33, 13))),
        (Some("1.33.9"), Some((1, 33, 9))),
        (Some("1.35"), None),
    ] {
        assert_eq!(Wanted::parse(asked).unwrap().among(&artifacts), found);
    }
}
