//! The `kubernetes.addons` section: where each add-on comes from, and what is applied for it.

use super::charts;
use super::duration::{HOUR, MINUTE, seconds_in};
use super::file::Addon;
use super::syntax::{is_dns_label, is_word};
use data_encoding::BASE64;
use quorate_proto::v1::{Chart, Manifest};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// Helm's limit.
const MAX_RELEASE_NAME: usize = 53;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub location: Location,
    pub is_chart: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    Path(String),
    /// `digest` is `sha256:<hex>`.
    Url {
        url: String,
        digest: String,
    },
    /// A chart repository, which has an `index.yaml`.
    Repository {
        url: String,
        name: String,
        version: String,
    },
    /// `repository` is `HOST/PATH/NAME` in an OCI registry.
    Registry {
        repository: String,
        version: String,
    },
}

impl Source {
    pub fn of(addon: &Addon) -> Result<Self, &'static str> {
        let location = match (&addon.path, &addon.url, &addon.chart) {
            (Some(path), None, None) if path.contains("://") => {
                return Err(
                    "a URL needs its digest: write the add-on as `url: URL` and `sha256: DIGEST`",
                );
            }
            (Some(path), None, None) => Location::Path(path.clone()),
            (None, Some(url), None) => url_location(url, addon)?,
            (None, None, Some(chart)) => chart_location(chart, addon)?,
            _ => return Err("an add-on needs exactly one of path, url and chart"),
        };
        let is_chart = addon.chart.is_some();
        let of_chart = [
            &addon.repo,
            &addon.version,
            &addon.namespace,
            &addon.values,
            &addon.timeout,
        ];
        if !is_chart && (of_chart.iter().any(|it| it.is_some()) || !addon.values_files.is_empty()) {
            return Err(
                "repo, version, namespace, timeout, values and valuesFiles apply only to a chart",
            );
        }
        if addon.sha256.is_some() && !matches!(location, Location::Url { .. }) {
            return Err("sha256 applies only to a URL");
        }
        Ok(Source { location, is_chart })
    }

    /// The name of the content among a request's attachments.
    pub fn key(&self) -> String {
        match &self.location {
            Location::Path(it) | Location::Url { url: it, .. } => it.clone(),
            Location::Repository { url, name, version } => format!("{url}/{name}:{version}"),
            Location::Registry {
                repository,
                version,
            } => format!("oci://{repository}:{version}"),
        }
    }

    /// `None` for an add-on that is downloaded.
    pub fn path(&self) -> Option<&str> {
        let Location::Path(path) = &self.location else {
            return None;
        };
        Some(path)
    }

    /// The last part of the path, URL or repository.
    pub fn base_name(&self) -> &str {
        let (Location::Path(whole)
        | Location::Url { url: whole, .. }
        | Location::Repository { name: whole, .. }
        | Location::Registry {
            repository: whole, ..
        }) = &self.location;
        let path = whole
            .split(['?', '#'])
            .next()
            .unwrap_or(whole)
            .trim_end_matches('/');
        path.rsplit('/').next().unwrap_or(path)
    }

    /// The content as an attachment, which is text.
    pub fn attachment(&self, content: Vec<u8>) -> Option<String> {
        match self.is_chart {
            true => Some(BASE64.encode(&content)),
            false => String::from_utf8(content).ok(),
        }
    }
}

/// The sources of a cluster file's add-ons. What is invalid is skipped, and reported when the file is resolved.
pub fn sources(text: &str) -> Vec<Source> {
    let file = super::file::parse(text).ok();
    let addons = file.iter().flat_map(|it| &it.kubernetes.addons);
    addons.filter_map(|it| Source::of(it).ok()).collect()
}

fn is_url(text: &str) -> bool {
    text.starts_with("https://") || text.starts_with("http://")
}

fn url_location(url: &str, addon: &Addon) -> Result<Location, &'static str> {
    if !is_url(url) {
        return Err("a URL must start with https:// or http://");
    }
    let hex = addon
        .sha256
        .as_deref()
        .unwrap_or_default()
        .to_ascii_lowercase();
    let digest = format!("sha256:{}", hex.trim_start_matches("sha256:"));
    match quorate_proto::token::is_pin(&digest) {
        true => Ok(Location::Url {
            url: url.to_owned(),
            digest,
        }),
        false => Err(
            "a URL needs sha256, the 64 hexadecimal digits that `curl -L URL | sha256sum` prints",
        ),
    }
}

