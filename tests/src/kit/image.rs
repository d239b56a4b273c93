//! Packs folders as a container image, in the format of `docker save`.

use anyhow::{Context, Result};
use serde_json::json;
use sha2::{Digest, Sha256};
use std::fs::File;
use std::path::Path;
use tar::{Builder, Header, HeaderMode};

/// A program in Go gets one thread and collects its garbage less often, because the lab has memory to spare and less than a core per host.
/// More threads would only have to wake each other.
const ENVIRONMENT: [&str; 3] = [
    "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "GOMAXPROCS=1",
    "GOGC=300",
];

/// Each folder becomes a layer. Images that have a folder in common share that layer on a node.
pub fn pack(name: &str, layers: &[&Path], entrypoint: &[&str], archive: &Path) -> Result<()> {
    let file = File::create(archive);
    let mut out = Builder::new(file.with_context(|| format!("{}", archive.display()))?);
    let mut digests = Vec::new();
    for folder in layers {
        let mut layer = Builder::new(Vec::new());
        layer.follow_symlinks(false);
        layer.mode(HeaderMode::Deterministic);
        layer.sparse(false);
        layer.append_dir_all(".", folder)?;
        digests.push(add_blob(&mut out, &layer.into_inner()?)?);
    }
    let diff_ids: Vec<_> = digests.iter().map(|it| format!("sha256:{it}")).collect();
    let config = json!({
        "architecture": "amd64",
        "os": "linux",
        "config": {"Entrypoint": entrypoint, "Env": ENVIRONMENT},
        "rootfs": {"type": "layers", "diff_ids": diff_ids},
    });
    let config = add_blob(&mut out, config.to_string().as_bytes())?;
    let manifest = json!([{"Config": config, "RepoTags": [name], "Layers": digests}]);
    add(&mut out, "manifest.json", manifest.to_string().as_bytes())?;
    Ok(out.finish()?)
}

/// Adds content under its digest, and returns the digest.
fn add_blob(out: &mut Builder<File>, content: &[u8]) -> Result<String> {
    let digest = hex::encode(Sha256::digest(content));
    add(out, &digest, content)?;
    Ok(digest)
}

fn add(out: &mut Builder<File>, name: &str, content: &[u8]) -> Result<()> {
    let mut header = Header::new_ustar();
    header.set_size(content.len().try_into()?);
    header.set_mode(0o644);
    Ok(out.append_data(&mut header, name, content)?)
}
