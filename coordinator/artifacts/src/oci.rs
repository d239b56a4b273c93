//! Writes and reads archives in the OCI image layout. The same content always gives the same archive.

use oci_client::manifest::{OCI_IMAGE_INDEX_MEDIA_TYPE, OCI_IMAGE_MEDIA_TYPE};
use quorate_system::files::tar_header;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Take, Write};
use std::path::Path;

/// A file, or a part of an archive. Its limit is its size.
pub type Blob = Take<File>;

pub fn open(path: &Path) -> io::Result<Blob> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    Ok(file.take(size))
}

pub fn media_type(manifest: &Value) -> &str {
    manifest["mediaType"]
        .as_str()
        .unwrap_or(match manifest["manifests"].is_array() {
            true => OCI_IMAGE_INDEX_MEDIA_TYPE,
            false => OCI_IMAGE_MEDIA_TYPE,
        })
}

/// A manifest or an index.
pub struct Document {
    pub bytes: bytes::Bytes,
    pub digest: String,
    pub json: Value,
}

/// The first of the documents gets the names.
pub fn write(
    out: impl Write,
    names: &[String],
    documents: &[Document],
    blobs: impl IntoIterator<Item = (String, Blob)>,
) -> io::Result<()> {
    let top = &documents[0];
    let descriptor = |name: &String| {
        json!({
            "mediaType": media_type(&top.json),
            "digest": top.digest,
            "size": top.bytes.len(),
            "annotations": {"io.containerd.image.name": name},
        })
    };
    let index =
        json!({"schemaVersion": 2, "manifests": Value::from_iter(names.iter().map(descriptor))});
    let mut archive = tar::Builder::new(BufWriter::new(out));
    for (name, content) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        ("index.json", index),
    ] {
        let content = content.to_string();
        append(&mut archive, name, content.len() as u64, content.as_bytes())?;
    }
    for Document { digest, bytes, .. } in documents {
        append(&mut archive, &entry(digest), bytes.len() as u64, &bytes[..])?;
    }
    for (digest, blob) in blobs {
        append(&mut archive, &entry(&digest), blob.limit(), blob)?;
    }
    archive.into_inner()?.flush()
}

/// It reads only the headers of the entries.
pub fn find(archive: &Path, digest: &str) -> Option<Blob> {
    let mut archive = tar::Archive::new(File::open(archive).ok()?);
    let name = entry(digest);
    let (start, size) = {
        let mut entries = archive.entries_with_seek().ok()?.map_while(Result::ok);
        let found = entries.find(|entry| *entry.path_bytes() == *name.as_bytes())?;
        (found.raw_file_position(), found.size())
    };
    let mut file = archive.into_inner();
    file.seek(SeekFrom::Start(start)).ok()?;
    Some(file.take(size))
}

fn entry(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}

/// The entry has no time and no owner.
pub fn append(
    archive: &mut tar::Builder<impl Write>,
    name: &str,
    size: u64,
    content: impl Read,
) -> io::Result<()> {
    let mut header = tar_header(size, 0o644, 0);
    archive.append_data(&mut header, name, content)
}