fn chart_location(chart: &str, addon: &Addon) -> Result<Location, &'static str> {
    let version = || {
        let exact = addon.version.clone().filter(|it| is_word(it, b".-+_"));
        exact.ok_or("a chart from a repository needs an exact version, such as 1.16.5")
    };
    let repository = addon.repo.as_deref().map(|it| it.trim_end_matches('/'));
    let whole = repository.map_or(chart.to_owned(), |it| format!("{it}/{chart}"));
    Ok(match (whole.strip_prefix("oci://"), repository) {
        (Some(repository), _) => Location::Registry {
            repository: repository.to_owned(),
            version: version()?,
        },
        (None, Some(url)) if is_url(url) && is_word(chart, b".-_") => Location::Repository {
            url: url.to_owned(),
            name: chart.to_owned(),
            version: version()?,
        },
        (None, Some(_)) => {
            return Err("repo must be the URL of a chart repository, and chart a name in it");
        }
        (None, None) if addon.version.is_some() => {
            return Err(
                "version applies only to a chart from a repository; add repo, or remove version",
            );
        }
        (None, None) if chart.contains("://") => url_location(chart, addon)?,
        (None, None) => Location::Path(chart.to_owned()),
    })
}

/// The attachment in which an application lists the secret values of a chart, one on each line.
pub fn secrets_path(chart: &str) -> String {
    format!("{chart}.secrets")
}

/// What is applied for the add-on at this position.
pub fn resolve(
    all: &[Addon],
    at: usize,
    attachments: &BTreeMap<String, String>,
) -> Result<Manifest, String> {
    let addon = &all[at];
    let source = Source::of(addon)?;
    let content = content(&source, attachments)?;
    // Consecutive paths are applied together, because an earlier one may need the pod network of a later one.
    let wait = addon
        .wait
        .unwrap_or(!addon.plain || all.get(at + 1).is_some_and(|it| !it.plain));
    // The agent installs a stage's charts before it applies its manifests, so a manifest's stage ends before a chart.
    let wait = wait || (!source.is_chart && all.get(at + 1).is_some_and(|it| it.chart.is_some()));
    let pod_security = addon
        .pod_security
        .map(|level| level.to_string())
        .unwrap_or_default();
    if !source.is_chart {
        let name = addon.name.as_deref().or(addon.path.as_deref());
        return Ok(Manifest {
            name: name.unwrap_or(source.base_name()).to_owned(),
            yaml: content,
            chart: None,
            wait,
            pod_security,
        });
    }
    let name = addon
        .name
        .as_deref()
        .unwrap_or(release_name(source.base_name()));
    if !is_dns_label(name) || name.len() > MAX_RELEASE_NAME {
        return Err(format!(
            "{name:?} cannot name a release: set name to at most 53 lower-case letters, digits and '-'"
        ));
    }
    let namespace = addon.namespace.as_deref().unwrap_or("default");
    if !is_dns_label(namespace) {
        return Err(format!("{namespace:?} is not a valid namespace"));
    }
    let seconds =
        |text: &String| seconds_in("timeout", text, 5 * MINUTE..=2 * HOUR, "from 5m to 2h");
    let chart = Chart {
        timeout_seconds: addon
            .timeout
            .as_ref()
            .map_or(Ok(0), seconds)
            .map_err(|(_, what)| what)?,
        archive: content,
        namespace: namespace.to_owned(),
        values: values(addon, attachments)?,
        keep_data: addon.keep_data == Some(true),
        secrets: addon
            .chart
            .iter()
            .filter_map(|path| attachments.get(&secrets_path(path)))
            .flat_map(|text| text.lines().map(str::to_owned))
            .collect(),
    };
    Ok(Manifest {
        name: name.to_owned(),
        yaml: String::new(),
        chart: Some(chart),
        wait,
        pod_security,
    })
}

pub fn content(source: &Source, attachments: &BTreeMap<String, String>) -> Result<String, String> {
    let key = source.key();
    let content = attachments.get(&key).ok_or_else(|| match source.path() {
        Some(path) => not_sent(path),
        None => format!("{key} is not among the artifacts; add it: quorate artifacts pull -f FILE"),
    })?;
    let bytes = match source.is_chart {
        true => BASE64
            .decode(content.as_bytes())
            .map_err(|_| format!("{key} is not a chart"))?,
        false => content.clone().into_bytes(),
    };
    let actual = format!("sha256:{}", hex::encode(Sha256::digest(bytes)));
    if let Location::Url { digest, .. } = &source.location
        && *digest != actual
    {
        return Err(format!("{key} has the digest {actual}, not {digest}"));
    }
    Ok(content.clone())
}

fn not_sent(path: &str) -> String {
    match path.starts_with(super::INSTALLER) {
        true => format!(
            "the application has no file {path}; get its current cluster file: quorate cluster export"
        ),
        false => format!("the file {path} was not sent with the cluster file"),
    }
}

