//! Downloads an image, and writes it as an OCI archive. The same image always gives the same archive.

use super::cache::{self, failed};
use super::registry::{Registries, digest};
use quorate_artifacts::oci;
use quorate_proto::v1::Problem;
use quorate_system::files::problem;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::PathBuf;

pub async fn archive(
    registries: &Registries<'_>,
    image: &str,
    architecture: &str,
) -> Result<PathBuf, Problem> {
    let unsupported = || {
        failed(image, format!("it is not built for linux/{architecture}"))
            .next("use an image that is built for all nodes")
    };
    let (repository, top) = registries.find(image).await?;
    let mut documents = vec![top];
    if let Some(entries) = documents[0].json["manifests"].as_array() {
        let fits = |it: &&Value| {
            it["platform"]["os"] == "linux" && it["platform"]["architecture"] == architecture
        };
        let manifest = repository
            .manifest(entries.iter().find(fits).ok_or_else(unsupported)?)
            .await?;
        // A pod that names the image by its digest means the index.
        documents.retain(|_| image.contains('@'));
        documents.push(manifest);
    }
    let manifest = &documents[documents.len() - 1].json;
    let config = repository.blob(&manifest["config"]).await?;
    if !serde_json::from_slice::<Value>(&cache::read(&config)?)
        .is_ok_and(|it| it["architecture"] == architecture)
    {
        return Err(unsupported());
    }
    let mut blobs = BTreeMap::from([(digest(&manifest["config"]), config)]);
    for layer in manifest["layers"].as_array().into_iter().flatten() {
        blobs.insert(digest(layer), repository.blob(layer).await?);
    }
    let name = image
        .rsplit('/')
        .next()
        .unwrap_or(image)
        .split('@')
        .next()
        .unwrap_or_default();
    let path = registries
        .cache
        .scratch_file(&format!("{name}_{architecture}.tar"))?;
    let opened = blobs
        .into_iter()
        .map(|(digest, file)| Ok((digest.to_owned(), oci::open(&file)?)));
    opened
        .collect::<io::Result<Vec<_>>>()
        .and_then(|blobs| oci::write(File::create(&path)?, &names(image), &documents, blobs))
        .map_err(|error| problem("write", &path, &error))?;
    Ok(path)
}

/// containerd looks up `NAME:TAG@DIGEST` as `NAME@DIGEST`.
fn names(image: &str) -> Vec<String> {
    let untagged = image.split_once('@').and_then(|(name, digest)| {
        let (repository, _) = name
            .rsplit_once(':')
            .filter(|(_, tag)| !tag.contains('/'))?;
        Some(format!("{repository}@{digest}"))
    });
    std::iter::once(image.to_owned()).chain(untagged).collect()
}
