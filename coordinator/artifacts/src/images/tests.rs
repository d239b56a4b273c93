use super::*;
use crate::digest_of;
use crate::oci::append;
use flate2::{Compression, write::GzEncoder};
use serde_json::{Value, json};
use std::io::Write;

const NAME: &str = "docker.io/cni/node:v1";
const SHARED: &[u8] = b"a layer of both platforms";

#[derive(Clone, Default)]
struct Files(Vec<(String, Vec<u8>)>);

impl Files {
    fn add(&mut self, name: &str, content: impl Into<Vec<u8>>) {
        self.0.push((name.to_owned(), content.into()));
    }

    /// Returns its descriptor.
    fn blob(&mut self, content: impl Into<Vec<u8>>) -> Value {
        let content = content.into();
        let descriptor = json!({"digest": digest_of(&content)});
        self.add(&path_of(&content), content);
        descriptor
    }

    /// Its own layer holds the name of the architecture.
    fn platform(&mut self, architecture: &str) -> Value {
        let layers = [SHARED, architecture.as_bytes()].map(|layer| self.blob(layer));
        let config = self.blob(configuration(architecture));
        self.blob(json!({"config": config, "layers": layers}).to_string())
    }

    fn named(mut self, mut top: Value) -> Self {
        top["annotations"] = json!({"io.containerd.image.name": NAME});
        self.add("oci-layout", "{}");
        self.add("./index.json", json!({"manifests": [top]}).to_string());
        self
    }

    fn without(mut self, path: &str) -> Self {
        self.0.retain(|(name, _)| name != path);
        self
    }

    fn with(self, path: &str, content: impl Into<Vec<u8>>) -> Self {
        let mut files = self.without(path);
        files.add(path, content);
        files
    }

    fn builder(&self) -> tar::Builder<Vec<u8>> {
        let mut builder = tar::Builder::new(Vec::new());
        for (name, content) in &self.0 {
            append(&mut builder, name, content.len() as u64, &content[..]).unwrap();
        }
        builder
    }

    fn tar(&self) -> Vec<u8> {
        self.builder().into_inner().unwrap()
    }
}

fn path_of(content: &[u8]) -> String {
    format!("blobs/{}", digest_of(content).replace(':', "/"))
}

fn configuration(architecture: &str) -> String {
    let layers = [SHARED, architecture.as_bytes()].map(digest_of);
    json!({"architecture": architecture, "rootfs": {"diff_ids": layers}}).to_string()
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut zip = GzEncoder::new(Vec::new(), Compression::fast());
    zip.write_all(content).unwrap();
    zip.finish().unwrap()
}

fn of_docker() -> Files {
    let mut files = Files::default();
    files.add("a/layer.tar", SHARED);
    files.add("b.tar.gz", gzip(b"amd64"));
    files.add("c.json", configuration("amd64"));
    let image = json!({"Config": "c.json", "RepoTags": ["cni/node:v1"], "Layers": ["a/layer.tar", "b.tar.gz"]});
    files.add("manifest.json", json!([image]).to_string());
    files
}

fn of_one_platform() -> Files {
    let mut files = Files::default();
    let manifest = files.platform("amd64");
    files.named(manifest)
}

/// Its index also lists an attestation, and a platform of which the archive has nothing.
fn of_two_platforms() -> Files {
    let mut files = Files::default();
    let mut manifests = Vec::from(["amd64", "arm64", "unknown"].map(|it| files.platform(it)));
    manifests.push(json!({"digest": digest_of(b"s390x")}));
    let index = files.blob(json!({"manifests": manifests}).to_string());
    files.named(index)
}

fn inspected(bytes: &[u8]) -> Result<Images, Problem> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    inspect(file.path())
}

#[test]
fn whole_archives_are_read_plain_and_gzipped() {
    let only_metadata = of_two_platforms().without(&path_of(b"arm64"));
    let only_manifest =
        (only_metadata.clone()).without(&path_of(configuration("arm64").as_bytes()));
    for (files, expected) in [
        (of_docker(), "amd64"),
        (of_one_platform(), "amd64"),
        (of_two_platforms(), "amd64 arm64"),
        (only_metadata, "amd64"),
        (only_manifest, "amd64"),
    ] {
        for bytes in [gzip(&files.tar()), files.tar()] {
            let images = inspected(&bytes).unwrap();
            assert_eq!(Vec::from_iter(images.tags), [NAME]);
            assert_eq!(Vec::from_iter(images.architectures).join(" "), expected);
        }
    }
}