/// The files first, so that the values in the cluster file override them. Errors quote nothing, because values may be secret.
fn values(addon: &Addon, attachments: &BTreeMap<String, String>) -> Result<Vec<String>, String> {
    let files = addon
        .values_files
        .iter()
        .map(|path| (path.as_str(), attachments.get(path)));
    let checked = |(name, text): (&str, Option<&String>)| {
        let text = text.ok_or_else(|| not_sent(name))?;
        charts::values_documents(text).map_err(|flaw| format!("{name} {flaw}"))?;
        Ok(text.clone())
    };
    files
        .chain(addon.values.iter().map(|it| ("values", Some(it))))
        .map(checked)
        .collect()
}

/// `app-1.2.0.tgz` is the release `app`, so that a new version upgrades it.
fn release_name(file: &str) -> &str {
    let Some(stem) = file.strip_suffix(".tgz").or(file.strip_suffix(".tar.gz")) else {
        return file;
    };
    let is_version = |rest: &str| {
        let major = rest.trim_start_matches('v').split_once('.');
        major.is_some_and(|(it, _)| it.parse::<u32>().is_ok())
    };
    let version = stem
        .match_indices('-')
        .find(|(at, _)| is_version(&stem[at + 1..]));
    version.map_or(stem, |(at, _)| &stem[..at])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(list: &str) -> Result<Vec<Manifest>, String> {
        let text = format!(
            "{{name: c, distribution: kubeadm, nodes: [], kubernetes: {{addons: {list}}}}}"
        );
        let addons = crate::file::parse(&text)?.kubernetes.addons;
        let keys = [
            "a.yaml",
            "b.yaml",
            "k8s-app-v1.2.0-rc.1.tgz",
            "https://x/y.yaml",
            "https://r/app:1.10",
            "oci://r/c/app:2.0.0",
        ];
        let mut attachments = BTreeMap::from(keys.map(|it| (it.to_owned(), String::new())));
        attachments.insert("values.yaml".to_owned(), "replicas: 1".to_owned());
        (0..addons.len())
            .map(|at| resolve(&addons, at, &attachments))
            .collect()
    }

    #[test]
    fn consecutive_paths_are_one_stage_and_every_other_addon_is_waited_for() {
        let waits = |list| Vec::from_iter(resolved(list).unwrap().iter().map(|it| it.wait));
        assert_eq!(waits("[a.yaml, b.yaml]"), [false, false]);
        assert_eq!(
            waits("[a.yaml, b.yaml, {path: a.yaml}, {path: b.yaml, wait: false}]"),
            [false, true, true, false]
        );
    }

    #[test]
    fn a_release_is_named_after_its_chart_without_the_version() {
        let list = "[{chart: k8s-app-v1.2.0-rc.1.tgz}, {chart: app, repo: 'https://r/', version: 1.10}, {chart: 'oci://r/c/app', version: 2.0.0, name: other}]";
        let names = Vec::from_iter(resolved(list).unwrap().into_iter().map(|it| it.name));
        assert_eq!(names, ["k8s-app", "app", "other"]);
    }

    #[test]
    fn inline_values_follow_the_files() {
        let list = "[{chart: 'oci://r/c/app', version: 2.0.0, values: {replicas: 2}, valuesFiles: values.yaml}]";
        let chart = resolved(list).unwrap().remove(0).chart.unwrap();
        assert_eq!(chart.values, ["replicas: 1", r#"{"replicas":2}"#]);
    }

    #[test]
    fn mistakes_are_explained() {
        let wrong_digest = format!("[{{url: 'https://x/y.yaml', sha256: {}}}]", "a".repeat(64));
        for (list, expected) in [
            ("['https://x/y.yaml']", "needs its digest"),
            ("[{url: 'https://x/y.yaml'}]", "needs sha256"),
            (&wrong_digest, "has the digest sha256:e3b0c442"),
            (
                "[{chart: app, repo: 'https://r', version: '^1'}]",
                "exact version",
            ),
            (
                "[{chart: app, repo: 'https://r', version: 3.0.0}]",
                "quorate artifacts pull",
            ),
            ("[{path: a.yaml, values: {a: 1}}]", "only to a chart"),
            ("[{path: a.yaml, chart: app}]", "exactly one"),
            (
                "[{chart: 'oci://r/c/app', version: 2.0.0, values: text}]",
                "not a YAML map",
            ),
        ] {
            let error = resolved(list).unwrap_err();
            assert!(error.contains(expected), "{list}: {error}");
        }
    }
}
