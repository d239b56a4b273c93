//! Reads the tags (from Docker's manifest.json or an OCI index.json) and architectures of an image archive without unpacking it.

use flate2::read::MultiGzDecoder;
use quorate_proto::v1::{Code, Problem};
use quorate_spec::images::full_name;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufReader, Read, Seek};
use std::path::Path;

/// Far larger than the index of any real image archive.
const MAX_INDEX: u64 = 4 * 1024 * 1024;
/// Far more than a real archive has, because each layer is a single file.
const MAX_ENTRIES: usize = 100_000;
/// The architecture of attestation manifests, which are not runnable images.
const NO_ARCHITECTURE: &str = "unknown";

#[derive(Debug, Default)]
pub struct Images {
    pub tags: BTreeSet<String>,
    /// Go's architecture names, which equal Debian's on all supported architectures.
    pub architectures: BTreeSet<String>,
}

pub fn inspect(path: &Path) -> Result<Images, Problem> {
    let fail = |cause: String| {
        Problem::new(Code::InvalidArtifact, "the file is not an image archive")
            .at(path.display().to_string())
            .because(cause)
            .next("create one with `ctr images export` or `docker save`")
    };
    let mut file = File::open(path).map_err(|error| fail(error.to_string()))?;
    let mut magic = [0; 2];
    let zipped = file.read_exact(&mut magic).is_ok() && magic == [0x1f, 0x8b];
    file.rewind().map_err(|error| fail(error.to_string()))?;
    let file = BufReader::new(file);
    let found = if zipped {
        read(MultiGzDecoder::new(file))
    } else {
        read(file)
    };
    let images = found.map_err(fail)?;
    if images.tags.is_empty() {
        return Err(fail("it contains no tagged image".to_owned()));
    }
    Ok(images)
}

fn read(archive: impl Read) -> Result<Images, String> {
    let mut images = Images::default();
    let mut archive = tar::Archive::new(archive);
    let entries = archive.entries().map_err(|error| error.to_string())?;
    for (count, entry) in entries.enumerate() {
        if count == MAX_ENTRIES {
            return Err("it has too many entries".to_owned());
        }
        let entry = entry.map_err(|error| error.to_string())?;
        let name = entry.path_bytes().into_owned();
        let docker = is_top_level(&name, b"manifest.json");
        let oci = is_top_level(&name, b"index.json");
        // Image configurations are stored among the layers, which are usually larger and are not JSON.
        if !docker && !oci && entry.size() > MAX_INDEX {
            continue;
        }
        let mut text = Vec::new();
        entry
            .take(MAX_INDEX)
            .read_to_end(&mut text)
            .map_err(|error| error.to_string())?;
        match (docker, oci) {
            (true, _) => images.tags.extend(docker_tags(&text)?),
            (false, true) => images.tags.extend(oci_tags(&text)?),
            (false, false) => images.architectures.extend(architecture(&text)),
        }
    }
    Ok(images)
}

/// Whether the entry is the `expected` file at the top level of the archive.
fn is_top_level(name: &[u8], expected: &[u8]) -> bool {
    name == expected || name.strip_prefix(b"./") == Some(expected)
}

#[derive(Deserialize)]
struct DockerImage {
    #[serde(rename = "RepoTags", default)]
    tags: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct OciIndex {
    #[serde(default)]
    manifests: Vec<OciManifest>,
}

#[derive(Deserialize)]
struct OciManifest {
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

/// An image configuration. Other files lack `rootfs` or `architecture`.
#[derive(Deserialize)]
struct Configuration {
    architecture: String,
    #[serde(rename = "rootfs")]
    _layers: IgnoredAny,
}

fn architecture(text: &[u8]) -> Option<String> {
    let image: Configuration = serde_json::from_slice(text).ok()?;
    (image.architecture != NO_ARCHITECTURE).then_some(image.architecture)
}

fn docker_tags(text: &[u8]) -> Result<Vec<String>, String> {
    let images: Vec<DockerImage> =
        serde_json::from_slice(text).map_err(|error| format!("manifest.json: {error}"))?;
    Ok(images
        .into_iter()
        .filter_map(|image| image.tags)
        .flatten()
        .map(|tag| full_name(&tag))
        .collect())
}

fn oci_tags(text: &[u8]) -> Result<Vec<String>, String> {
    let index: OciIndex =
        serde_json::from_slice(text).map_err(|error| format!("index.json: {error}"))?;
    let tag = |mut manifest: OciManifest| {
        manifest
            .annotations
            .remove("io.containerd.image.name")
            .or_else(|| {
                // The reference is often only a tag, without an image name.
                let name = manifest
                    .annotations
                    .remove("org.opencontainers.image.ref.name")?;
                name.contains(['/', ':']).then_some(name)
            })
    };
    Ok(index.manifests.into_iter().filter_map(tag).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oci::append;
    use flate2::{Compression, write::GzEncoder};
    use std::io::Write;

    fn archive(files: &[(&str, &str)]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for (name, content) in files {
            append(&mut builder, name, content.len() as u64, content.as_bytes()).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn read_bytes(bytes: &[u8]) -> Result<Images, Problem> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        inspect(file.path())
    }

    const DOCKER: &str =
        r#"[{"RepoTags":["registry.k8s.io/pause:3.10","cni/node:v1"]},{"RepoTags":null}]"#;
    const OCI: &str = r#"{"manifests":[{"annotations":{"io.containerd.image.name":"registry.k8s.io/etcd:3.5.21-0",
        "org.opencontainers.image.ref.name":"3.5.21-0"}},{"annotations":{"org.opencontainers.image.ref.name":"latest"}}]}"#;

