//! Docker's format of an image archive, in which one file lists the images with the paths of their parts.

use super::contents::{Contents, Flaw, NO_ARCHITECTURE};
use quorate_spec::images::full_name;
use serde::Deserialize;
use std::collections::BTreeSet;

pub const MANIFEST: &str = "manifest.json";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Image {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

fn images(contents: &Contents) -> Result<Vec<Image>, Flaw> {
    Ok(contents.parse(MANIFEST)?.unwrap_or_default())
}

pub fn tags(contents: &Contents) -> Result<Vec<String>, Flaw> {
    let tags = images(contents)?
        .into_iter()
        .filter_map(|image| image.repo_tags);
    Ok(tags.flatten().map(|tag| full_name(&tag)).collect())
}

/// Returns the architectures if every image is whole.
pub fn verify(contents: &Contents) -> Result<BTreeSet<String>, Flaw> {
    let mut architectures = BTreeSet::new();
    for image in images(contents)? {
        let name = image.repo_tags.iter().flatten().next();
        let name = name.map_or("an untagged image", String::as_str);
        let lacks = |part, path| Flaw::Incomplete(format!("{name} lacks its {part} {path}"));
        let config = contents.configuration(&image.config);
        let config = config.ok_or_else(|| lacks("configuration", &image.config))?;
        let paths = image.layers.as_deref().unwrap_or_default();
        for (path, expected) in paths.iter().zip(config.layers(name, paths.len())?) {
            let layer = contents.get(path).ok_or_else(|| lacks("layer", path))?;
            if layer.plain_digest.as_ref().is_some_and(|it| it != expected) {
                let cause =
                    format!("the layer {path} of {name} does not have the digest {expected}");
                return Err(Flaw::Truncated(cause));
            }
        }
        architectures.insert(config.architecture);
    }
    architectures.remove(NO_ARCHITECTURE);
    Ok(architectures)
}
