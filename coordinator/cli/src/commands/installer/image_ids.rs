//! Reads which images an archive has under its tags. Two archives of the same image may differ, but its configuration does not.

use super::checks::ImageIds;
use crate::bundle::LocalArtifact;
use flate2::read::MultiGzDecoder;
use quorate_proto::v1::Problem;
use quorate_spec::images::full_name;
use quorate_system::files::problem;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};

/// Far larger than any index or manifest.
const MAX_DOCUMENT_BYTES: u64 = 1024 * 1024;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const NAME_ANNOTATIONS: [&str; 2] = [
    "io.containerd.image.name",
    "org.opencontainers.image.ref.name",
];
/// The annotation that marks a manifest which only describes an image, such as how it was built.
const ATTESTATION: &str = "vnd.docker.reference.type";
/// An archive's index may lead to an image's, and that to its manifests.
const MAX_DEPTH: usize = 3;

/// The JSON files of an archive, by path.
struct Documents(BTreeMap<String, Vec<u8>>);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerImage {
    /// A path that contains the digest.
    config: String,
    repo_tags: Option<Vec<String>>,
}

/// An index or a manifest.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OciDocument {
    manifests: Vec<Descriptor>,
    config: Option<Descriptor>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

pub fn read<'a>(archives: impl Iterator<Item = &'a LocalArtifact>) -> Result<ImageIds, Problem> {
    let mut ids = ImageIds::new();
    for archive in archives {
        let documents = Documents::read(archive.open()?)
            .map_err(|error| problem("read", &archive.path, &error))?;
        for (tag, id) in documents.images() {
            ids.entry(full_name(&tag)).or_default().insert(id);
        }
    }
    Ok(ids)
}

impl Documents {
    fn read(file: impl Read) -> io::Result<Self> {
        let mut file = BufReader::new(file);
        let content: Box<dyn Read> = match file.fill_buf()?.starts_with(&GZIP_MAGIC) {
            true => Box::new(MultiGzDecoder::new(file)),
            false => Box::new(file),
        };
        let mut documents = BTreeMap::new();
        for entry in tar::Archive::new(content).entries()? {
            let mut entry = entry?;
            let mut text = Vec::new();
            if entry.size() <= MAX_DOCUMENT_BYTES {
                entry.read_to_end(&mut text)?;
            }
            if matches!(text.trim_ascii_start(), [b'{' | b'[', ..]) {
                let path = entry.path()?.display().to_string();
                documents.insert(path.trim_start_matches("./").to_owned(), text);
            }
        }
        Ok(Documents(documents))
    }

    fn parse<T: Default + DeserializeOwned>(&self, path: &str) -> T {
        let parsed = self
            .0
            .get(path)
            .and_then(|text| serde_json::from_slice(text).ok());
        parsed.unwrap_or_default()
    }

    /// Each tag with an ID.
    fn images(&self) -> Vec<(String, String)> {
        let mut images = Vec::new();
        for image in self.parse::<Vec<DockerImage>>("manifest.json") {
            let tags = image.repo_tags.into_iter().flatten();
            images.extend(tags.map(|tag| (tag, id_in(&image.config))));
        }
        for top in self.parse::<OciDocument>("index.json").manifests {
            if let Some(tag) = NAME_ANNOTATIONS
                .iter()
                .find_map(|key| top.annotations.get(*key))
            {
                images.extend(
                    self.ids_below(&top, MAX_DEPTH)
                        .into_iter()
                        .map(|id| (tag.clone(), id)),
                );
            }
        }
        images
    }

    fn ids_below(&self, descriptor: &Descriptor, depth: usize) -> Vec<String> {
        if depth == 0 || descriptor.annotations.contains_key(ATTESTATION) {
            return Vec::new();
        }
        let document: OciDocument =
            self.parse(&format!("blobs/{}", descriptor.digest.replace(':', "/")));
        let below = document
            .manifests
            .iter()
            .flat_map(|inner| self.ids_below(inner, depth - 1));
        below
            .chain(document.config.map(|config| id_in(&config.digest)))
            .collect()
    }
}

/// Takes `sha256:HEX`, `blobs/sha256/HEX` and `HEX.json`.
fn id_in(name: &str) -> String {
    let last = name.rsplit([':', '/']).next().unwrap_or(name);
    last.trim_end_matches(".json").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bundle::append;
    use flate2::{Compression, read::GzEncoder};

    fn archive(files: &[(&str, &str)]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (path, text) in files {
            append(&mut archive, path, text.len() as u64, text.as_bytes()).unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn an_image_has_the_same_id_in_each_kind_of_archive() {
        let docker = archive(&[(
            "./manifest.json",
            r#"[{"Config": "abc.json", "RepoTags": ["a:1"]}]"#,
        )]);
        let oci = archive(&[
            (
                "index.json",
                r#"{"manifests": [{"digest": "sha256:1", "annotations": {"io.containerd.image.name": "a:1"}}]}"#,
            ),
            (
                "blobs/sha256/1",
                r#"{"manifests": [{"digest": "sha256:2"}, {"digest": "sha256:3", "annotations": {"vnd.docker.reference.type": "a"}}]}"#,
            ),
            ("blobs/sha256/2", r#"{"config": {"digest": "sha256:abc"}}"#),
            ("blobs/sha256/3", r#"{"config": {"digest": "sha256:def"}}"#),
        ]);
        let zipped = GzEncoder::new(&oci[..], Compression::fast());
        for documents in [
            Documents::read(&docker[..]),
            Documents::read(&oci[..]),
            Documents::read(zipped),
        ] {
            assert_eq!(
                documents.unwrap().images(),
                [("a:1".to_owned(), "abc".to_owned())]
            );
        }
    }
}