#[test]
fn a_layer_may_be_a_link_to_another() {
    let files = of_docker()
        .without("a/layer.tar")
        .with("z/layer.tar", SHARED);
    let mut builder = files.builder();
    let mut link = tar::Header::new_gnu();
    link.set_entry_type(tar::EntryType::Symlink);
    link.set_size(0);
    builder
        .append_link(&mut link, "a/layer.tar", "../z/layer.tar")
        .unwrap();
    inspected(&builder.into_inner().unwrap()).unwrap();
}

#[test]
fn an_archive_that_lacks_a_part_is_refused() {
    let own_layer = path_of(b"amd64");
    let no_layers = {
        let mut files = Files::default();
        let config = files.blob(configuration("amd64"));
        let manifest = files.blob(json!({"config": config, "layers": null}).to_string());
        files.named(manifest)
    };
    let no_manifest = Files::default().named(json!({"digest": digest_of(b"gone")}));
    let no_platform = of_two_platforms().without(&path_of(SHARED));
    let half_a_platform = of_two_platforms().without(&path_of(configuration("arm64").as_bytes()));
    for (files, cause) in [
        (
            of_docker().without("a/layer.tar"),
            "lacks its layer a/layer.tar",
        ),
        (of_docker().without("c.json"), "lacks its configuration"),
        (of_docker().without("manifest.json"), "no list of them"),
        (
            of_docker().with("a/layer.tar", &SHARED[..9]),
            "does not have the digest",
        ),
        (
            of_docker().with("b.tar.gz", &gzip(b"amd64")[..14]),
            "b.tar.gz",
        ),
        (
            of_one_platform().without(&own_layer),
            "lacks its layer sha256:",
        ),
        (
            of_one_platform().with(&own_layer, "amd"),
            "does not have this digest",
        ),
        (of_one_platform().without("oci-layout"), "oci-layout"),
        (no_layers, "has 2 layers"),
        (no_manifest, "lacks its manifest"),
        (no_platform, "lacks its layer"),
        (half_a_platform, "lacks its configuration"),
    ] {
        let problem = inspected(&files.tar()).unwrap_err();
        assert_eq!(problem.code, "invalid-image-archive", "{cause}");
        assert!(problem.cause.contains(cause), "{cause}: {problem:?}");
    }
}

#[test]
fn an_archive_that_is_cut_short_is_refused() {
    let plain = of_docker().with("a/layer.tar", SHARED).tar();
    let zipped = gzip(&plain);
    // The layer's block is the last before the two empty ones.
    let within_layer = plain.len() - 3 * 512 + 9;
    for cut in [
        &plain[..within_layer],
        &plain[..700],
        &zipped[..zipped.len() - 4],
    ] {
        assert!(inspected(cut).unwrap_err().what.contains("cut short"));
    }
}

#[test]
fn an_archive_that_ends_between_two_files_is_cut_short() {
    let whole = Files::default().with("VERSION", "1.0").tar();
    let problem = inspected(&whole[..2 * 512]).unwrap_err();
    assert!(problem.what.contains("cut short"), "{problem}");
}

#[test]
fn an_archive_without_images_is_rejected() {
    let only = |name, content: &str| Files::default().with(name, content).tar();
    for wrong in [
        only("readme", "x"),
        only("manifest.json", "{"),
        only("index.json", "{}"),
        only(
            "index.json",
            r#"{"manifests":[{"annotations":{"org.opencontainers.image.ref.name":"latest"}}]}"#,
        ),
        b"\x1f\x8b broken".to_vec(),
        vec![7; 600],
        Vec::new(),
    ] {
        assert_eq!(inspected(&wrong).unwrap_err().code, "invalid-artifact");
    }
}

proptest::proptest! {
    #![proptest_config(crate::fuzz::config())]

    /// Nothing is unpacked, so any entry name is harmless.
    #[test]
    fn fuzz_archives(bytes in crate::fuzz::damaged(vec![
        of_docker().tar(),
        of_two_platforms().tar(),
        gzip(&of_one_platform().tar()),
    ])) {
        let _ = read(bytes.as_slice());
    }

    #[test]
    fn fuzz_indexes(text in crate::fuzz::damaged_text(&[
        r#"[{"Config":"c.json","RepoTags":["a:1"],"Layers":["a/layer.tar"]},{"RepoTags":null}]"#,
        r#"{"manifests":[{"digest":"sha256:1","annotations":{"org.opencontainers.image.ref.name":"a:1"}}]}"#,
    ])) {
        let _ = read(&of_docker().with("manifest.json", text.clone()).tar()[..]);
        let _ = read(&of_one_platform().with("./index.json", text).tar()[..]);
    }
}
