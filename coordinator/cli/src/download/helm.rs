//! Gets the helm binary.

use super::cache::{Cache, failed};
use flate2::read::GzDecoder;
use quorate_artifacts::describe;
use quorate_proto::helm::Helm;
use quorate_proto::v1::{ArtifactRef, Problem};
use quorate_system::files::problem;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

pub const DOWNLOADS: &str = "https://get.helm.sh";
const VERSION: &str = "v4.3.3";

/// The helm in `PATH` if it has the architecture and a supported version, and otherwise the one that Helm publishes.
pub async fn binary(
    cache: &Cache<'_>,
    downloads: &str,
    architecture: &str,
) -> Result<PathBuf, Problem> {
    let folders = Vec::from_iter(std::env::split_paths(
        &std::env::var_os("PATH").unwrap_or_default(),
    ));
    // A snap's command is a link to another program.
    let own = folders
        .iter()
        .filter_map(|it| it.join("helm").canonicalize().ok())
        .find(|it| it.ends_with("helm"));
    let fits = |it: ArtifactRef| it.architecture == architecture && Helm::of(&it.version).is_ok();
    if let Some(own) = own.filter(|it| describe(it).is_ok_and(fits)) {
        return Ok(own);
    }
    let url = format!(
        "{}/helm-{VERSION}-linux-{architecture}.tar.gz",
        downloads.trim_end_matches('/')
    );
    let archive = cache.url_with_published_checksum(&url).await?;
    let target = cache.scratch_file("helm")?;
    match unpack(&archive, &target) {
        Ok(true) => Ok(target),
        Ok(false) => Err(failed(&url, "it has no file named helm".to_owned())),
        Err(error) => Err(problem("unpack", &archive, &error)),
    }
}

fn unpack(archive: &Path, target: &Path) -> io::Result<bool> {
    for entry in tar::Archive::new(GzDecoder::new(File::open(archive)?)).entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_file() && entry.path()?.ends_with("helm") {
            return entry.unpack(target).map(|_| true);
        }
    }
    Ok(false)
}
