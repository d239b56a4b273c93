//! What an installer says about its application. An older coordinator reads a newer manifest, so unknown fields are ignored.

use crate::spec::address::bracketed;
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::v1::ArtifactRef;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::cmp::Ordering;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Manifest {
    /// Also the cluster's name.
    pub name: String,
    pub title: String,
    pub version: String,
    pub icon: Option<Icon>,
    /// The cluster file without nodes and endpoint. Its last add-ons are the application's charts, each with a name and a namespace.
    pub cluster: Value,
    /// All that the cluster file refers to, as in a request for a plan.
    pub attachments: BTreeMap<String, String>,
    /// The application's releases, in order.
    pub charts: Vec<String>,
    /// The last chart's `values.schema.json`, whose references are all local, or null.
    pub schema: Value,
    /// The dotted paths of the values that the form shows. If there are none, it shows all.
    pub form: Vec<String>,
    pub link: Option<Link>,
    pub licence_required: bool,
    pub requirements: Requirements,
    /// Such as `debian-12/amd64`.
    pub platforms: Vec<String>,
    pub artifacts: Vec<ArtifactRef>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Icon {
    pub media_type: String,
    pub base64: String,
}

/// Where the cluster's machines serve the application.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Link {
    #[serde(default)]
    pub scheme: Scheme,
    pub port: u16,
    #[serde(default)]
    pub path: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scheme {
    #[default]
    Http,
    Https,
}

/// Of each machine. Zero requires nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Requirements {
    pub cpus: u32,
    pub memory_bytes: u64,
    pub disk_bytes: u64,
}

impl Link {
    pub fn url(&self, host: &str) -> String {
        let (host, path) = (bracketed(host), self.path.trim_start_matches('/'));
        match (self.scheme, self.port) {
            (Scheme::Http, 80) => format!("http://{host}/{path}"),
            (Scheme::Https, 443) => format!("https://{host}/{path}"),
            (Scheme::Http, port) => format!("http://{host}:{port}/{path}"),
            (Scheme::Https, port) => format!("https://{host}:{port}/{path}"),
        }
    }
}

impl Manifest {
    pub fn kubernetes_version(&self) -> &str {
        self.cluster["version"].as_str().unwrap_or_default()
    }

    pub fn quorate_version(&self) -> &str {
        let package = self.artifacts.iter().find(|one| one.package == PACKAGE);
        package.map_or("", |package| &package.version)
    }

    /// `Greater` if this version of the application is the newer one.
    pub fn compare(&self, version: &str) -> Ordering {
        parse_version(&self.version).cmp(&parse_version(version))
    }
}

pub fn parse_version(text: &str) -> Option<semver::Version> {
    text.strip_prefix('v').unwrap_or(text).parse().ok()
}
