use super::*;
use crate::orders::testing::with_programs;

fn archive(name: &str, images: &[&str]) -> ArtifactRef {
    ArtifactRef {
        name: name.into(),
        digest: name.into(),
        kind: ArtifactKind::Image as i32,
        images: images.iter().map(|image| (*image).to_owned()).collect(),
        ..ArtifactRef::default()
    }
}

#[test]
fn a_worker_skips_archives_of_the_control_plane() {
    let artifacts = [
        archive("api", &["registry.k8s.io/kube-apiserver:v1.33.13"]),
        archive("etcd", &["localhost:5000/etcd:3.5.24-0"]),
        archive("etcd-digest", &["registry.k8s.io/etcd@sha256:00"]),
        archive("pause", &["registry.k8s.io/pause:3.10"]),
        archive("all", &["a/etcd:1", "a/kube-proxy:1"]),
        archive("untold", &[]),
        ArtifactRef {
            kind: ArtifactKind::Binary as i32,
            ..archive("program", &[])
        },
    ];
    assert_eq!(for_role(&artifacts, true).len(), 6);
    let names = for_role(&artifacts, false).into_iter().map(|it| &it.name);
    assert_eq!(Vec::from_iter(names), ["pause", "all", "untold"]);
}

#[test]
fn a_tag_is_current_only_with_the_digest_from_its_newest_archive() {
    let bundle = archive("bundle", &["a", "b"]);
    let fix = archive("fix", &["a"]);
    // The tag, the archive that it was imported from, and its digest now. Every import gave the digest 1.
    type Tag<'a> = (&'a str, &'a str, &'a str);
    let a_bundled = ("a", "bundle", "1");
    let b_bundled = ("b", "bundle", "1");
    let a_fixed = ("a", "fix", "1");
    let table: [(&[&ArtifactRef], &[Tag], &[&str]); 8] = [
        (&[&bundle, &fix], &[], &["bundle", "fix"]),
        (&[&bundle], &[a_bundled, b_bundled], &[]),
        (&[&bundle, &fix], &[a_bundled, b_bundled], &["fix"]),
        (&[&bundle, &fix], &[a_fixed, b_bundled], &[]),
        // Importing the bundle for b moves a back.
        (&[&bundle, &fix], &[a_fixed], &["bundle", "fix"]),
        (&[&bundle], &[a_fixed, b_bundled], &["bundle"]),
        (&[&fix, &bundle], &[], &["bundle"]),
        (&[&fix], &[("a", "fix", "2")], &["fix"]),
    ];
    for (archives, tags, expected) in table {
        let mut imports = Imports::new();
        let mut there = ImageDigests::new();
        for (tag, archive, now) in tags {
            imports.insert((*tag).to_owned(), Imported::new(archive, "1", false));
            there.insert((*tag).to_owned(), (*now).to_owned());
        }
        let needed = outdated(archives, &imports, &there).into_iter();
        assert_eq!(
            Vec::from_iter(needed.map(|it| it.name)),
            expected,
            "{tags:?}"
        );
    }
    let unrecorded = ImageDigests::from([("a".to_owned(), "1".to_owned())]);
    assert_eq!(outdated(&[&fix], &Imports::new(), &unrecorded).len(), 1);
}

#[test]
fn a_tag_that_a_pull_has_moved_is_not_moved_back() {
    let imported = Imported::new("old", "1", false);
    let imports = Imports::from([("r/web:latest".into(), imported)]);
    let listed =
        ImageDigests::from(["r/web:latest", "r/web@2"].map(|name| (name.into(), "2".into())));
    for (name, count) in [("old", 0), ("new", 1)] {
        assert_eq!(
            outdated(&[&archive(name, &["r/web:latest"])], &imports, &listed).len(),
            count
        );
    }
}

#[tokio::test]
async fn a_compressed_archive_is_decompressed_and_stays_in_the_cache() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("pause.tgz");
    std::fs::write(&file, "layers").unwrap();
    assert_eq!(decompressed(&file).await, Ok(None));
    let gzip = Tool::new("gzip").args(["--force", &file.display().to_string()]);
    gzip.ok().await.unwrap();
    std::fs::rename(file.with_extension("tgz.gz"), &file).unwrap();
    for _ in 0..2 {
        let plain = decompressed(&file).await.unwrap().unwrap();
        assert_eq!(files::read_text(&plain).unwrap(), "layers");
    }
}

#[tokio::test]
async fn a_failed_import_leaves_only_the_archive() {
    use crate::host::tool::Output;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("archive");
    std::fs::write(&file, [0x1f_u8, 0x8b]).unwrap();
    std::fs::write(file.with_extension("plain"), "layers").unwrap();
    let play = |words: &[&str], _: &str| words.contains(&"gzip").then(Output::default);
    let imported = with_programs(play, import("pause".into(), file, None, Route::Local)).await;
    assert_eq!(imported.unwrap_err().code, "image-import");
    assert_eq!(files::entries(folder.path()).unwrap(), ["archive"]);
}

#[tokio::test]
async fn an_archive_that_a_local_import_refuses_goes_to_the_transfer_service() {
    use crate::host::tool::Output;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("archive");
    std::fs::write(&file, "layers").unwrap();
    let play = |words: &[&str], _: &str| (!words.contains(&"--local")).then(Output::default);
    let imported = with_programs(play, import("pause".into(), file, None, Route::Local)).await;
    assert_eq!(imported.unwrap(), "pause");
}

#[test]
fn only_new_tags_are_imported_locally() {
    let listed = ImageDigests::from([("r/web:1".into(), "1".into())]);
    let route = |tags: &[&str]| Route::of(&archive("a", tags), &listed);
    assert_eq!(route(&["r/web:2"]), Route::Local);
    assert_eq!(route(&["r/web:2", "r/web:1"]), Route::Default);
    assert_eq!(route(&[]), Route::Default);
}
