//! Downloads the add-ons that a cluster file names by a URL, a chart repository or a registry.

use super::cache::{self, failed};
use super::registry::Registries;
use crate::attachments;
use quorate_proto::v1::{PlanRequest, Problem};
use quorate_proto::yaml;
use quorate_spec::addons::{Location, Source};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

pub(super) const CHART_LAYER: &str = "application/vnd.cncf.helm.chart.content.v1.tar+gzip";

#[derive(Deserialize)]
struct Index {
    entries: BTreeMap<String, Vec<Entry>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    version: String,
    digest: String,
    urls: Vec<String>,
}

/// Adds the sources to the request. Returns them as files that are named as artifacts are.
pub async fn attach(
    registries: &Registries<'_>,
    request: &mut PlanRequest,
    sources: &[Source],
) -> Result<Vec<PathBuf>, Problem> {
    let mut files = Vec::new();
    for source in sources {
        let (content, version) = match &source.location {
            Location::Path(_) => continue,
            Location::Url { url, digest } => (
                cache::read(&registries.cache.url(url, digest).await?)?,
                String::new(),
            ),
            Location::Repository { url, name, version } => (
                from_repository(registries, url, name, version).await?,
                format!("-{version}"),
            ),
            Location::Registry {
                repository,
                version,
            } => (
                from_registry(registries, &tagged(repository, version)).await?,
                format!("-{version}"),
            ),
        };
        let extension = if source.is_chart { ".tgz" } else { ".yaml" };
        let stem = source
            .base_name()
            .trim_end_matches(extension)
            .trim_end_matches(".yml");
        files.push(
            registries
                .cache
                .write_scratch(&format!("{stem}{version}{extension}"), &content)?,
        );
        let text = source
            .attachment(content)
            .ok_or_else(|| failed(&source.key(), "it is not a text file".to_owned()))?;
        request.attachments.insert(source.key(), text);
    }
    attachments::check_size(request, "cluster file")?;
    Ok(files)
}

async fn from_repository(
    registries: &Registries<'_>,
    url: &str,
    name: &str,
    version: &str,
) -> Result<Vec<u8>, Problem> {
    let cache = registries.cache;
    let index_url = format!("{url}/index.yaml");
    let index = cache.document(&index_url).await?;
    // The default limits are too low for a large repository.
    let unlimited = serde_saphyr::options! { budget: None };
    let index: Index = yaml::from_str_with_options(&String::from_utf8_lossy(&index), unlimited)
        .map_err(|error| {
            failed(
                &index_url,
                format!(
                    "it is not the index of a chart repository: {}",
                    error.without_snippet()
                ),
            )
        })?;
    let entries = index.entries.get(name).map_or(&[][..], Vec::as_slice);
    let entry = entries
        .iter()
        .find(|it| it.version.trim_start_matches('v') == version.trim_start_matches('v'));
    let found = entry.and_then(|it| {
        Some((
            it,
            reqwest::Url::parse(&index_url)
                .ok()?
                .join(it.urls.first()?)
                .ok()?,
        ))
    });
    let Some((entry, location)) = found else {
        let cause = match entries.first() {
            Some(newest) => format!(
                "the repository does not have this version; its newest is {}",
                newest.version
            ),
            None => "the repository has no chart with this name".to_owned(),
        };
        return Err(failed(&format!("the chart {name} {version}"), cause)
            .next("correct the add-on in the cluster file"));
    };
    if let Some(reference) = location.as_str().strip_prefix("oci://") {
        return from_registry(registries, &tagged(reference, &entry.version)).await;
    }
    match entry.digest.trim_start_matches("sha256:") {
        "" => cache.document(location.as_str()).await,
        hex => cache::read(
            &cache
                .url(location.as_str(), &format!("sha256:{hex}"))
                .await?,
        ),
    }
}

/// Adds the version as the tag, unless there is a tag or a digest. A tag cannot contain a plus sign.
fn tagged(reference: &str, version: &str) -> String {
    let name = match reference
        .rsplit('/')
        .next()
        .is_some_and(|it| it.contains(':'))
    {
        true => reference.to_owned(),
        false => format!("{reference}:{version}"),
    };
    name.replace('+', "_")
}

async fn from_registry(registries: &Registries<'_>, name: &str) -> Result<Vec<u8>, Problem> {
    let (repository, manifest) = registries.find(name).await?;
    let mut layers = manifest.json["layers"].as_array().into_iter().flatten();
    let layer = layers.find(|it| it["mediaType"] == CHART_LAYER);
    cache::read(
        &repository
            .blob(layer.ok_or_else(|| failed(name, "it is not a Helm chart".to_owned()))?)
            .await?,
    )
}
