//! The OCI image layout, in which an index leads to manifests, and those to configurations and layers, all by digest.
//!
//! An index lists every platform of an image, while an archive often has only some. Of the others it may have the manifests and the
//! configurations, but no layer of their own.

use super::contents::{Contents, Flaw, NO_ARCHITECTURE};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::{BTreeMap, BTreeSet};

pub const MARKER: &str = "oci-layout";
pub const INDEX: &str = "index.json";

/// An index or a manifest.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Document {
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
struct Descriptor {
    #[serde(default)]
    digest: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    platform: Option<IgnoredAny>,
}

impl Descriptor {
    fn path(&self) -> String {
        format!("blobs/{}", self.digest.replace(':', "/"))
    }

    /// Attestations and signatures only describe an image.
    fn is_needed(&self) -> bool {
        let marks = [
            "vnd.docker.reference.type",
            "io.containerd.manifest.subject",
        ];
        !marks
            .iter()
            .any(|mark| self.annotations.contains_key(*mark))
    }

    fn tag(&self) -> Option<&String> {
        // The reference is often only a tag, without an image name.
        let reference = self.annotations.get("org.opencontainers.image.ref.name");
        let name = self.annotations.get("io.containerd.image.name");
        name.or(reference.filter(|it| it.contains(['/', ':'])))
    }
}

/// The manifest of one platform.
struct Manifest {
    /// The architecture if it is a runnable image, or else the part that it lacks.
    state: Result<Option<String>, Flaw>,
    /// The digests of its layers that the archive has.
    layers: BTreeSet<String>,
}

fn top(contents: &Contents) -> Result<Vec<Descriptor>, Flaw> {
    let index: Document = contents.parse(INDEX)?.unwrap_or_default();
    Ok(index.manifests.unwrap_or_default())
}

pub fn tags(contents: &Contents) -> Result<Vec<String>, Flaw> {
    Ok(top(contents)?
        .iter()
        .filter_map(Descriptor::tag)
        .cloned()
        .collect())
}

/// Returns the architectures of the platforms that are whole. Each image must have one, and none that is there only in part.
pub fn verify(contents: &Contents) -> Result<BTreeSet<String>, Flaw> {
    let mut images = BTreeMap::<String, Vec<Descriptor>>::new();
    for descriptor in top(contents)?.into_iter().filter(Descriptor::is_needed) {
        // The archive's own index may be the one that lists the platforms.
        let name = match (descriptor.tag(), descriptor.platform) {
            (Some(tag), _) => tag.clone(),
            (None, Some(_)) => "the untagged image".to_owned(),
            (None, None) => descriptor.digest.clone(),
        };
        images.entry(name).or_default().push(descriptor);
    }
    if images.is_empty() {
        return Err(Flaw::Incomplete(format!(
            "it has no {INDEX} that lists an image"
        )));
    }
    let mut architectures = BTreeSet::new();
    for (name, descriptors) in images {
        architectures.extend(whole_platforms(
            &name,
            manifests(contents, &name, descriptors)?,
        )?);
    }
    Ok(architectures)
}

fn whole_platforms(image: &str, manifests: Vec<Manifest>) -> Result<Vec<String>, Flaw> {
    if manifests.is_empty() {
        return Err(Flaw::Incomplete(format!("{image} lacks its manifest")));
    }
    let (whole, partial): (Vec<_>, Vec<_>) = manifests.into_iter().partition(|it| it.state.is_ok());
    let shared = BTreeSet::from_iter(whole.iter().flat_map(|it| it.layers.clone()));
    let architectures = Vec::from_iter(whole.into_iter().filter_map(|it| it.state.ok()?));
    for manifest in partial {
        let is_left_out = !architectures.is_empty() && manifest.layers.is_subset(&shared);
        if !is_left_out {
            manifest.state?;
        }
    }
    Ok(architectures)
}

/// The manifests that the descriptors lead to and that the archive has.
fn manifests(
    contents: &Contents,
    image: &str,
    mut open: Vec<Descriptor>,
) -> Result<Vec<Manifest>, Flaw> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::new();
    while let Some(descriptor) = open.pop() {
        if !seen.insert(descriptor.digest.clone()) {
            continue;
        }
        let document: Document = contents.parse(&descriptor.path())?.unwrap_or_default();
        if let Some(config) = document.config.filter(|_| descriptor.is_needed()) {
            let layers = document.layers.unwrap_or_default();
            let present = layers.iter().filter(|layer| contents.has(&layer.path()));
            found.push(Manifest {
                state: architecture(contents, image, &config, &layers),
                layers: present.map(|layer| layer.digest.clone()).collect(),
            });
        }
        open.extend(document.manifests.unwrap_or_default());
    }
    Ok(found)
}

fn architecture(
    contents: &Contents,
    image: &str,
    config: &Descriptor,
    layers: &[Descriptor],
) -> Result<Option<String>, Flaw> {
    let parts = layers.iter().map(|layer| ("layer", layer));
    let mut parts = parts.chain([("configuration", config)]);
    if let Some((kind, part)) = parts.find(|(_, part)| !contents.has(&part.path())) {
        return Err(Flaw::Incomplete(format!(
            "{image} lacks its {kind} {}",
            part.digest
        )));
    }
    let config = contents.configuration(&config.path());
    let Some(config) = config.filter(|it| it.architecture != NO_ARCHITECTURE) else {
        return Ok(None);
    };
    config.layers(image, layers.len())?;
    Ok(Some(config.architecture))
}
