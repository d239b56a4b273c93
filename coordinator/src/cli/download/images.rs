//! Downloads an image, and writes it as an OCI archive. The same image always gives the same archive.

use super::cache::{self, failed};
use super::registry::{Document, Registries, digest};
use crate::cli::bundle::append;
use crate::files::problem;
use oci_client::manifest::{OCI_IMAGE_INDEX_MEDIA_TYPE, OCI_IMAGE_MEDIA_TYPE};
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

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
    write(&path, image, &documents, &blobs).map_err(|error| problem("write", &path, &error))?;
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

/// The image is the first of the documents.
fn write(
    path: &Path,
    image: &str,
    documents: &[Document],
    blobs: &BTreeMap<&str, PathBuf>,
) -> io::Result<()> {
    let top = &documents[0];
    let implied = if documents.len() > 1 {
        OCI_IMAGE_INDEX_MEDIA_TYPE
    } else {
        OCI_IMAGE_MEDIA_TYPE
    };
    let descriptor = |name| {
        json!({
            "mediaType": top.json["mediaType"].as_str().unwrap_or(implied),
            "digest": top.digest,
            "size": top.bytes.len(),
            "annotations": {"io.containerd.image.name": name},
        })
    };
    let index = json!({"schemaVersion": 2, "manifests": Value::from_iter(names(image).into_iter().map(descriptor))});
    let mut archive = tar::Builder::new(BufWriter::new(File::create(path)?));
    for (name, content) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        ("index.json", index),
    ] {
        let content = content.to_string();
        append(&mut archive, name, content.len() as u64, content.as_bytes())?;
    }
    let entry = |digest: &str| format!("blobs/{}", digest.replace(':', "/"));
    for it in documents {
        let size = it.bytes.len() as u64;
        append(&mut archive, &entry(&it.digest), size, &it.bytes[..])?;
    }
    for (digest, blob) in blobs {
        let size = blob.metadata()?.len();
        append(&mut archive, &entry(digest), size, File::open(blob)?)?;
    }
    archive.into_inner()?.flush()
}
