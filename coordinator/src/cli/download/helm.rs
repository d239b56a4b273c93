//! Gets the helm binary, and renders charts with it to find their images.

use super::cache::{Cache, failed};
use super::tool;
use crate::artifacts::describe;
use crate::files::problem;
use data_encoding::BASE64;
use flate2::read::GzDecoder;
use quorate_proto::v1::{Chart, Manifest, Problem};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use tokio::process::Command;

pub const DOWNLOADS: &str = "https://get.helm.sh";
const VERSION: &str = "v3.19.0";

/// The helm in `PATH` if it is built for the architecture, and otherwise the one that Helm publishes.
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
    if let Some(own) = own.filter(|it| describe(it).is_ok_and(|it| it.architecture == architecture))
    {
        return Ok(own);
    }
    let url = format!(
        "{}/helm-{VERSION}-linux-{architecture}.tar.gz",
        downloads.trim_end_matches('/')
    );
    let sums = cache.document(&format!("{url}.sha256sum")).await?;
    let hex = String::from_utf8_lossy(&sums)
        .split_whitespace()
        .next()
        .unwrap_or_default()
        .to_owned();
    let archive = cache.url(&url, &format!("sha256:{hex}")).await?;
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

/// What the chart installs with these values, including its hooks.
pub async fn render(
    cache: &Cache<'_>,
    helm: &Path,
    name: &str,
    chart: &Chart,
    kubernetes: &str,
) -> Result<Manifest, Problem> {
    let archive = cache.write_scratch(
        "chart.tgz",
        &BASE64.decode(chart.archive.as_bytes()).unwrap_or_default(),
    )?;
    let mut command = Command::new(helm);
    command.args([
        "template",
        "--skip-tests",
        "--namespace",
        &chart.namespace,
        "--kube-version",
        kubernetes,
    ]);
    for values in &chart.values {
        command
            .arg("--values")
            .arg(cache.write_scratch("values.yaml", values.as_bytes())?);
    }
    let rendered = tool::run(command.arg(name).arg(archive), |_| ()).await;
    Ok(Manifest {
        yaml: rendered.map_err(|it| {
            it.at(format!("the chart {name}"))
                .next("correct the chart's values in the cluster file")
        })?,
        ..Manifest::default()
    })
}
