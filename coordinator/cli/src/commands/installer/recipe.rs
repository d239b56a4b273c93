//! The vendor's description of an application.

mod commands;

use super::inputs::{self, FormEntry, Paths};
use crate::attachments::MAX_FILE_BYTES;
use crate::files;
use commands::RecipeCommand;
use data_encoding::BASE64;
use quorate_installer::inputs::Inputs;
use quorate_installer::parse_version;
use quorate_proto::kubeadm::security::PodSecurity;
use quorate_proto::v1::{
    ApplicationChart, ApplicationRelease, Code, Manifest, Problem, Requirements,
};
use quorate_spec::{file, is_dns_label};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::io::Read;
use std::path::{Path, PathBuf};

/// The icon is part of each of the application's pages.
const MAX_ICON_BYTES: usize = 128 * 1024;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recipe {
    pub name: String,
    title: Option<String>,
    version: String,
    #[serde(rename = "updatesFrom")]
    updates_from: Option<String>,
    icon: Option<PathBuf>,
    notes: Option<String>,
    link: Option<String>,
    #[serde(alias = "license")]
    licence: Option<LicenceRule>,
    pub cluster: PathBuf,
    pub charts: Vec<RecipeChart>,
    #[serde(default)]
    commands: Vec<RecipeCommand>,
    #[serde(default)]
    requirements: RecipeRequirements,
    #[serde(skip)]
    path: PathBuf,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum LicenceRule {
    Optional,
    Required,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RecipeRequirements {
    #[serde(alias = "cpu")]
    cpus: u32,
    memory: Option<String>,
    disk: Option<String>,
}

/// It serializes as an add-on.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RecipeChart {
    chart: String,
    name: Option<String>,
    #[serde(alias = "repository")]
    repo: Option<String>,
    version: Option<String>,
    sha256: Option<String>,
    namespace: Option<String>,
    values: Option<Value>,
    values_files: Option<Value>,
    pod_security: Option<PodSecurity>,
    timeout: Option<String>,
    #[serde(default, skip_serializing)]
    form: Vec<FormEntry>,
    #[serde(alias = "licensePath", skip_serializing)]
    licence_path: Option<Paths>,
    #[serde(skip_serializing)]
    hostname_path: Option<Paths>,
    #[serde(skip_serializing)]
    ca_path: Option<Paths>,
    #[serde(skip_serializing)]
    proxy_path: Option<Paths>,
    #[serde(skip_serializing)]
    no_proxy_path: Option<Paths>,
    #[serde(skip_serializing)]
    ha_values: Option<Map<String, Value>>,
    #[serde(default, skip_serializing)]
    pub sample_values: Map<String, Value>,
}

pub fn invalid(path: &Path, field: &str, what: impl Into<String>) -> Problem {
    let place = format!("{}, {field}", path.display());
    Problem::new(Code::FileInvalid, what)
        .at(place.trim_end_matches(", "))
        .next("correct the file; the fields are described in `man 7 quorate-installer`")
}

impl Recipe {
    pub fn read(path: &Path) -> Result<Self, Problem> {
        let text = files::read_text(path, MAX_FILE_BYTES)?;
        let recipe: Recipe = quorate_proto::yaml::from_str(file::without_empty_documents(&text))
            .map_err(|error| {
                invalid(
                    path,
                    "",
                    error
                        .without_snippet()
                        .render_with_formatter(&serde_saphyr::UserMessageFormatter),
                )
            })?;
        Ok(Recipe {
            path: path.to_owned(),
            ..recipe
        })
    }

    /// A mistake in the entry of `charts` at this index.
    pub fn invalid_chart(&self, at: usize, what: String) -> Problem {
        invalid(&self.path, &format!("charts[{at}]"), what)
    }

    pub fn beside(&self, path: &Path) -> PathBuf {
        self.path.with_file_name("").join(path)
    }

    /// The release without its cluster, charts and artifacts.
    pub fn release(&self) -> Result<ApplicationRelease, Problem> {
        let is_url = |link: &String| {
            let url = link.replace("{host}", "host");
            (url.starts_with("http://") || url.starts_with("https://"))
                && !url.contains(['{', ' '])
                && reqwest::Url::parse(&url).is_ok()
        };
        let is_earlier = |version: &String| {
            parse_version(version)
                .is_some_and(|version| Some(version) < parse_version(&self.version))
        };
        for (field, is_valid, what) in [
            (
                "name",
                is_dns_label(&self.name),
                "the name takes lower-case letters, digits and '-'; title takes any text",
            ),
            (
                "version",
                parse_version(&self.version).is_some(),
                "the version must be a semantic one, such as 1.2.0 or 1.2.0-rc.1",
            ),
            (
                "updatesFrom",
                self.updates_from.iter().all(is_earlier),
                "updatesFrom must be a semantic version that is lower than version",
            ),
            (
                "link",
                self.link.iter().all(is_url),
                "the link must be a URL such as http://{host}:30080/",
            ),
            (
                "charts",
                !self.charts.is_empty(),
                "an application needs at least one chart",
            ),
        ] {
            if !is_valid {
                return Err(invalid(&self.path, field, what));
            }
        }
        let size = |field: &str, text: &Option<String>| {
            let bytes = text.as_deref().map_or(Some(0), parse_size);
            bytes.ok_or_else(|| {
                invalid(
                    &self.path,
                    field,
                    "a size needs a unit, such as 512Mi, 4Gi or 40GB",
                )
            })
        };
        let icon = self
            .icon
            .as_ref()
            .map(|icon| data_url(&self.beside(icon)))
            .transpose();
        Ok(ApplicationRelease {
            name: self.name.clone(),
            title: self.title.clone().unwrap_or(self.name.clone()),
            version: self.version.clone(),
            updates_from: self.updates_from.clone().unwrap_or_default(),
            icon: icon
                .map_err(|what| invalid(&self.path, "icon", what))?
                .unwrap_or_default(),
            link: self.link.clone().unwrap_or_default(),
            notes: self.notes.clone().unwrap_or_default(),
            needs_licence: self.licence == Some(LicenceRule::Required),
            requirements: Some(Requirements {
                cpus: self.requirements.cpus,
                memory_bytes: size("requirements.memory", &self.requirements.memory)?,
                disk_free_bytes: size("requirements.disk", &self.requirements.disk)?,
            }),
            ..ApplicationRelease::default()
        })
    }
}

impl RecipeChart {
    /// Adds the chart, which `addon` has resolved.
    pub fn add_to(&self, release: &mut ApplicationRelease, addon: Manifest) -> Result<(), String> {
        let mut inputs = Inputs {
            hostname: inputs::paths(self.hostname_path.as_ref())?,
            licence: inputs::paths(self.licence_path.as_ref())?,
            ca: inputs::paths(self.ca_path.as_ref())?,
            proxy: inputs::paths(self.proxy_path.as_ref())?,
            no_proxy: inputs::paths(self.no_proxy_path.as_ref())?,
            ..Inputs::default()
        };
        for entry in &self.form {
            inputs.described.extend(entry.described(&addon.name)?);
        }
        let chart = ApplicationChart {
            name: addon.name,
            chart: addon.chart,
            pod_security: addon.pod_security,
            fields: self.form.iter().map(|it| it.path().to_owned()).collect(),
            ha_values: String::from_iter(
                self.ha_values
                    .iter()
                    .map(|values| json!(values).to_string()),
            ),
            ..ApplicationChart::default()
        };
        inputs.ship(chart, release);
        Ok(())
    }
}

fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let (prefix, binary) = unit.trim().trim_end_matches('B').split_at_checked(1)?;
    let base: f64 = match binary {
        "" => 1000.0,
        "i" => 1024.0,
        _ => return None,
    };
    let bytes = number.trim().parse::<f64>().ok()? * base.powi("KMGT".find(prefix)? as i32 + 1);
    (bytes >= 0.0).then_some(bytes as u64)
}

fn data_url(path: &Path) -> Result<String, String> {
    let mut image = Vec::new();
    let read = std::fs::File::open(path)
        .and_then(|file| file.take(MAX_ICON_BYTES as u64 + 1).read_to_end(&mut image));
    read.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let kind = match &image[..] {
        _ if image.len() > MAX_ICON_BYTES => {
            return Err("the icon is larger than 128 KiB".to_owned());
        }
        [0x89, b'P', b'N', b'G', ..] => "png",
        [0xff, 0xd8, ..] => "jpeg",
        text if String::from_utf8_lossy(text).contains("<svg") => "svg+xml",
        _ => return Err("the icon must be a PNG, JPEG or SVG image".to_owned()),
    };
    Ok(format!(
        "data:image/{kind};base64,{}",
        BASE64.encode(&image)
    ))
}