    #[test]
    fn docker_and_oci_archives_are_read_plain_and_gzipped() {
        let plain = archive(&[
            ("blobs/x", "layer"),
            ("./manifest.json", DOCKER),
            ("index.json", OCI),
            ("sub/index.json", "no"),
        ]);
        let expected = BTreeSet::from(
            [
                "docker.io/cni/node:v1",
                "registry.k8s.io/etcd:3.5.21-0",
                "registry.k8s.io/pause:3.10",
            ]
            .map(str::to_owned),
        );
        assert_eq!(read_bytes(&plain).unwrap().tags, expected);
        let mut zip = GzEncoder::new(Vec::new(), Compression::fast());
        zip.write_all(&plain).unwrap();
        assert_eq!(read_bytes(&zip.finish().unwrap()).unwrap().tags, expected);
    }

    /// The path does not matter: Docker and containerd name the configuration differently, and the index comes last.
    #[test]
    fn architectures_come_from_the_image_configurations() {
        const AMD64: &str = r#"{"architecture":"amd64","os":"linux","rootfs":{"type":"layers"}}"#;
        const ARM64: &str = r#"{"architecture":"arm64","os":"linux","rootfs":{"type":"layers"}}"#;
        const ATTESTATION: &str = r#"{"architecture":"unknown","rootfs":{"type":"layers"}}"#;
        // Docker's layer metadata, and an index of images that are not in the archive.
        const LAYER: &str = r#"{"id":"1","architecture":"s390x"}"#;
        const INDEX: &str = r#"{"manifests":[{"platform":{"architecture":"s390x"}}]}"#;
        for (files, expected) in [
            (&[("blobs/sha256/1", AMD64)][..], "amd64"),
            (&[("1.json", ARM64)], "arm64"),
            (&[("a", ARM64), ("b", AMD64), ("c", ARM64)], "amd64, arm64"),
            (&[("a", AMD64), ("b", ATTESTATION)], "amd64"),
            (&[("a/json", LAYER), ("b", INDEX), ("c", "layer")], ""),
        ] {
            let files: Vec<_> = files.iter().copied().chain([("index.json", OCI)]).collect();
            let images = read_bytes(&archive(&files)).unwrap();
            let found = Vec::from_iter(images.architectures).join(", ");
            assert_eq!(found, expected, "{files:?}");
        }
    }

    #[test]
    fn an_archive_without_images_is_rejected() {
        for wrong in [
            archive(&[("readme", "x")]),
            archive(&[("manifest.json", "{")]),
            archive(&[("index.json", "{}")]),
            b"\x1f\x8b broken".to_vec(),
            vec![7; 600],
            Vec::new(),
        ] {
            assert_eq!(read_bytes(&wrong).unwrap_err().code, "invalid-artifact");
        }
    }

    proptest::proptest! {
        #![proptest_config(crate::fuzz::config())]

        /// Nothing is unpacked, so any entry name is harmless.
        #[test]
        fn fuzz_archives(bytes in crate::fuzz::damaged(vec![
            archive(&[("manifest.json", DOCKER), ("index.json", OCI)]),
            archive(&[("blobs/sha256/x", "layer"), ("./index.json", OCI)]),
        ])) {
            let _ = read(bytes.as_slice());
            let _ = read(MultiGzDecoder::new(bytes.as_slice()));
        }

        #[test]
        fn fuzz_indexes(text in crate::fuzz::damaged_text(&[DOCKER, OCI])) {
            let _ = (docker_tags(text.as_bytes()), oci_tags(text.as_bytes()));
        }
    }
}
